package grpcmq_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

var errFails = errors.New("it fails")

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

func TestPushRetriesAndGivesUp(t *testing.T) {
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	var got seen
	push, err := consumer.NewPush(c, "g", consumer.WithMaxAttempts(2), got.subscribe("plain", func(_ context.Context, m *rocketmq.MessageView) error {
		if body := string(m.Body); body == "never" || body == "second" && m.Attempt == 1 {
			return consumer.RetryAfter(time.Millisecond, errFails)
		}
		return nil
	}))
	require.NoError(t, err)
	require.NoError(t, start(t, push))
	send(t, newProducer(t, c), "plain", "", "first", "second", "never")
	require.ElementsMatch(t, []string{"first", "second"}, got.await(t, 2)[""])
	eventually.Require(t, "there is a dead letter", func() bool { return len(cluster.DeadLetters("g")) == 1 })
	require.NoError(t, push.Close(t.Context()))
	require.Equal(t, "never", string(cluster.DeadLetters("g")[0].Body))
	require.Empty(t, cluster.Members("g"))
}

// Two groups of one client must not share settings, or the second would take the order from the first.
func TestOrderedBesideAnotherGroup(t *testing.T) {
	for name, opts := range map[string][]consumer.SubscribeOption{"by queue": nil, "by key": {consumer.ByKey()}} {
		t.Run(name, func(t *testing.T) {
			cluster := newProxy(t)
			c := connect(t, cluster.Endpoints())
			var inOrder, other seen
			ordered, err := consumer.NewOrdered(c, "fifo", consumer.WithBackoff(time.Millisecond, time.Millisecond),
				inOrder.subscribe("keyed", func(_ context.Context, m *rocketmq.MessageView) error {
					if m.Offset%5 == 0 && m.Attempt == 1 {
						return errFails
					}
					return nil
				}, opts...))
			require.NoError(t, err)
			require.NoError(t, start(t, ordered))
			push, err := consumer.NewPush(c, "g", other.subscribe("keyed", nil))
			require.NoError(t, err)
			require.NoError(t, start(t, push))
			p, want := newProducer(t, c), make(map[string][]string)
			for _, key := range []string{"a", "b", "c", "d", "e"} {
				want[key] = numbers(20)
				send(t, p, "keyed", key, want[key]...)
			}
			require.Equal(t, want, inOrder.await(t, 100))
			other.await(t, 100)
		})
	}
}

// A message is done behind one that hangs. Close must not leave that gap to the next member.
func TestByKeyFinishesItsPages(t *testing.T) {
	cluster := newProxy(t, testbroker.Brokers(1), testbroker.TypedTopic("one", 1, testbroker.TypeFIFO))
	c := connect(t, cluster.Endpoints())
	p := newProducer(t, c)
	var got seen
	release, began := make(chan struct{}), make(chan struct{})
	ordered, err := consumer.NewOrdered(c, "fifo", got.subscribe("one", func(_ context.Context, m *rocketmq.MessageView) error {
		switch string(m.Body) {
		case "first":
			began <- struct{}{}
			<-release
		case "hangs":
			<-release
		}
		return nil
	}, consumer.ByKey()))
	require.NoError(t, err)
	require.NoError(t, start(t, ordered))
	send(t, p, "one", "a", "first") // so that the others come as one page
	<-began
	send(t, p, "one", "a", "hangs", "behind")
	send(t, p, "one", "b", "passes")
	release <- struct{}{}
	require.Equal(t, map[string][]string{"a": {"first"}, "b": {"passes"}}, got.await(t, 2))

	closed := make(chan error)
	go func() { closed <- ordered.Close(t.Context()) }()
	eventually.Require(t, "the consumer is no longer ready", func() bool { return ordered.Ready(t.Context()) != nil })
	close(release)
	require.NoError(t, <-closed)
	require.Equal(t, map[string][]string{"a": {"first", "hangs", "behind"}, "b": {"passes"}}, got.await(t, 4))
	require.Zero(t, cluster.Lag("fifo", "one"))
}

func TestOrderNeedsAFIFOGroup(t *testing.T) {
	cluster := newProxy(t)
	var got seen
	ordered, err := consumer.NewOrdered(connect(t, cluster.Endpoints()), "g", got.subscribe("keyed", nil))
	require.NoError(t, err)
	err = ordered.Run(limited(t))
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	require.ErrorContains(t, err, "consumeMessageOrderly")
}

