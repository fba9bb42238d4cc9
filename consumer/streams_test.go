package consumer_test

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// The tables of package interop have what Streams promises at all brokers.

// streamsEnv has the parent T, and a running member of its group G.
type streamsEnv struct {
	*testing.T
	*consumer.Streams
	cluster *testbroker.Cluster
	p       *producer.Producer
	got     chan string
}

func withStreams(t *testing.T, f func(e streamsEnv), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.TypedTopic("T", 4, testbroker.TypeLite), testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "G", LiteParent: "T"}}}))...)
		e := streamsEnv{T: t, cluster: c, p: must(producer.New(c.Client(t))), got: make(chan string, 4096)}
		e.Streams = must(consumer.NewStreams(c.Client(t), "G", subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			e.got <- fmt.Sprint(m.LiteTopic, "@", m.Offset, "=", string(m.Body))
			return nil
		})))
		ended := make(chan error)
		go func() { ended <- e.Streams.Run(context.Background()) }()
		require.NoError(t, e.Ready(t.Context()))
		f(e)
		require.NoError(t, e.Close(t.Context()))
		require.NoError(t, <-ended)
	})
}

func (e streamsEnv) send(name string, bodies ...string) {
	for _, body := range bodies {
		_, err := e.p.Send(e.Context(), &rocketmq.Message{Topic: "T", LiteTopic: name, Body: []byte(body)})
		require.NoError(e, err)
	}
}

func (e streamsEnv) expect(want ...string) {
	e.Helper()
	for _, w := range want {
		select {
		case got := <-e.got:
			require.Equal(e, w, got)
		case <-time.After(time.Minute):
			e.Fatal("missing", w)
		}
	}
}

func TestStreamsKeepTheirOffsets(t *testing.T) {
	for name, outage := range map[string]func(*testbroker.Cluster){
		"restart": func(c *testbroker.Cluster) { c.Restart("broker-a") },
		"kill":    func(c *testbroker.Cluster) { c.Kill("broker-a"); c.Restart("broker-a") },
		"replica": func(c *testbroker.Cluster) { c.Promote("broker-a-1") },
	} {
		t.Run(name, func(t *testing.T) {
			withStreams(t, func(e streamsEnv) {
				e.send("a", "x", "y")
				e.send("b", "z")
				require.NoError(e, e.Follow(e.Context(), "b"))
				e.expect("b@0=z")
				time.Sleep(time.Minute) // offsets are saved and copied
				require.NoError(e, e.cluster.WaitReplicated(e.Context()))
				outage(e.cluster)
				e.send("a", "z")
				require.NoError(e, e.FollowFrom(e.Context(), rocketmq.AtOffset(1), "a"))
				e.expect("a@1=y", "a@2=z")
				e.send("b", "next")
				e.expect("b@1=next")
			}, testbroker.Replicas(1))
		})
	}
}

// onSecondStep matches the request that completes a move to the earliest message.
func (e streamsEnv) onSecondStep() *testbroker.Rule {
	return e.cluster.On(testbroker.Op(wire.ReqLiteSubscriptionCtl)).Where(func(c *testbroker.Call) bool {
		changes, err := wire.DecodeLiteChanges(c.Body())
		return err == nil && changes[0].StartType == wire.LiteByOffset && changes[0].StartValue == 0
	})
}

// FollowFrom does not wait for a broker that fails, unless that is the name's home. But it may become the home.
func TestFollowFromCompletesAMoveAwayFromHome(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		home := must(e.p.Send(e.Context(), &rocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("x")})).Queue.Broker
		other := map[string]string{"broker-a": "broker-b", "broker-b": "broker-a"}[home]
		failing := e.onSecondStep().Server(other).Disconnect()
		require.NoError(e, e.FollowFrom(e.Context(), rocketmq.Earliest(), "a"))
		e.expect("a@0=x")
		require.Positive(e, failing.Hits())

		failing.Remove()
		e.cluster.Kill(home)
		time.Sleep(time.Minute) // The clients learn the new route.
		e.p = must(producer.New(e.cluster.Client(e), producer.WithKeepQueues(0)))
		e.send("a", "y", "z")
		e.expect("a@0=y", "a@1=z")
	}, testbroker.Brokers(2))
}

