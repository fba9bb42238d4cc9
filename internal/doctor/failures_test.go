package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// shop is a cluster of two brokers with the topic orders, in virtual time, so that minutes can pass.
type shop struct {
	*testbroker.Cluster
	t        *testing.T
	client   *rocketmq.Client
	producer *producer.Producer
	repaired atomic.Bool
}

func inShop(t *testing.T, f func(s *shop)) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		s := &shop{t: t, Cluster: testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("shop%orders", 2))}
		s.client = s.newClient()
		var err error
		s.producer, err = producer.New(s.client)
		require.NoError(t, err)
		f(s)
	})
}

func (s *shop) newClient() *rocketmq.Client { return s.Client(s.t, rocketmq.WithNamespace("shop")) }

// send sends n messages with a tag, and pauses after each.
func (s *shop) send(n int, tag string, pause time.Duration) {
	for range n {
		_, err := s.producer.Send(s.t.Context(), &rocketmq.Message{Topic: "orders", Tag: tag, Body: []byte("x")})
		require.NoError(s.t, err)
		time.Sleep(pause)
	}
	synctest.Wait()
}

// finds checks the kinds of the findings, and that all checks have run.
func (s *shop) finds(kinds ...string) *Report {
	s.t.Helper()
	r, err := Check(s.t.Context(), s.client, Options{StuckAfter: DefaultStuckAfter})
	require.NoError(s.t, err)
	require.Empty(s.t, r.Unchecked)
	var got []string
	for _, f := range r.Findings {
		got = append(got, f.Kind)
	}
	require.Equal(s.t, kinds, got, "%+v", r.Findings)
	return r
}

func (s *shop) bill(context.Context, *rocketmq.MessageView) error {
	if s.repaired.Load() {
		return nil
	}
	return errors.New("database is down")
}

func (s *shop) join(group string, filter selector.Expr, handle func(context.Context, *rocketmq.MessageView) error, opts ...consumer.PushOption) *consumer.Push {
	m, err := consumer.NewPush(s.newClient(), group, append(opts, consumer.Subscribe("orders", filter, consumer.Each(handle)))...)
	require.NoError(s.t, err)
	s.Run(s.t, m)
	return m
}

// Every kind of consumer is found, with steady traffic and long after a burst, until a message succeeds.
func TestFailingGroup(t *testing.T) {
	type newMember func(*rocketmq.Client, *shop) (testbroker.Runner, error)
	all := func(s *shop) consumer.HandlerOption {
		return consumer.Subscribe("orders", selector.All(), consumer.Each(s.bill))
	}
	for name, member := range map[string]newMember{
		"push": func(c *rocketmq.Client, s *shop) (testbroker.Runner, error) {
			return consumer.NewPush(c, "billing", all(s))
		},
		"dead letters": func(c *rocketmq.Client, s *shop) (testbroker.Runner, error) {
			return consumer.NewPush(c, "billing", all(s), consumer.WithMaxAttempts(1))
		},
		"broadcasting": func(c *rocketmq.Client, s *shop) (testbroker.Runner, error) {
			return consumer.NewPush(c, "billing", all(s), consumer.Broadcast(consumer.MemoryOffsets()), consumer.WithMaxAttempts(1))
		},
		"ordered": func(c *rocketmq.Client, s *shop) (testbroker.Runner, error) {
			return consumer.NewOrdered(c, "billing", all(s), consumer.WithMaxAttempts(2))
		},
		"pop": func(c *rocketmq.Client, s *shop) (testbroker.Runner, error) {
			return consumer.NewPop(c, "billing", all(s))
		},
	} {
		for _, pause := range []time.Duration{0, 15 * time.Second} {
			t.Run(fmt.Sprint(name, " every ", pause), func(t *testing.T) {
				inShop(t, func(s *shop) {
					m, err := member(s.newClient(), s)
					require.NoError(s.t, err)
					s.Run(s.t, m)
					s.send(20, "", pause)
					time.Sleep(5*time.Minute - 19*pause)
					r := s.finds("failing-group")
					require.EqualError(s.t, r.Findings[0].Cause, "database is down")
					require.Equal(s.t, "orders", r.Findings[0].Topic)
					f := r.Groups[0].Failures
					require.Equal(s.t, map[string]string{"push": "20 0", "pop": "? 0", "broadcasting": "0 0", "ordered": "0 20", "dead letters": "0 20"}[name],
						fmt.Sprint(f.Retries, f.RecentDeadLetters))
					s.repaired.Store(true)
					s.send(1, "", time.Second)
					s.finds()
				})
			})
		}
	}
}

