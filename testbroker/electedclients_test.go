package testbroker_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	sdksend "github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// defaultClient returns a client without the short intervals of Cluster.ClientOptions.
func defaultClient(t *testing.T, c *testbroker.Cluster) *rocketmq.Client {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(c.NameServers()...), rocketmq.WithDialer(c.Dial), rocketmq.WithLogger(log))
	require.NoError(t, err)
	// No check follows a commit of which only the response was lost.
	t.Cleanup(func() { assert.NoError(t, cl.Close(sdksend.WithoutChecks(context.Background()))) })
	return cl
}

// allProducers returns a function for each way to send to T. Each has its own client, and has to find
// a new leader by itself.
func allProducers(t *testing.T, c *testbroker.Cluster) map[string]func(body string) error {
	t.Helper()
	var ps [3]*producer.Producer
	tp, err := txn.NewProducer(defaultClient(t, c), "P", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
	require.NoError(t, err)
	for i := range ps {
		ps[i], err = producer.New(defaultClient(t, c))
		require.NoError(t, err)
	}
	ctx := t.Context()
	errOf := func(_ any, err error) error { return err }
	message := func(body string) *rocketmq.Message { return &rocketmq.Message{Topic: "T", Body: []byte(body)} }
	delayed := func(d rocketmq.Delay) func(string) error {
		return func(body string) error {
			return errOf(ps[2].Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte(body), Delay: d}))
		}
	}
	return map[string]func(string) error{
		"sync": func(body string) error { return errOf(ps[0].Send(ctx, message(body))) },
		"async": func(body string) error {
			outcome := make(chan error, 1)
			ps[1].SendAsync(ctx, message(body), func(_ rocketmq.SendResult, err error) { outcome <- err })
			return <-outcome
		},
		"transaction": func(body string) error {
			return errOf(tp.Send(ctx, message(body), func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
		},
		"level": delayed(rocketmq.DelayLevel(1)),
		"timer": delayed(rocketmq.DelayFor(2 * time.Second)),
	}
}

// startConsumer runs a consumer of T until the test ends. Its kind is also its group.
func startConsumer(t *testing.T, c *testbroker.Cluster, kind string) *bodies {
	t.Helper()
	got, cl, ctx := newBodies(), defaultClient(t, c), t.Context()
	earliest, sub := consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("T", selector.All(), consumer.Each(got.handle))
	loop := func(receive func() error) {
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() {
			for {
				if err := receive(); ctx.Err() != nil || !assert.NoError(t, err, kind) {
					return
				}
			}
		})
	}
	switch kind {
	case "push":
		push, err := consumer.NewPush(cl, kind, sub, earliest)
		require.NoError(t, err)
		c.Run(t, push)
	case "ordered":
		ordered, err := consumer.NewOrdered(cl, kind, sub, earliest)
		require.NoError(t, err)
		c.Run(t, ordered)
	case "lite":
		lite, err := consumer.NewLitePull(cl, kind, consumer.FromTopic("T", selector.All()), earliest)
		require.NoError(t, err)
		loop(func() error {
			ms, err := lite.Poll(ctx)
			for _, m := range ms {
				_ = got.handle(ctx, m)
			}
			return err
		})
	case "pop":
		simple, err := consumer.NewSimple(cl, kind, consumer.FromTopic("T", selector.All()), earliest)
		require.NoError(t, err)
		loop(func() error {
			ms, err := simple.Receive(ctx, 16, time.Minute)
			if err != nil {
				return err
			}
			for _, m := range ms {
				_ = got.handle(ctx, m.MessageView)
			}
			return simple.AckAll(ctx, ms...)
		})
	}
	return got
}

func allConsumers(t *testing.T, c *testbroker.Cluster) map[string]*bodies {
	all := map[string]*bodies{}
	for _, kind := range []string{"push", "ordered", "lite", "pop"} {
		all[kind] = startConsumer(t, c, kind)
	}
	return all
}

