package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// roundTrip is long enough that the client's own pauses do not count.
const roundTrip = 100 * time.Millisecond

// A farCluster has topics with one message in each of their queues, and is a round trip away, in virtual time.
type farCluster struct {
	*testing.T
	cluster *testbroker.Cluster
	topics  []string
	handled chan *rocketmq.MessageView
}

const farQueues = 8

func withFarCluster(t *testing.T, topics int, f func(e farCluster), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		e := farCluster{T: t, handled: make(chan *rocketmq.MessageView, 2*topics*farQueues)}
		opts := append(opts, testbroker.Virtual())
		for i := range topics {
			e.topics = append(e.topics, fmt.Sprint("T", i))
			opts = append(opts, testbroker.Topic(e.topics[i], farQueues))
		}
		e.cluster = testbroker.New(t, opts...)
		e.fill()
		f(e)
	})
}

func (e farCluster) fill() {
	p := newProducer(e.T, e.cluster.Client(e))
	for _, topic := range e.topics {
		for range farQueues {
			_, err := p.Send(e.Context(), &rocketmq.Message{Topic: topic, Body: []byte("m")})
			require.NoError(e, err)
		}
	}
}

func (e farCluster) client() *rocketmq.Client {
	servers := append(e.cluster.NameServers(), e.cluster.Addr("broker-a"))
	return e.cluster.Client(e, line{Buffer: 16 << 20, Delay: roundTrip / 2}.to(e.cluster, servers...))
}

func (e farCluster) awaitAll() {
	for range len(e.topics) * farQueues {
		<-e.handled
	}
}

func (e farCluster) handle(_ context.Context, m *rocketmq.MessageView) error {
	e.handled <- m
	return nil
}

func roundTrips(f func()) int {
	began := time.Now()
	f()
	return int(time.Since(began) / roundTrip)
}

type member interface{ Close(context.Context) error }

func (e farCluster) push(opts ...consumer.PushOption) member {
	for _, topic := range e.topics {
		opts = append(opts, consumer.Subscribe(topic, selector.All(), consumer.Each(e.handle)))
	}
	c, err := consumer.NewPush(e.client(), "G", opts...)
	require.NoError(e, err)
	e.cluster.Run(e, c)
	return c
}

func (e farCluster) ordered() member {
	var opts []consumer.OrderedOption
	for _, topic := range e.topics {
		opts = append(opts, consumer.Subscribe(topic, selector.All(), consumer.Each(e.handle)))
	}
	c, err := consumer.NewOrdered(e.client(), "G", opts...)
	require.NoError(e, err)
	e.cluster.Run(e, c)
	return c
}

func (e farCluster) litePull() member {
	var opts []consumer.LitePullOption
	for _, topic := range e.topics {
		opts = append(opts, consumer.FromTopic(topic, selector.All()))
	}
	c, err := consumer.NewLitePull(e.client(), "G", opts...)
	require.NoError(e, err)
	go func() {
		for m, err := range c.Messages(e.Context()) {
			if err != nil {
				return
			}
			e.handled <- m
		}
	}()
	return c
}

func TestTopicsAddNoRoundTripsToAConsumer(t *testing.T) {
	kinds := map[string]func(farCluster) member{
		"Push":     func(e farCluster) member { return e.push() },
		"Ordered":  farCluster.ordered,
		"LitePull": farCluster.litePull,
		"Broadcast": func(e farCluster) member {
			return e.push(consumer.Broadcast(consumer.MemoryOffsets()), fromEarliest)
		},
	}
	for name, join := range kinds {
		t.Run(name, func(t *testing.T) {
			count := func(topics int) map[string]int {
				took := make(map[string]int)
				withFarCluster(t, topics, func(e farCluster) {
					var first, second member
					took["new group"] = roundTrips(func() { first = join(e); e.awaitAll() })
					took["close"] = roundTrips(func() { require.NoError(e, first.Close(e.Context())) })
					if name == "Broadcast" {
						return
					}
					e.fill()
					took["known group"] = roundTrips(func() { first = join(e); e.awaitAll() })
					second = join(e)
					time.Sleep(time.Minute)
					took["handover"] = roundTrips(func() {
						require.NoError(e, first.Close(e.Context()))
						e.fill()
						e.awaitAll()
					})
					require.NoError(e, second.Close(e.Context()))
					require.Empty(e, e.handled, "no message is repeated")
				})
				return took
			}
			one, many := count(1), count(30)
			t.Log(one, many)
			for step := range one {
				// The queues may share two passes of the claims.
				require.LessOrEqual(t, many[step], one[step]+2, step)
			}
		})
	}
}