// By default a broadcast gives up on no message, so its queues stand still until the handler is repaired.
func TestFailingBroadcastIsStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.All(), s.bill, consumer.Broadcast(consumer.MemoryOffsets()))
		s.send(20, "", 0)
		time.Sleep(5 * time.Minute)
		for _, f := range s.finds(slices.Repeat([]string{"stuck-queue"}, 4)...).Findings {
			require.Equal(s.t, "database is down", f.Queue.Error)
			require.Contains(s.t, f.Advice, "Remove the cause")
			require.Nil(s.t, f.Command, "a broadcast cannot skip a message")
		}
		s.repaired.Store(true)
		time.Sleep(time.Minute)
		s.finds()
	})
}

// The steps of a long wait are no failures, so they do not count against members that have started since.
func TestStepsAreNoFailures(t *testing.T) {
	inShop(t, func(s *shop) {
		old := s.join("billing", selector.All(), func(ctx context.Context, m *rocketmq.MessageView) error {
			return consumer.RetryAfter(time.Hour+15*time.Minute, s.bill(ctx, m))
		})
		s.send(20, "", 0)
		time.Sleep(10 * time.Second)
		require.NoError(s.t, old.Close(s.t.Context()))
		s.repaired.Store(true)
		s.join("billing", selector.All(), s.bill)
		time.Sleep(time.Hour + 5*time.Minute)
		require.Equal(s.t, "20", s.finds().Groups[0].Failures.Retries.String())
	})
}

func TestSomeFailuresAreHealthy(t *testing.T) {
	inShop(t, func(s *shop) {
		failing := func(bad func(*rocketmq.MessageView) bool) func(context.Context, *rocketmq.MessageView) error {
			return func(ctx context.Context, m *rocketmq.MessageView) error {
				if bad(m) {
					return s.bill(ctx, m)
				}
				return nil
			}
		}
		for range 2 {
			s.join("flaky", selector.All(), failing(func(m *rocketmq.MessageView) bool { return m.Attempt == 1 && m.Offset%3 == 0 }))
			s.join("poisoned", selector.All(), failing(func(m *rocketmq.MessageView) bool { return m.Tag == "poison" }))
		}
		s.join("once", selector.All(), failing(func(m *rocketmq.MessageView) bool { return m.Attempt == 1 }))
		time.Sleep(time.Minute)
		s.send(200, "", 0)
		s.send(6, "poison", 0) // the end of a burst
		for i := range 30 {
			time.Sleep(7 * time.Second)
			if s.finds(); i > 15 {
				s.send(3, "", time.Second)
			}
		}
	})
}

func TestStuckQueuesNeedNoSecondFinding(t *testing.T) {
	inShop(t, func(s *shop) {
		m, err := consumer.NewOrdered(s.newClient(), "billing", consumer.Subscribe("orders", selector.All(), consumer.Each(s.bill)))
		require.NoError(s.t, err)
		s.Run(s.t, m)
		s.send(8, "", 0)
		time.Sleep(time.Minute)
		require.Equal(s.t, "database is down", s.finds("stuck-queue", "stuck-queue", "stuck-queue", "stuck-queue").Groups[0].Failures.LastError)
	})
}

func TestOneFailingMember(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.All(), s.bill)
		s.join("billing", selector.All(), func(context.Context, *rocketmq.MessageView) error { return nil })
		s.send(60, "", time.Second)
		require.Contains(s.t, s.finds("failing-group").Findings[0].Problem, "at 1 of 2 members")
	})
}

// Brokers show failures that no member remembers. A new member is not blamed for them until it fails, too.
func TestFailuresOfEarlierMembers(t *testing.T) {
	inShop(t, func(s *shop) {
		m := s.join("billing", selector.All(), s.bill)
		s.send(20, "", 0)
		time.Sleep(2 * time.Minute) // four attempts; the next is after 220 s
		require.NoError(s.t, m.Close(s.t.Context()))
		s.finds("failing-group")
		s.join("billing", selector.All(), s.bill)
		s.finds()
		time.Sleep(2 * time.Minute)
		s.finds("failing-group")
		s.repaired.Store(true)
		time.Sleep(3 * time.Minute)
		require.Equal(s.t, admin.Count{Exact: true}, s.finds().Groups[0].Failures.Retries)
	})
}

func TestDeadLettersAgeOut(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.All(), s.bill, consumer.WithMaxAttempts(1))
		s.send(5, "", 0)
		time.Sleep(9 * time.Minute)
		s.send(4, "", 0)
		time.Sleep(2 * time.Minute)
		require.Equal(s.t, "4", s.finds("failing-group").Groups[0].Failures.RecentDeadLetters.String())
		time.Sleep(9 * time.Minute)
		s.finds()
	})
}

func TestManyRetriesAreALowerBound(t *testing.T) {
	inShop(t, func(s *shop) {
		s.join("billing", selector.All(), s.bill)
		s.join("mail", selector.All(), func(context.Context, *rocketmq.MessageView) error { return nil })
		s.send(1100, "", 0)
		r := s.finds()
		require.Equal(s.t, "1024+ ?", fmt.Sprint(r.Groups[0].Failures.Retries, r.Groups[1].Failures.Retries))
	})
}
