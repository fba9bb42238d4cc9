package testbroker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
	"github.com/gorocketmq/rocketmq/txn"
)

// setup is a kind of consumer, and a way to reach a cluster.
type setup struct {
	kind                string
	grpc, proxy, apache bool
}

func (s setup) ordered() bool { return s.kind != "Push" && s.kind != "Pop" }

func (s setup) name() string {
	name := s.kind
	for i, part := range []string{"-grpc", "-proxy", "-apache"} {
		if []bool{s.grpc, s.proxy, s.apache}[i] {
			name += part
		}
	}
	return name
}

func setups(kinds ...string) (all []setup) {
	for _, kind := range kinds {
		for bits := range 8 {
			s := setup{kind, bits&1 != 0, bits&2 != 0, bits&4 != 0}
			noPort := s.apache && s.grpc && !s.proxy
			noPOP := s.proxy && !s.grpc && kind != "Push" && kind != "Ordered"
			if !noPort && !noPOP {
				all = append(all, s)
			}
		}
	}
	return all
}

var allKinds = []string{"Push", "Ordered", "Pop", "PopInOrder", "Streams"}

// eachSetup runs f in a bubble for each setup.
func eachSetup(t *testing.T, kinds []string, f func(t *testing.T, s setup)) {
	for _, s := range setups(kinds...) {
		t.Run(s.name(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, s) })
		})
	}
}

// flow is a cluster whose group G consumes the topic T. The topic Later takes delayed messages.
type flow struct {
	*testbroker.Cluster
	setup
	client   *rocketmq.Client
	producer *producer.Producer
	calls    atomic.Int32
}

// start runs a consumer whose first calls fail.
func (s setup) start(t *testing.T, failures int32, opts ...testbroker.Option) *flow {
	release := "5.3.2"
	opts = append(opts, testbroker.TypedTopic("Later", 1, testbroker.TypeDelay), testbroker.GRPCPoll(100*time.Millisecond))
	switch {
	case s.kind == "Streams":
		release = "5.5.0"
		opts = append(opts, testbroker.TypedTopic("T", 1, testbroker.TypeLite), declareGroup(topology.Group{Name: "G", LiteParent: "T"}),
			testbroker.BrokerConf("enableLmq=true", "enableMultiDispatch=true"))
	case s.ordered():
		opts = append(opts, testbroker.TypedTopic("T", 2, testbroker.TypeFIFO), testbroker.OrderedGroup("G"))
	default:
		opts = append(opts, testbroker.Topic("T", 2))
	}
	if s.apache {
		opts = append(opts, testbroker.Apache(release))
	}
	if s.proxy {
		opts = append(opts, testbroker.Proxy())
	}
	f := &flow{Cluster: testbroker.New(t, opts...), setup: s}
	var protocol []rocketmq.Option
	if s.grpc {
		protocol = append(protocol, grpcmq.Only())
	}
	f.client = f.Client(t, protocol...)
	sub := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		if f.calls.Add(1) <= failures {
			return errors.New("not yet")
		}
		return nil
	}))
	var c testbroker.Runner
	var err error
	switch s.kind {
	case "Push":
		c, err = consumer.NewPush(f.client, "G", sub)
	case "Ordered":
		c, err = consumer.NewOrdered(f.client, "G", sub)
	case "Pop":
		c, err = consumer.NewPop(f.client, "G", sub)
	case "PopInOrder":
		c, err = consumer.NewPop(f.client, "G", sub, consumer.InOrder())
	case "Streams":
		c, err = consumer.NewStreams(f.client, "G", sub)
	}
	require.NoError(t, err)
	f.Run(t, c)
	if streams, ok := c.(*consumer.Streams); ok {
		require.NoError(t, streams.Follow(t.Context(), "chat"))
	}
	f.producer, err = producer.New(f.client, patient()...)
	require.NoError(t, err)
	return f
}