func TestFollowFromReportsAMoveThatUnfollowInterrupts(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		e.send("a", "x", "y")
		failing := e.onSecondStep().Disconnect()
		result := make(chan error, 1)
		go func() { result <- e.FollowFrom(e.Context(), rocketmq.Earliest(), "a") }()
		require.NoError(e, failing.Wait(e.Context(), 1))
		e.Unfollow("a")
		require.ErrorIs(e, <-result, rocketmq.ErrUnavailable)

		failing.Remove()
		require.NoError(e, e.FollowFrom(e.Context(), rocketmq.Earliest(), "a"))
		e.expect("a@0=x", "a@1=y")
	})
}

func TestStreamsAfterExpiry(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		require.NoError(e, admin.New(e.cluster.Client(e)).UpdateTopic(e.Context(), "T", admin.TopicChange{Attributes: map[string]string{"lite.topic.expiration": "1"}}))
		require.NoError(e, e.Follow(e.Context(), "a"))
		e.send("a", "x", "y")
		e.expect("a@0=x", "a@1=y")
		time.Sleep(5 * time.Minute)
		require.ErrorIs(e, e.FollowFrom(e.Context(), rocketmq.AtOffset(2), "a"), rocketmq.ErrOffset)
		require.NoError(e, e.Follow(e.Context(), "a"))
		e.send("a", "z")
		e.expect("a@0=z")
	})
}

func TestANameCostsNoGoroutine(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		goroutines := func(names int) int {
			var all []string
			for i := range names {
				all = append(all, fmt.Sprint(names, "-", i))
			}
			require.NoError(e, e.Follow(e.Context(), all...))
			for _, name := range all {
				e.send(name, "x")
				e.expect(name + "@0=x")
			}
			synctest.Sleep(time.Minute) // idle workers end
			return runtime.NumGoroutine()
		}
		require.InDelta(e, goroutines(10), goroutines(500), 20)
	})
}

// The broker notes news on 100 names, so reminders must not pile up while a poll is on its way.
func TestRemindersWaitForASlowPoll(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		e.cluster.On(testbroker.Op(wire.ReqPopLiteMessage)).Delay(2 * time.Millisecond)
		names := make([]string, 1000)
		for i := range names {
			names[i] = strconv.Itoa(i)
			e.send(names[i], "x")
		}
		began := time.Now()
		require.NoError(e, e.Follow(e.Context(), names...))
		for range names {
			<-e.got
		}
		require.Less(e, time.Since(began), 2*time.Second, "one round of reminders, after a second, finds all")
	}, knob.ApachePOP())
}

// Apache 5.5.0 loses its note about the rest of a name if an acknowledgement arrives while a poll is reading that
// name (apache/rocketmq#11191). The test gives the broker that state: the offset has moved, and nothing is noted.
func TestNameContinuesAfterAnAcknowledgementLosesItsNote(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		ctx := e.Context()
		require.NoError(e, e.Follow(ctx, "a"))
		time.Sleep(2 * time.Second) // for the reminder that each new name gets
		e.cluster.On(testbroker.Op(wire.ReqAckMessage)).Times(1).Reply(rocketmq.Code(wire.RespSuccess), "")
		e.send("a", "x")
		e.expect("a@0=x")
		synctest.Wait()
		e.send("a", "y")
		synctest.Wait() // the poll has taken the note, and found the name locked

		rt := bridge.Of(e.cluster.Client(e)).Runtime
		broker := must(rt.Route(ctx, "T")).MasterOf("broker-a")
		member := must(rt.LiteInfo(ctx, broker, "T", "a")).Followers[0].ClientID
		move := wire.LiteChange{
			Action: wire.LiteAdd, ClientID: member, Group: "G", Topic: "T", Names: []string{"a"},
			StartType: wire.LiteByOffset, StartValue: 1,
		}
		must(rt.Call(ctx, broker, move.Command()))
		synctest.Wait()
		require.Empty(e, e.got, "the name has stalled")

		began := time.Now()
		e.expect("a@1=y")
		require.Less(e, time.Since(began), 2*time.Second)
	}, knob.ApachePOP())
}

