package grpcmq_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// An orderedKind is a consumer that keeps an order, with the group that it needs.
type orderedKind struct {
	name  string
	topic string
	group topology.Group
}

var orderedKinds = []orderedKind{
	{"Ordered", "keyed", topology.Group{Name: "g", Ordered: true}},
	{"InOrder", "keyed", topology.Group{Name: "g", Ordered: true}},
	{"Streams", "chats", topology.Group{Name: "g", LiteParent: "chats"}},
}

// newMember returns a member that is not running. With attempts of 0 it has no limit.
func (k orderedKind) newMember(t *testing.T, c *rocketmq.Client, subscription consumer.HandlerOption, attempts int) (r runner) {
	ordered, pop, streams := []consumer.OrderedOption{subscription}, []consumer.PopOption{subscription, consumer.InOrder()}, []consumer.StreamsOption{subscription}
	if attempts > 0 {
		limit := consumer.WithMaxAttempts(attempts)
		ordered, pop, streams = append(ordered, limit), append(pop, limit), append(streams, limit)
	}
	var err error
	switch k.name {
	case "Ordered":
		r, err = consumer.NewOrdered(c, "g", ordered...)
	case "InOrder":
		r, err = consumer.NewPop(c, "g", pop...)
	default:
		r, err = consumer.NewStreams(c, "g", streams...)
	}
	require.NoError(t, err)
	return r
}

// join starts a member that reads what [orderedKind.send] sends.
func (k orderedKind) join(t *testing.T, c *rocketmq.Client, subscription consumer.HandlerOption, attempts int) runner {
	r := k.newMember(t, c, subscription, attempts)
	require.NoError(t, start(t, r))
	if s, ok := r.(*consumer.Streams); ok {
		require.NoError(t, s.Follow(limited(t), "a"))
	}
	return r
}

func (k orderedKind) send(t *testing.T, c *rocketmq.Client, bodies ...string) {
	if k.group.LiteParent != "" {
		sendLite(t, newProducer(t, c), "a", bodies...)
		return
	}
	send(t, newProducer(t, c), k.topic, "k", bodies...)
}

// atOneBroker runs f in virtual time, with a client at the gRPC port.
func atOneBroker(t *testing.T, f func(*testing.T, *testbroker.Cluster, *rocketmq.Client), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newProxy(t, append(opts, testbroker.Virtual(), testbroker.Brokers(1), testbroker.GRPCPoll(5*time.Second),
			testbroker.TypedTopic("chats", 1, testbroker.TypeLite))...)
		f(t, cluster, connect(t, cluster.Endpoints(), rocketmq.WithDialer(cluster.Dial)))
	})
}

func TestOrderNeedsManyRetriesOrALimit(t *testing.T) {
	for _, k := range orderedKinds {
		t.Run(k.name, func(t *testing.T) {
			k.group.MaxRetries = new(16)
			atOneBroker(t, func(t *testing.T, _ *testbroker.Cluster, c *rocketmq.Client) {
				var got seen
				err := k.newMember(t, c, got.subscribe(k.topic, nil), 0).Run(limited(t))
				require.ErrorIs(t, err, rocketmq.ErrUnsupported)
				require.ErrorContains(t, err, "rmq group update g --max-retries 1000000000")

				k.join(t, c, got.subscribe(k.topic, nil), 5)
				k.send(t, c, "0")
				require.Len(t, got.await(t, 1), 1)
			}, testbroker.Declare(topology.Plan{Groups: []topology.Group{k.group}}))
		})
	}
}