func (f *flow) send(t *testing.T) {
	m := &rocketmq.Message{Topic: "T", Body: []byte("m")}
	if f.kind == "Streams" {
		m.LiteTopic = "chat"
	} else if f.ordered() {
		m.ShardingKey = "k"
	}
	_, err := f.producer.Send(t.Context(), m)
	require.NoError(t, err)
}

func (f *flow) sendLater(t *testing.T, delay rocketmq.Delay) {
	_, err := f.producer.Send(t.Context(), &rocketmq.Message{Topic: "Later", Body: []byte("m"), Delay: delay})
	require.NoError(t, err)
}

const always = 1000

func TestWaitFinishedLetsARetryHappen(t *testing.T) {
	for name, clock := range map[string]testbroker.Option{"manual": testbroker.ManualClock(start), "virtual": nil} {
		t.Run(name, func(t *testing.T) {
			eachSetup(t, allKinds, func(t *testing.T, s setup) {
				f := s.start(t, 1, testbroker.Virtual(), clock)
				f.sendLater(t, rocketmq.DelayFor(15*time.Minute))
				f.send(t)
				require.NoError(t, f.WaitFinished(t.Context()))
				require.EqualValues(t, 2, f.calls.Load())
				require.NoError(t, f.WaitConsumed(t.Context(), "G", "T", 1))
				require.Equal(t, 1, f.Delayed(), "a delay is no retry")
			})
		})
	}
}

func TestAdvanceRunsThroughAllRetries(t *testing.T) {
	check := func(t *testing.T, f *flow) {
		f.send(t)
		f.Advance(5 * time.Hour)
		require.NoError(t, f.WaitIdle(t.Context()))
		require.EqualValues(t, 17, f.calls.Load())
		require.Len(t, f.DeadLetters("G"), 1)
		require.Zero(t, f.Delayed())
	}
	eachSetup(t, []string{"Push", "Pop"}, func(t *testing.T, s setup) {
		check(t, s.start(t, always, testbroker.Virtual(), testbroker.ManualClock(start)))
	})
	for _, s := range []setup{{kind: "Pop", apache: true}, {kind: "Push", grpc: true, proxy: true, apache: true}} {
		t.Run("sockets/"+s.name(), func(t *testing.T) {
			check(t, s.start(t, always, testbroker.ManualClock(time.Time{})))
		})
	}
}

func TestAdvanceToNextStepsThroughRetries(t *testing.T) {
	eachSetup(t, []string{"Push", "Pop"}, func(t *testing.T, s setup) {
		f := s.start(t, 3, testbroker.Virtual(), testbroker.ManualClock(start))
		f.send(t)
		for _, want := range []time.Duration{10 * time.Second, 30 * time.Second, time.Minute} {
			f.Advance(time.Nanosecond) // for the handler
			require.Equal(t, 1, f.Delayed())
			moved, err := f.AdvanceToNext(t.Context())
			require.NoError(t, err)
			require.InDelta(t, want, moved, float64(time.Microsecond))
		}
		require.NoError(t, f.WaitSettled(t.Context()))
		require.EqualValues(t, 4, f.calls.Load())
	})
}

func TestWaitsMoveTheClockToAnInvisibleRetry(t *testing.T) {
	for name, wait := range map[string]func(f *flow, ctx context.Context) error{
		"WaitIdle":     func(f *flow, ctx context.Context) error { return f.WaitIdle(ctx) },
		"WaitSettled":  func(f *flow, ctx context.Context) error { return f.WaitSettled(ctx) },
		"WaitConsumed": func(f *flow, ctx context.Context) error { return f.WaitConsumed(ctx, "G", "T", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			eachSetup(t, []string{"Pop"}, func(t *testing.T, s setup) {
				f := s.start(t, 1, testbroker.Virtual(), testbroker.ManualClock(start))
				time.Sleep(time.Minute) // Clients give up their polls, which a manual clock does not end.
				f.sendLater(t, rocketmq.DelayFor(time.Hour))
				f.send(t)
				require.NoError(t, wait(f, t.Context()))
				require.EqualValues(t, 2, f.calls.Load())
				require.WithinDuration(t, start.Add(10*time.Second), f.Now(), time.Second)
			})
		})
	}
}