func TestNewGroupGetsItsFirstMessageAfterFiveRoundTrips(t *testing.T) {
	withFarCluster(t, 1, func(e farCluster) {
		const routes = 2 // of the topic, and of the retry topic
		took := roundTrips(func() {
			e.push()
			<-e.handled
		})
		require.LessOrEqual(e, took, routes+5)
	})
}

func TestTopicsAddNoRoundTripsToAPlan(t *testing.T) {
	count := func(topics int) (took int) {
		withFarCluster(t, 1, func(e farCluster) {
			plan := topology.Plan{Groups: []topology.Group{{Name: "G"}}}
			for i := range topics {
				name := fmt.Sprint("new", i)
				plan.Topics = append(plan.Topics, topology.Topic{Name: name})
				plan.Groups[0].Topics = append(plan.Groups[0].Topics, name)
			}
			took = roundTrips(func() {
				_, err := plan.Create(e.Context(), e.client())
				require.NoError(e, err)
			})
		})
		return took
	}
	require.LessOrEqual(t, count(16), count(2)+1) // Some may ask again whether the name servers list them.
}

// Queues that have waited for a slow listener must not begin at the offsets that were read before.
func TestQueuesBehindASlowListenerStartWhereTheGroupIs(t *testing.T) {
	withFarCluster(t, 4, func(e farCluster) {
		first := e.push(consumer.OnRebalance(func(_ context.Context, event consumer.Rebalance) {
			if event.Kind == consumer.Assigned {
				time.Sleep(20 * time.Second)
			}
		}))
		time.Sleep(5 * time.Second)
		e.push()
		time.Sleep(5 * time.Minute)
		require.Len(e, e.handled, len(e.topics)*farQueues)
		require.NoError(e, first.Close(e.Context()))
	})
}

func TestStartOutlastsRoutesThatComeLate(t *testing.T) {
	withFarCluster(t, 4, func(e farCluster) {
		e.cluster.On(testbroker.QueryRoute).Topic("T2").Times(1).Drop()
		e.push()
		e.awaitAll()
	})
}

func TestSlowStartGivesWayToTheNextRebalance(t *testing.T) {
	withFarCluster(t, 80, func(e farCluster) {
		slow := e.cluster.On(testbroker.QueryOffset).Delay(2 * time.Second)
		var assigned atomic.Int64
		opts := []consumer.PushOption{consumer.OnRebalance(func(_ context.Context, event consumer.Rebalance) {
			if event.Kind == consumer.Assigned {
				assigned.Add(int64(len(event.Queues)))
			}
		})}
		for _, topic := range e.topics {
			opts = append(opts, consumer.Subscribe(topic, selector.All(), consumer.Each(e.handle)))
		}
		first, err := consumer.NewPush(e.client(), "G", opts...)
		require.NoError(e, err)
		ended := make(chan error)
		go func() { ended <- first.Run(e.Context()) }()
		time.Sleep(time.Second)
		e.push()
		slow.Remove()
		require.NoError(e, first.Ready(e.Context()))
		require.Less(e, int(assigned.Load()), len(e.topics)*farQueues, "the last topics are shared before they start")
		require.NoError(e, first.Close(e.Context()))
		require.NoError(e, <-ended)
	})
}

func TestUnlockThatTimesOutIsRepeated(t *testing.T) {
	withFarCluster(t, 1, func(e farCluster) {
		e.ordered()
		e.awaitAll()
		e.cluster.On(testbroker.UnlockQueues).Times(farQueues / 2).Drop()
		began := time.Now()
		e.ordered()
		e.fill()
		e.awaitAll()
		require.Less(e, time.Since(began), 20*time.Second, "the locks expire after a minute")
	})
}

func TestQueuesAddNoRoundTripsToAnOperator(t *testing.T) {
	count := func(queues int) map[string]int {
		took := make(map[string]int)
		withFarCluster(t, 1, func(e farCluster) {
			ctx, a := e.Context(), admin.New(e.client())
			require.NoError(e, e.push().Close(ctx))
			took["add queues"] = roundTrips(func() {
				require.NoError(e, a.UpdateTopic(ctx, "T0", admin.TopicChange{ReadQueues: queues, WriteQueues: queues}))
			})
			var chosen []rocketmq.Queue
			for id := range queues {
				chosen = append(chosen, rocketmq.Queue{ID: id})
			}
			for name, only := range map[string][]rocketmq.Queue{"reset": nil, "reset chosen queues": chosen} {
				took[name] = roundTrips(func() {
					moved, err := a.ResetOffset(ctx, "G", "T0", rocketmq.AtOffset(0), only...)
					require.NoError(e, err)
					require.Len(e, moved, queues)
				})
			}
		})
		return took
	}
	few, many := count(10), count(16)
	for step := range few {
		require.LessOrEqual(t, many[step], few[step]+1, step)
	}
}