// Each restart is a delivery. In a group with the default settings, they must not make the proxy give up on a message.
func TestRestartsMakeNoDeadLetter(t *testing.T) {
	slow.Test(t)
	for how, create := range map[string]func(context.Context, *rocketmq.Client, topology.Group) error{
		"SetGroup": func(ctx context.Context, c *rocketmq.Client, g topology.Group) error {
			return admin.New(c).SetGroup(ctx, admin.GroupConfig{Name: g.Name, Ordered: &g.Ordered, LiteParent: &g.LiteParent})
		},
		"Plan": func(ctx context.Context, c *rocketmq.Client, g topology.Group) error {
			_, err := topology.Plan{Groups: []topology.Group{g}}.Create(ctx, c)
			return err
		},
	} {
		for _, k := range orderedKinds {
			t.Run(how+"/"+k.name, func(t *testing.T) {
				atOneBroker(t, func(t *testing.T, cluster *testbroker.Cluster, c *rocketmq.Client) {
					operator := connect(t, cluster.Addr("namesrv-0"), rocketmq.WithDialer(cluster.Dial))
					require.NoError(t, create(t.Context(), operator, k.group))
					var got seen
					for i := range 20 {
						failed, fail := context.WithCancel(t.Context())
						member := k.join(t, c, got.subscribe(k.topic, func(_ context.Context, m *rocketmq.MessageView) error {
							if string(m.Body) != "0" {
								return nil
							}
							fail()
							return errFails
						}), 0)
						if i == 0 {
							k.send(t, c, "0", "1")
						}
						select {
						case <-failed.Done():
						case <-time.After(5 * time.Minute):
							t.Fatalf("the message has not come after %d restarts", i)
						}
						require.NoError(t, member.Close(t.Context()))
					}
					k.join(t, c, got.subscribe(k.topic, nil), 0)
					for _, bodies := range got.await(t, 2) {
						require.Equal(t, []string{"0", "1"}, bodies)
					}
					require.Empty(t, cluster.DeadLetters("g"))
				})
			})
		}
	}
}

func TestBackoffAboveMaxInvisibleNeedsAnOrder(t *testing.T) {
	virtually(t, func(t *testing.T, c *rocketmq.Client) {
		subscription := new(seen).subscribe("keyed", nil)
		tooLong := consumer.WithBackoff(time.Second, consumer.MaxInvisible+time.Second)
		// A client may learn only in Run that its port has no remoting.
		refusal := func(r runner, err error) error {
			if err != nil {
				return err
			}
			return r.Run(limited(t))
		}
		for _, err := range []error{
			refusal(consumer.NewPush(c, "push", subscription, tooLong)),
			refusal(consumer.NewPop(c, "pop", subscription, tooLong)),
		} {
			require.ErrorIs(t, err, rocketmq.ErrUnsupported)
			require.ErrorContains(t, err, "WithBackoff")
		}

		push, err := consumer.NewPush(c, "push", subscription, consumer.WithBackoff(time.Second, consumer.MaxInvisible))
		require.NoError(t, err)
		require.NoError(t, start(t, push))
		ordered, err := consumer.NewOrdered(c, "fifo", subscription, tooLong)
		require.NoError(t, err)
		require.NoError(t, start(t, ordered))
	})
}

// The group has one retry, so the proxy would make a dead letter if the message were delivered during the pause.
func TestRetryAfterOutlastsMaxInvisible(t *testing.T) {
	slow.Test(t)
	// The member hides the message again after 6 h. Each hour of its time costs a second, so the pause needs that only once.
	const renewal, pause = consumer.MaxInvisible / 2, 17 * time.Hour
	atOneBroker(t, func(t *testing.T, cluster *testbroker.Cluster, c *rocketmq.Client) {
		attempts := make(chan int, 2)
		push, err := consumer.NewPush(c, "g", new(seen).subscribe("plain", func(_ context.Context, m *rocketmq.MessageView) error {
			if attempts <- m.Attempt; m.Attempt == 1 {
				return consumer.RetryAfter(pause, errFails)
			}
			return nil
		}))
		require.NoError(t, err)
		require.NoError(t, start(t, push))
		send(t, newProducer(t, c), "plain", "", "0")
		require.Equal(t, 1, <-attempts)
		time.Sleep(10 * time.Second) // until it is hidden

		require.NoError(t, push.Pause("plain")) // Hours of polls would take longer.
		cluster.Advance(renewal)
		time.Sleep(renewal + time.Minute)
		require.NoError(t, push.Resume("plain"))
		cluster.Advance(pause - renewal - time.Minute)
		time.Sleep(time.Minute)
		require.Empty(t, attempts, "the retry is early")

		cluster.Advance(2 * time.Minute)
		time.Sleep(time.Minute)
		require.Len(t, attempts, 1)
		require.Equal(t, 2, <-attempts)
		require.Empty(t, cluster.DeadLetters("g"))
	}, testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "g", MaxRetries: new(1)}}}), testbroker.ManualClock(time.Time{}))
}