func TestAdvanceWaitsOnceForOrderedRetries(t *testing.T) {
	eachSetup(t, []string{"Ordered", "PopInOrder", "Streams"}, func(t *testing.T, s setup) {
		f := s.start(t, always, testbroker.Virtual(), testbroker.ManualClock(start))
		for level := range 5 {
			f.sendLater(t, rocketmq.DelayLevel(level+1))
		}
		f.send(t)
		began := time.Now()
		f.Advance(time.Hour)
		require.Positive(t, f.calls.Load())
		require.Less(t, time.Since(began), 2*time.Second)
	})
}

func TestDelaysCountFromTheManualClock(t *testing.T) {
	eachSetup(t, []string{"Push"}, func(t *testing.T, s setup) {
		f := s.start(t, 0, testbroker.Virtual(), testbroker.ManualClock(time.Time{}))
		f.Advance(time.Hour)
		f.sendLater(t, rocketmq.DelayFor(time.Minute))
		f.sendLater(t, rocketmq.DelayLevel(5))
		f.sendLater(t, rocketmq.DeliverAt(f.Now().Add(time.Minute)))
		f.Advance(58 * time.Second) // Apache's timers may be a second early.
		require.Empty(t, f.Messages("Later"))
		f.Advance(2 * time.Second)
		require.Len(t, f.Messages("Later"), 3)
	})
}

func TestWaitFinishedOutlastsTheDefaultLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := setup{kind: "Pop"}.start(t, always, testbroker.Virtual(), declareGroup(topology.Group{Name: "G", MaxRetries: new(6)}))
		f.send(t)
		require.NoError(t, f.WaitFinished(t.Context()))
		require.EqualValues(t, 7, f.calls.Load())
		require.Len(t, f.DeadLetters("G"), 1)
	})
}

func TestWaitFinishedSaysWhatIsUnfinished(t *testing.T) {
	eachSetup(t, []string{"Push"}, func(t *testing.T, s setup) {
		f := s.start(t, always, testbroker.Virtual())
		f.send(t)
		soon, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		err := f.WaitFinished(soon)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "1 wait for a retry")
	})
}

func TestWaitFinishedLetsChecksHappen(t *testing.T) {
	for _, clock := range []testbroker.Option{testbroker.ManualClock(start), nil} {
		eachSetup(t, []string{"Push"}, func(t *testing.T, s setup) {
			f := s.start(t, 0, testbroker.Virtual(), clock, testbroker.TypedTopic("Paid", 1, testbroker.TypeTransaction))
			p, err := txn.NewProducer(f.client, "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
			require.NoError(t, err)
			for i := range 2 {
				_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "Paid", Body: []byte("m")}, func(context.Context, txn.Tx) (txn.State, error) {
					return txn.Unknown, nil
				})
				require.ErrorIs(t, err, txn.ErrUnknown)
				if i == 1 {
					require.NoError(t, p.Close(t.Context()))
				}
				require.NoError(t, f.WaitFinished(t.Context()))
				require.Len(t, f.Messages("Paid"), 1)
				require.Equal(t, i, f.Undecided(), "nobody can answer for the second")
			}
		})
	}
}

func TestWaitFinishedOnTheMachinesClock(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("T", 1))
	var calls atomic.Int32
	c, err := consumer.NewPop(cluster.Client(t), "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		if calls.Add(1) == 1 {
			return consumer.RetryAfter(100*time.Millisecond, errors.New("soon"))
		}
		return consumer.RetryAfter(time.Hour, errors.New("late"))
	})))
	require.NoError(t, err)
	cluster.Run(t, c)
	send(t, newProducer(t, cluster), "T", "m", 1)
	require.ErrorContains(t, cluster.WaitFinished(t.Context()), "use ManualClock or Virtual")
	require.EqualValues(t, 2, calls.Load())
}