func TestQueuesShareTheRoundTripsOfARead(t *testing.T) {
	const perQueue = 300
	count := func(queues int) (took int) {
		withFarCluster(t, 0, func(e farCluster) {
			e.cluster.CreateTopic("T", queues)
			p := newProducer(e.T, e.cluster.Client(e))
			for range queues {
				batch := make([]*rocketmq.Message, perQueue)
				for i := range batch {
					batch[i] = &rocketmq.Message{Topic: "T", Body: []byte("m")}
				}
				_, err := p.SendBatch(e.Context(), batch)
				require.NoError(e, err)
			}
			next := make([]int64, queues)
			took = roundTrips(func() {
				for m, err := range admin.New(e.client()).Read(e.Context(), "T", admin.Range{}) {
					require.NoError(e, err)
					require.Equal(e, next[m.Queue.ID], m.Offset)
					next[m.Queue.ID]++
				}
			})
			require.Equal(e, slices.Repeat([]int64{perQueue}, queues), next)
		}, testbroker.Apache("5.3.3"))
		return took
	}
	require.LessOrEqual(t, count(16), count(2)+2)
}

// The second queue is pulled ahead while the first is read. Its failure counts only where its messages are needed.
func TestReadOutlastsAPullThatItDoesNotNeed(t *testing.T) {
	const perQueue = 300
	withFarCluster(t, 0, func(e farCluster) {
		e.cluster.CreateTopic("T", 2)
		p := newProducer(e.T, e.cluster.Client(e))
		for id := range 2 {
			for range perQueue {
				_, err := p.Send(e.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")}, producer.To(rocketmq.Queue{Topic: "T", Broker: "broker-a", ID: id}))
				require.NoError(e, err)
			}
			time.Sleep(time.Minute)
		}
		e.cluster.On(testbroker.PullMessage).Where(func(c *testbroker.Call) bool {
			id, _ := c.Field("queueId")
			offset, _ := c.Field("queueOffset")
			return id == "1" && offset != "0"
		}).Reply(rocketmq.CodeSystemError, "broken")
		read := func(s admin.Range) (n int, _ error) {
			for _, err := range admin.New(e.client()).Read(e.Context(), "T", s) {
				if err != nil {
					return n, err
				}
				n++
			}
			return n, nil
		}

		n, err := read(admin.Range{Until: time.Now().Add(-90 * time.Second)})
		require.NoError(e, err)
		require.Equal(e, perQueue, n)

		n, err = read(admin.Range{})
		require.ErrorContains(e, err, "broken")
		require.ErrorContains(e, err, "broker-a/1")
		require.Greater(e, n, perQueue)
	}, testbroker.Apache("5.3.3"))
}

func TestDeadLettersShareTheRoundTripsOfTheirList(t *testing.T) {
	const topics, letters = 25, 25 * farQueues
	withFarCluster(t, topics, func(e farCluster) {
		opts := []consumer.PushOption{consumer.WithMaxAttempts(1)}
		for _, topic := range e.topics {
			opts = append(opts, consumer.Subscribe(topic, selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
				return errors.Join(e.handle(ctx, m), errors.New("declined"))
			})))
		}
		c, err := consumer.NewPush(e.cluster.Client(e), "G", opts...)
		require.NoError(e, err)
		e.cluster.Run(e, c)
		e.awaitAll()
		require.NoError(e, c.Close(e.Context()))
		resent := e.cluster.DeadLetters("G")[100].ID
		_, err = admin.New(e.cluster.Client(e)).Resend(e.Context(), "G", resent)
		require.NoError(e, err)

		var next int64
		took := roundTrips(func() {
			for l, err := range admin.New(e.client()).DeadLetters(e.Context(), "G", admin.Range{}) {
				require.NoError(e, err)
				require.Equal(e, next, l.Offset)
				require.Equal(e, l.ID == resent, l.Resent)
				next++
			}
		})
		require.EqualValues(e, letters, next)
		require.Less(e, took, letters/5)
	})
}

func TestTopicsShareTheRoundTripsOfTheDoctor(t *testing.T) {
	count := func(topics int) (took int) {
		withFarCluster(t, topics, func(e farCluster) {
			c := e.push()
			e.awaitAll()
			require.NoError(e, c.Close(e.Context()))
			took = roundTrips(func() {
				report, err := doctor.Check(e.Context(), e.client(), doctor.Options{Group: "G", StuckAfter: time.Minute})
				require.NoError(e, err)
				require.Len(e, report.Groups, 1)
			})
		}, testbroker.Apache("5.3.3"))
		return took
	}
	require.LessOrEqual(t, count(16), count(2)+2)
}