func TestEmptyPollIsNoError(t *testing.T) {
	cluster := newProxy(t, testbroker.GRPCPoll(time.Millisecond))
	c := connect(t, cluster.Endpoints())
	var polls atomic.Int32
	cluster.On(testbroker.PopMessage).Observe(func(*testbroker.Call) { polls.Add(1) })
	s, done := newSimple(t, c, "g", "plain"), make(chan error)
	go func() {
		_, err := s.Receive(limited(t), 1, time.Minute)
		done <- err
	}()
	eventually.Require(t, "several polls have ended", func() bool { return polls.Load() > 6 })
	send(t, newProducer(t, c), "plain", "", "x")
	require.NoError(t, <-done)
}

// Both brokers are polled at once, and polls that outlast Close do not make it fail.
func TestLongPollsHoldUpNothing(t *testing.T) {
	cluster := newProxy(t, testbroker.GRPCPoll(time.Minute))
	c := connect(t, cluster.Endpoints())
	p, s := newProducer(t, c), newSimple(t, c, "g", "plain")
	brokers := make(map[string]bool)
	for range 4 {
		send(t, p, "plain", "", "x")
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // less than a poll
		got, err := s.Receive(ctx, 32, time.Minute)
		cancel()
		require.NoError(t, err)
		require.NoError(t, s.AckAll(t.Context(), got...))
		brokers[got[0].Queue.Broker] = true
	}
	require.Len(t, brokers, 2)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	require.NoError(t, s.Close(ctx))
}

func TestSimpleKeepsItsLimit(t *testing.T) {
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	send(t, newProducer(t, c), "plain", "", numbers(40)...)
	s := newSimple(t, c, "g", "plain")
	var bodies []string
	for len(bodies) < 40 {
		got, err := s.Receive(limited(t), 3, time.Minute)
		require.NoError(t, err)
		require.LessOrEqual(t, len(got), 3)
		for _, m := range got {
			require.Equal(t, 1, m.Attempt)
			bodies = append(bodies, string(m.Body))
		}
		require.NoError(t, s.AckAll(t.Context(), got...))
	}
	require.ElementsMatch(t, numbers(40), bodies)
}

func TestCloseGivesBackWhatNobodyAskedFor(t *testing.T) {
	virtually(t, func(t *testing.T, c *rocketmq.Client) {
		send(t, newProducer(t, c), "plain", "", numbers(4)...)
		s := newSimple(t, c, "g", "plain")
		require.NoError(t, receive(t, s, 1)[0].Ack(t.Context()))
		require.NoError(t, s.Close(t.Context()))     // the answer of the other broker may be on its way
		receive(t, newSimple(t, c, "g", "plain"), 3) // long before the minute is over
	})
}

func TestInvisibleTimeIsTheCallers(t *testing.T) {
	slow.Test(t)
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	send(t, newProducer(t, c), "plain", "", "x")
	s := newSimple(t, c, "g", "plain")
	first, err := s.Receive(limited(t), 1, time.Second) // the proxy takes no less than 10 s
	require.NoError(t, err)
	require.LessOrEqual(t, time.Until(first[0].Deadline()), time.Second)

	second := receive(t, s, 1)[0]
	require.Equal(t, 2, second.Attempt)
	require.Greater(t, time.Until(second.Deadline()), 30*time.Second)
	require.ErrorIs(t, first[0].Ack(t.Context()), rocketmq.ErrHandle)
	require.NoError(t, second.Extend(t.Context(), time.Hour))
	require.NoError(t, second.Ack(t.Context()))
}

func TestConsumersGoOnAfterARestart(t *testing.T) {
	for _, server := range []string{"proxy", "broker-a"} {
		t.Run(server, func(t *testing.T) {
			cluster := newProxy(t, testbroker.Brokers(1))
			c := connect(t, cluster.Endpoints())
			var got seen
			ordered, err := consumer.NewOrdered(c, "fifo", got.subscribe("keyed", nil))
			require.NoError(t, err)
			require.NoError(t, start(t, ordered))
			s := newSimple(t, c, "g", "plain")
			p := newProducer(t, c)
			send(t, p, "plain", "", "before")
			held := receive(t, s, 1)[0]
			cluster.Kill(server)
			cluster.Restart(server)
			if held.Ack(t.Context()) != nil { // it has met the old connection, whose end was not yet noticed
				require.NoError(t, held.Ack(t.Context()))
			}
			send(t, p, "keyed", "k", numbers(5)...)
			send(t, p, "plain", "", "after")
			require.Equal(t, numbers(5), got.await(t, 5)["k"])
			for string(receive(t, s, 1)[0].Body) != "after" { // a killed broker may forget acknowledgements
				continue
			}
		})
	}
}

func TestTagsSelect(t *testing.T) {
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	p := newProducer(t, c)
	for _, tag := range []string{"Aa", "BB", "other", "Aa"} { // the first two have one hash
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "plain", Tag: tag, Body: []byte(tag)})
		require.NoError(t, err)
	}
	for group, e := range map[string]selector.Expr{"tags": selector.Tags("Aa"), "sql": selector.SQL("TAGS = 'Aa'")} {
		s, err := consumer.NewSimple(c, group, consumer.FromTopic("plain", e))
		require.NoError(t, err)
		for _, m := range receive(t, s, 2) {
			require.Equal(t, "Aa", m.Tag)
		}
	}
}