// A message that a closing member gives back does not wait for the manual clock.
func TestPopHandsOverWhileTheClockStands(t *testing.T) {
	for _, kind := range []string{"Pop", "PopInOrder"} {
		for _, release := range []testbroker.Option{nil, testbroker.Apache("5.3.2"), testbroker.Apache("5.5.0")} {
			synctest.Test(t, func(t *testing.T) {
				cluster := testbroker.New(t, testbroker.Virtual(), testbroker.ManualClock(start), testbroker.Topic("T", 1), release)
				send(t, newProducer(t, cluster), "T", "m", 3)
				got := newBodies()
				run := func() *consumer.Pop {
					slow := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
						time.Sleep(time.Second)
						return got.handle(ctx, m)
					})
					opts := []consumer.PopOption{consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("T", selector.All(), slow, consumer.Concurrency(1))}
					if kind == "PopInOrder" {
						opts = append(opts, consumer.InOrder())
					}
					c, err := consumer.NewPop(cluster.Client(t), "G", opts...)
					require.NoError(t, err)
					cluster.Run(t, c)
					return c
				}
				first := run()
				got.await(t, 1)
				require.NoError(t, first.Close(t.Context()))
				run()
				require.NoError(t, cluster.WaitSettled(t.Context()))
				require.Equal(t, 3, got.count())
			})
		}
	}
}

func TestARenewedMessageIsNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.ManualClock(start), testbroker.Topic("T", 1), testbroker.Apache("5.3.2"))
		renewals := cluster.On(testbroker.ChangeInvisible).Observe(func(*testbroker.Call) {})
		c, err := consumer.NewPop(cluster.Client(t), "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			return renewals.Wait(t.Context(), 2)
		})))
		require.NoError(t, err)
		cluster.Run(t, c)
		send(t, newProducer(t, cluster), "T", "m", 1)
		require.NoError(t, renewals.Wait(t.Context(), 1))
		synctest.Wait()
		require.Zero(t, cluster.Delayed())
		require.NoError(t, cluster.WaitFinished(t.Context()))
		require.Equal(t, start, cluster.Now())
	})
}

func TestWaitFinishedGivesUpOnEndlessRetries(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("T", 1), declareGroup(topology.Group{Name: "G", MaxRetries: new(1_000_000)}), testbroker.ManualClock(start))
	cluster.Run(t, newPush(t, cluster.Client(t), "G", "T", func(context.Context, *rocketmq.MessageView) error { return errors.New("never") }))
	send(t, newProducer(t, cluster), "T", "m", 1)
	require.ErrorContains(t, cluster.WaitFinished(t.Context()), "gave up after 101 retries")
}

func TestManualClockStartsEachClusterAtItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		option := testbroker.ManualClock(time.Time{})
		first := testbroker.New(t, option, testbroker.Virtual())
		time.Sleep(time.Minute)
		second := testbroker.New(t, option, testbroker.Virtual())
		require.GreaterOrEqual(t, second.Now().Sub(first.Now()), time.Minute)
	})
}

// A broadcast retries in its process without a limit, so no wait may depend on it.
func TestWaitsLeaveOutAFailingBroadcast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.ManualClock(time.Time{}), testbroker.Topic("orders", 1))
		failed, fail := context.WithCancel(t.Context())
		defer fail()
		c.Run(t, newPush(t, c.Client(t), "caches", "orders", func(context.Context, *rocketmq.MessageView) error {
			fail()
			return errors.New("it fails")
		}, consumer.Broadcast(nil)))
		send(t, newProducer(t, c), "orders", "m", 1)
		<-failed.Done()

		began := time.Now()
		require.NoError(t, c.WaitIdle(t.Context()))
		require.NoError(t, c.WaitFinished(t.Context()))
		c.Advance(time.Hour)
		require.Less(t, time.Since(began), time.Second)
	})
}