func TestStreamsRefuse(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		for i, opts := range [][]consumer.StreamsOption{
			nil,
			{subscribeT(ignore), consumer.Subscribe("U", selector.All(), consumer.Each(ignore))},
			{consumer.Subscribe("T", selector.Tags("a"), consumer.Each(ignore))},
		} {
			_, err := consumer.NewStreams(e.cluster.Client(e), "G"+strconv.Itoa(i), opts...)
			require.ErrorIs(e, err, rocketmq.ErrInvalidOption, i)
		}
		require.ErrorIs(e, e.Follow(e.Context(), "a", "b,c"), rocketmq.ErrInvalidOption)
		require.ErrorIs(e, e.FollowFrom(e.Context(), rocketmq.AtTime(time.Now()), "a"), rocketmq.ErrInvalidOption)
		require.Empty(e, e.Following())
		for _, m := range []rocketmq.Message{
			{LiteTopic: "a,b"}, {LiteTopic: "a", ShardingKey: "k"}, {LiteTopic: "a", Delay: rocketmq.DelayFor(time.Second)}, {LiteTopic: "a", Priority: rocketmq.PriorityLevel(1)},
		} {
			m.Topic, m.Body = "T", []byte("x")
			require.ErrorIs(e, m.Validate(), rocketmq.ErrInvalidMessage)
		}
	})
}

// Both follow the name before the group becomes exclusive, which looks as if one had missed its loss.
func TestStreamsNoticeASecondOwner(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		ctx, a := e.Context(), admin.New(e.cluster.Client(e))
		require.NoError(e, e.Follow(ctx, "a"))
		e.send("a", "x")
		e.expect("a@0=x")
		require.NoError(e, e.Pause("T"))
		time.Sleep(time.Minute) // its polls end

		lost, had := make(chan string, 1), make(chan struct{}, 10)
		other := must(consumer.NewStreams(e.cluster.Client(e), "G", consumer.OnNameLost(func(_ context.Context, name string) { lost <- name }),
			subscribeT(func(context.Context, *rocketmq.MessageView) error { had <- struct{}{}; return nil })))
		e.cluster.Run(e, other)
		require.NoError(e, other.Follow(ctx, "a"))
		e.send("a", "y")
		<-had
		require.NoError(e, other.Pause("T"))
		require.NoError(e, a.SetGroup(ctx, admin.GroupConfig{Name: "G", Exclusive: new(true)}))
		time.Sleep(time.Minute)

		require.NoError(e, e.Resume("T"))
		e.send("a", "z")
		e.expect("a@2=z")
		require.Equal(e, "a", <-lost)
		require.Equal(e, []string{"a"}, e.Following())
	})
}

func TestFollowOutlastsACallThatGivesUp(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		e.cluster.Kill("broker-a")
		first, second := make(chan error), make(chan error)
		go func() { first <- e.Follow(within(e, time.Second), "a", "b") }()
		synctest.Wait()
		go func() { second <- e.Follow(e.Context(), "a") }()
		require.ErrorIs(e, <-first, context.DeadlineExceeded)
		e.cluster.Restart("broker-a")
		require.NoError(e, <-second)
		require.Equal(e, []string{"a"}, e.Following())
	})
}

func TestStreamsNoticeAHigherQuota(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		names := make([]string, 2001)
		for i := range names {
			names[i] = strconv.Itoa(i)
		}
		require.ErrorIs(e, e.Follow(e.Context(), names...), rocketmq.ErrNoPermission)
		require.NoError(e, admin.New(e.cluster.Client(e)).SetGroupAttributes(e.Context(), "G", map[string]string{"lite.sub.client.quota": "2001"}))
		require.NoError(e, e.Follow(e.Context(), names...))
	})
}

func TestForwardedNameAwayFromHome(t *testing.T) {
	withStreams(t, func(e streamsEnv) {
		var log logtest.Log
		p := must(producer.New(e.cluster.Client(e, rocketmq.WithLogger(log.Logger(slog.LevelWarn)))))
		forwarded := (&rocketmq.MessageView{Topic: "T", LiteTopic: "a", Body: []byte("x")}).Message()
		home := must(p.Send(e.Context(), forwarded)).Queue
		require.Empty(e, log.String())
		other := rocketmq.Queue{Topic: "T", Broker: map[string]string{"broker-a": "broker-b", "broker-b": "broker-a"}[home.Broker]}
		must(p.Send(e.Context(), forwarded, producer.To(other)))
		require.Contains(e, log.String(), "__LITE_TOPIC")
		_, err := p.Send(e.Context(), &rocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("x")}, producer.To(other))
		require.ErrorIs(e, err, rocketmq.ErrInvalidMessage)
	}, testbroker.Brokers(2))
}
