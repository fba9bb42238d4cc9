package consumer_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// What users of other clients report most often: after a part of the cluster was down,
// a group does not continue until it is restarted (apache/rocketmq#1918, #9830;
// apache/rocketmq-client-go#1071, #1085), or it continues at a wrong offset
// (apache/rocketmq#1825, twmb/franz-go#309).
func TestGroupContinuesAfterOutage(t *testing.T) {
	slow.Test(t)
	for outage, f := range map[string]func(b *testbroker.Cluster){
		"broker restarts again and again": func(b *testbroker.Cluster) {
			for range 3 {
				b.Kill("broker-a")
				time.Sleep(time.Second)
				b.Restart("broker-a")
				time.Sleep(7 * time.Second)
			}
		},
		"broker is away for long": func(b *testbroker.Cluster) {
			b.Kill("broker-a")
			time.Sleep(150 * time.Second) // longer than the lifetime of routes and locks
			b.Restart("broker-a")
		},
		"broker is cut off": func(b *testbroker.Cluster) {
			b.Freeze("broker-a")
			time.Sleep(time.Minute)
			b.Thaw("broker-a")
		},
		"all brokers restart": func(b *testbroker.Cluster) {
			for _, name := range b.Brokers() {
				b.Kill(name)
			}
			time.Sleep(20 * time.Second)
			for _, name := range b.Brokers() {
				b.Restart(name)
			}
		},
		"name server and broker restart": func(b *testbroker.Cluster) {
			b.Kill("namesrv-0")
			b.Kill("broker-b")
			time.Sleep(20 * time.Second)
			b.Restart("namesrv-0")
			b.Restart("broker-b")
		},
	} {
		for name, join := range members() {
			t.Run(outage+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("T", 4))
					var got received
					var stops []func()
					for range 2 {
						stops = append(stops, join(t, b.Client(t), got.handler()))
					}
					p, err := producer.New(b.Client(t))
					require.NoError(t, err)
					end, ended := make(chan struct{}), make(chan int)
					go func() {
						sent := 0
						for {
							ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
							if _, err := p.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte(fmt.Sprint(sent))}); err == nil {
								sent++
							}
							cancel()
							select {
							case <-end:
								ended <- sent
								return
							case <-time.After(500 * time.Millisecond):
							}
						}
					}()
					time.Sleep(10 * time.Second)
					f(b)
					time.Sleep(40 * time.Second)
					close(end)
					sent := <-ended
					synctest.Sleep(5 * time.Second)
					bodies := got.bodies()
					for i := range sent {
						n := bodies[fmt.Sprint(i)]
						assert.Positive(t, n, "message %d of %d is lost", i, sent)
						assert.False(t, n > 1 && i > sent-20, "message %d of %d: a queue still has two owners", i, sent)
					}
					for _, stop := range stops {
						stop()
					}
					require.Zero(t, b.Lag("G", "T"))
				})
			})
		}
	}
}

// A broker that is restarted in a container has a new address
// (apache/rocketmq-client-go#657).
func TestBrokerReturnsWithNewAddress(t *testing.T) {
	for name, join := range members() {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				const elsewhere = "broker2:10911"
				b.topic("T", 4)
				ln, err := b.net.Listen(elsewhere)
				require.NoError(t, err)
				require.NoError(t, b.srv.Serve(ln))
				network := &faultnet.Link{Over: b.net.Dial, Only: fakeBroker}
				var got received
				stop := join(t, b.client(rocketmq.WithDialer(network.Dial)), got.handler())
				b.put("T", 0, "before")
				time.Sleep(time.Minute)
				network.Cut()
				b.setRoute("T", routeTo(4, "b="+elsewhere))
				b.put("T", 1, "after")
				synctest.Sleep(40 * time.Second)
				require.Equal(t, map[string]int{"before": 1, "after": 1}, got.bodies())
				stop()
			})
		})
	}
}

// A handler fails for half an hour, because its database is down. The ordered consumer
// continues when it is back (alibaba/rocketmq#459).
func TestOrderedHandlerFailsForLong(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 5)
		began := time.Now()
		var got received
		p, err := consumer.NewOrdered(b.client(), "G", earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if time.Since(began) < 30*time.Minute {
				return errNo
			}
			got.add(m)
			return nil
		}))
		require.NoError(t, err)
		c := start(t, p)
		synctest.Sleep(31 * time.Minute)
		require.Equal(t, []string{"0", "1", "2", "3", "4"}, bodiesOf(got.msgs))
		require.NoError(t, c.stop())
		require.EqualValues(t, 5, b.stored("T", 0))
	})
}