// virtually runs f in virtual time, with a client at the gRPC port.
func virtually(t *testing.T, f func(*testing.T, *rocketmq.Client), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newProxy(t, append(opts, testbroker.Virtual(), testbroker.GRPCPoll(5*time.Second))...)
		f(t, connect(t, cluster.Endpoints(), rocketmq.WithDialer(cluster.Dial)))
	})
}

func TestGivingBackMakesNoDeadLetters(t *testing.T) {
	for _, how := range []string{"Pause", "Close"} {
		t.Run(how, func(t *testing.T) {
			virtually(t, func(t *testing.T, c *rocketmq.Client) {
				send(t, newProducer(t, c), "keyed", "k", numbers(60)...)
				var got seen
				slowly := got.subscribe("keyed", func(context.Context, *rocketmq.MessageView) error {
					time.Sleep(60 * time.Millisecond)
					return nil
				})
				join := func() *consumer.Pop {
					member, err := consumer.NewPop(c, "fifo", consumer.InOrder(), consumer.WithMaxAttempts(3), slowly)
					require.NoError(t, err)
					require.NoError(t, start(t, member))
					return member
				}
				member := join()
				for range 8 {
					if time.Sleep(250 * time.Millisecond); how == "Close" {
						require.NoError(t, member.Close(t.Context()))
						member = join()
						continue
					}
					require.NoError(t, member.Pause("keyed"))
					time.Sleep(time.Second)
					require.NoError(t, member.Resume("keyed"))
				}
				require.Equal(t, numbers(60), got.await(t, 60)["k"])
			}, testbroker.Brokers(1), testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "fifo", Ordered: true, MaxRetries: new(2)}}}), knob.ApachePOP())
		})
	}
}

func TestSlowReceiverGivesNothingBack(t *testing.T) {
	virtually(t, func(t *testing.T, c *rocketmq.Client) {
		p, s := newProducer(t, c), newSimple(t, c, "fifo", "plain")
		for range 6 {
			send(t, p, "plain", "", numbers(4)...)
			got, err := s.Receive(limited(t), 32, time.Minute)
			require.NoError(t, err)
			time.Sleep(4 * time.Second)
			for _, m := range got {
				require.Equal(t, 1, m.Attempt)
				require.NoError(t, m.Ack(t.Context()))
			}
		}
	}, knob.ApachePOP())
}

// trickle reads 10 kB in each tenth of a second, until the test ends.
type trickle struct {
	net.Conn
	ended <-chan struct{}
}

func (c trickle) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 10_000)])
	select {
	case <-time.After(time.Duration(n) * 10 * time.Microsecond):
	case <-c.ended:
	}
	return n, err
}

func TestSlowLineIsNoFailure(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		cluster := newProxy(t, testbroker.Virtual(), testbroker.GRPCPoll(5*time.Second))
		c := connect(t, cluster.Endpoints(), rocketmq.WithRouteRefresh(time.Second), rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := cluster.Dial(ctx, network, addr)
			return trickle{conn, t.Context().Done()}, err
		}))
		send(t, newProducer(t, c), "plain", "", strings.Repeat("x", 1500<<10))
		got, err := newSimple(t, c, "g", "plain").Receive(t.Context(), 1, time.Minute)
		require.NoError(t, err)
		require.Equal(t, 1, got[0].Attempt)
		require.NoError(t, got[0].Ack(t.Context()))
	})
}

// firstStuck is a hook that drops the reports for which it has no room.
type firstStuck chan rocketmq.StuckInfo

func (c firstStuck) OnStuck(s rocketmq.StuckInfo) {
	select {
	case c <- s:
	default:
	}
}

// The broker keeps the later messages of the queue to itself, so the member cannot see them.
func TestOrderedCallThatHangsIsStuck(t *testing.T) {
	cluster := newProxy(t)
	stuck, release := make(firstStuck, 1), make(chan struct{})
	c := connect(t, cluster.Endpoints(), rocketmq.WithHooks(stuck))
	defer close(release)
	var got seen
	ordered, err := consumer.NewOrdered(c, "fifo", consumer.WithStuckAfter(20*time.Millisecond),
		got.subscribe("keyed", func(context.Context, *rocketmq.MessageView) error { <-release; return nil }))
	require.NoError(t, err)
	require.NoError(t, start(t, ordered))
	send(t, newProducer(t, c), "keyed", "key", "first")
	require.Equal(t, rocketmq.StuckHandler, (<-stuck).Reason)
}