func TestElectedProducers(t *testing.T) {
	slow.Test(t)
	for _, members := range []int{3, 5} {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			eachLeaderFault(t, func(t *testing.T, f leaderFault) {
				c := elected(t, testbroker.Elected(members))
				var wg sync.WaitGroup
				var stop atomic.Bool
				var sent sync.Map
				for way, send := range allProducers(t, c) {
					wg.Go(func() {
						for !stop.Load() && !t.Failed() {
							began := time.Now()
							body := way + " at " + began.Format(time.StampMilli)
							sent.Store(body, nil)
							assert.NoError(t, send(body), body)
							assert.LessOrEqual(t, time.Since(began), f.limit, way)
							time.Sleep(50*time.Millisecond - time.Duration(time.Now().UnixNano())%(50*time.Millisecond))
						}
					})
				}
				for range 3 {
					time.Sleep(time.Until(time.Now().Add(500 * time.Millisecond).Truncate(50 * time.Millisecond))) // while they send
					old := c.Leader("broker-a")
					f.begin(c, old)
					require.NotEqual(t, old, c.Leader("broker-a"))
					time.Sleep(f.limit)
					f.end(c, old)
				}
				stop.Store(true)
				wg.Wait()
				time.Sleep(3 * time.Second) // the delays
				require.NoError(t, c.WaitDecided(t.Context()))
				for _, m := range c.Messages("T") {
					sent.Delete(string(m.Body))
				}
				for body := range sent.Range {
					t.Errorf("lost: %s", body)
				}
			})
		})
	}
}

func TestElectedConsumers(t *testing.T) {
	slow.Test(t)
	eachLeaderFault(t, func(t *testing.T, f leaderFault) {
		c := elected(t)
		consumers, send, sent := allConsumers(t, c), allProducers(t, c)["sync"], 0
		check := func(when string) {
			for range 2 { // one for each queue
				sent++
				require.NoError(t, send(fmt.Sprint(sent)))
			}
			time.Sleep(time.Second)
			for kind, got := range consumers {
				assert.Equal(t, sent, got.count(), "%s %s", kind, when)
			}
		}
		check("at first")
		for range 4 {
			old := c.Leader("broker-a")
			f.begin(c, old)
			check("after the fault")
			f.end(c, old)
			check("after the repair")
		}
	})
}

func TestElectedWithoutMajority(t *testing.T) {
	slow.Test(t)
	for _, f := range leaderFaults[:4] {
		for _, survivor := range []string{"broker-a", "broker-a-1"} {
			t.Run(f.name+"/"+survivor, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := elected(t)
					c.Promote("broker-a")
					ways := allProducers(t, c)
					consumers := map[string]*bodies{"ordered": startConsumer(t, c, "ordered")}
					require.NoError(t, ways["sync"]("committed"))
					require.NoError(t, c.WaitReplicated(t.Context()))
					failed := otherServers(c, survivor)
					for _, server := range failed {
						f.begin(c, server)
					}

					for range 2 { // while the members find out, and afterwards
						var wg sync.WaitGroup
						for way, send := range ways {
							wg.Go(func() {
								began := time.Now()
								assert.ErrorContains(t, send("later"), "majority", way)
								limit := 3100 * time.Millisecond
								if way == "transaction" {
									limit += time.Second // the heartbeat before it has a timeout of its own
								}
								assert.WithinRange(t, time.Now(), began.Add(2800*time.Millisecond), began.Add(limit), way)
							})
						}
						wg.Wait()
					}
					require.Len(t, c.Messages("T"), 1)
					for _, kind := range []string{"push", "lite"} {
						began := time.Now()
						consumers[kind] = startConsumer(t, c, kind)
						consumers[kind].await(t, 1)
						assert.LessOrEqual(t, time.Since(began), 4*time.Second, "%s may try a frozen server first", kind)
					}

					for _, server := range failed {
						f.end(c, server)
					}
					require.NoError(t, ways["sync"]("later"))
					stored := time.Now()
					for kind, got := range consumers {
						got.await(t, 2)
						assert.LessOrEqual(t, time.Since(stored), time.Second, kind)
					}
				})
			})
		}
	}
}