// A broker before 5.0 tells a stored 0 from none only in its table of all offsets, which is large.
func TestTopicsShareTheOffsetTableOfAnOldBroker(t *testing.T) {
	table := testbroker.Op(wire.ReqGetAllConsumerOffset)
	strict := consumer.StartFrom(rocketmq.StrictLatest())
	t.Run("few requests", func(t *testing.T) {
		withFarCluster(t, 30, func(e farCluster) {
			asked := e.cluster.On(table).Observe(func(*testbroker.Call) {})
			e.push(strict)
			require.Less(e, asked.Hits(), 20)
		}, testbroker.Apache("4.9.7"))
	})
	t.Run("no old message after a timeout", func(t *testing.T) {
		withFarCluster(t, 1, func(e farCluster) {
			e.cluster.On(table).Times(4).Drop()
			e.push(strict)
			time.Sleep(time.Minute)
			require.Empty(e, e.handled)
		}, testbroker.Apache("4.9.7"))
	})
	faults := map[string]func(*testbroker.Rule) *testbroker.Handle{
		"a timeout":         (*testbroker.Rule).Drop,
		"a lost connection": (*testbroker.Rule).Disconnect,
		"a refusal as busy": func(r *testbroker.Rule) *testbroker.Handle { return r.Reply(rocketmq.CodeSystemBusy, "busy") },
	}
	for name, fault := range faults {
		t.Run("a known group is not taken for new after "+name, func(t *testing.T) {
			withFarCluster(t, 1, func(e farCluster) {
				e.fill() // for the queues of the second broker
				known := rocketmq.Queue{Broker: "broker-a"}
				_, err := admin.New(e.cluster.Client(e)).ResetOffset(e.Context(), "G", "T0", rocketmq.AtOffset(0), known)
				require.NoError(e, err)
				fault(e.cluster.On(table).Server("broker-a").Times(4))
				e.push(strict)
				time.Sleep(time.Minute)
				require.Len(e, e.handled, 2*farQueues)
			}, testbroker.Apache("4.9.7"), testbroker.Brokers(2))
		})
	}
}

// A member that starts its group at the end stores that in the queues of other members, too.
func TestStartOfAGroupInAllQueues(t *testing.T) {
	onlyFirst := consumer.WithStrategy(rebalance.Config(rocketmq.Queue{Topic: "T0", Broker: "broker-a"}))
	strict := consumer.StartFrom(rocketmq.StrictLatest())
	t.Run("the first commit goes ahead", func(t *testing.T) {
		withFarCluster(t, 1, func(e farCluster) {
			arrivals := make(chan time.Time, 100)
			e.cluster.On(testbroker.CommitOffset).Topic("T0").Observe(func(*testbroker.Call) { arrivals <- time.Now() })
			e.push(strict, onlyFirst)
			first, second := <-arrivals, <-arrivals
			require.GreaterOrEqual(e, second.Sub(first), roundTrip)
		})
	})
	t.Run("the others follow if it gets no response", func(t *testing.T) {
		withFarCluster(t, 1, func(e farCluster) {
			time.Sleep(time.Minute) // The messages must be older than the member.
			e.cluster.On(testbroker.CommitOffset).Topic("T0").Times(1).Drop()
			first := e.push(strict, onlyFirst)
			time.Sleep(time.Minute)
			require.NoError(e, first.Close(e.Context()))
			e.push(strict)
			time.Sleep(time.Minute)
			require.Empty(e, e.handled)
		})
	})
}

func TestListenerLoadsWhatThePreviousOwnerHasSaved(t *testing.T) {
	withFarCluster(t, 5, func(e farCluster) {
		var mu sync.Mutex
		loaded := make(map[rocketmq.Queue]bool)
		var revocations atomic.Int64
		listener := consumer.OnRebalance(func(_ context.Context, event consumer.Rebalance) {
			if event.Kind != consumer.Assigned {
				revocations.Add(1)
				time.Sleep(time.Second)
			}
			mu.Lock()
			defer mu.Unlock()
			for _, q := range event.Queues {
				assert.NotEqual(e, event.Kind == consumer.Assigned, loaded[q], "%s is %s", q, event.Kind)
				loaded[q] = event.Kind == consumer.Assigned
			}
		})
		first := e.push(listener)
		e.awaitAll()
		second := e.push(listener)
		time.Sleep(time.Minute)
		require.LessOrEqual(e, int(revocations.Load()), len(e.topics)+2, "an event for each topic, the retry topic, and the first queue")
		require.NoError(e, first.Close(e.Context()))
		require.NoError(e, second.Close(e.Context()))
	})
}
