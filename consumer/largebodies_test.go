package consumer_test

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The limit has room for one large body, and for the turns of several workers that expect usual ones.
const (
	largeBodies = 20
	largeBody   = 10 << 20
	largeLimit  = 16 << 20
)

// sendLargeBodies sends each large body after a small one, so that the last body says nothing of the next.
func sendLargeBodies(t *testing.T, b *testbroker.Cluster) {
	p := must(producer.New(b.Client(t), producer.WithCompression(producer.ZSTD), producer.WithMaxBody(largeBody)))
	body := make([]byte, largeBody)
	for range largeBodies {
		must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body[:8<<10]}))
		must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body}))
	}
}

func bodyBytes(msgs []*rocketmq.MessageView) (size int) {
	for _, m := range msgs {
		size += len(m.Body)
	}
	return size
}

func TestLargeBodiesStayWithinTheLimit(t *testing.T) {
	slow.Test(t)
	type hold = func(...*rocketmq.MessageView)
	type opener = func(*rocketmq.Client, func(...consumer.SubscribeOption) consumer.HandlerOption, hold) (consumer.Runner, error)
	type subscribe = func(...consumer.SubscribeOption) consumer.HandlerOption
	for name, open := range map[string]opener{
		"Push": func(cl *rocketmq.Client, sub subscribe, _ hold) (consumer.Runner, error) {
			return consumer.NewPush(cl, "G", earliest, sub())
		},
		"Batch": func(cl *rocketmq.Client, sub subscribe, _ hold) (consumer.Runner, error) {
			return consumer.NewPush(cl, "G", earliest, sub(consumer.Batch(8)))
		},
		"BatchWait": func(cl *rocketmq.Client, sub subscribe, _ hold) (consumer.Runner, error) {
			return consumer.NewPush(cl, "G", earliest, sub(consumer.Batch(8), consumer.BatchWait(time.Second)))
		},
		"Ordered": func(cl *rocketmq.Client, sub subscribe, _ hold) (consumer.Runner, error) {
			return consumer.NewOrdered(cl, "G", earliest, sub())
		},
		"ByKeyFunc": func(cl *rocketmq.Client, sub subscribe, hold hold) (consumer.Runner, error) {
			return consumer.NewOrdered(cl, "G", earliest, sub(consumer.ByKeyFunc(func(m *rocketmq.MessageView) string {
				hold(m)
				return m.ID
			})))
		},
		"Pop": func(cl *rocketmq.Client, sub subscribe, _ hold) (consumer.Runner, error) {
			return consumer.NewPop(cl, "G", earliest, sub())
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 5, func(t *testing.T, b *testbroker.Cluster) {
				sendLargeBodies(t, b)
				var mu sync.Mutex
				held, most := 0, 0
				add := func(size int) {
					mu.Lock()
					defer mu.Unlock()
					held += size
					most = max(most, held)
				}
				hold := func(msgs ...*rocketmq.MessageView) {
					add(bodyBytes(msgs))
					time.Sleep(100 * time.Millisecond)
					add(-bodyBytes(msgs))
				}
				handled := make(chan struct{}, 2*largeBodies)
				handler := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
					hold(msgs...)
					for _, m := range msgs {
						assert.Equal(t, 1, m.Attempt)
						handled <- struct{}{}
					}
					return nil
				})
				b.Run(t, must(open(b.Client(t, rocketmq.WithCacheLimit(largeLimit)), func(opts ...consumer.SubscribeOption) consumer.HandlerOption {
					return consumer.Subscribe("T", selector.All(), handler, opts...)
				}, hold)))
				time.Sleep(time.Minute)
				require.Len(t, handled, 2*largeBodies)
				mu.Lock()
				defer mu.Unlock()
				require.LessOrEqual(t, most, largeLimit)
			})
		})
	}
}

func TestCallsReturnLargeBodiesWithinTheLimit(t *testing.T) {
	slow.Test(t)
	type next = func() []*rocketmq.MessageView
	for name, open := range map[string]func(*testing.T, *rocketmq.Client) next{
		"LitePull": func(t *testing.T, cl *rocketmq.Client) next {
			l := newLite(t, cl, earliest, fromT)
			return func() []*rocketmq.MessageView { return must(l.Poll(within(t, time.Second))) }
		},
		"Pull": func(t *testing.T, cl *rocketmq.Client) next {
			p, r := must(consumer.NewPull(cl, "G")), consumer.Request{Queue: rocketmq.Queue{Topic: "T", Broker: "broker-a"}, Max: 32}
			return func() []*rocketmq.MessageView {
				page := must(p.Pull(t.Context(), r))
				r.Offset = page.Next
				return page.Messages
			}
		},
		"Simple": func(t *testing.T, cl *rocketmq.Client) next {
			s := must(consumer.NewSimple(cl, "G", earliest, fromT))
			return func() (msgs []*rocketmq.MessageView) {
				for _, m := range must(s.Receive(within(t, time.Second), 32, 10*time.Second)) {
					time.Sleep(2 * time.Second) // All together take longer than they are invisible.
					require.NoError(t, m.Ack(t.Context()))
					msgs = append(msgs, m.MessageView)
				}
				return msgs
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendLargeBodies(t, b)
				next := open(t, b.Client(t, rocketmq.WithCacheLimit(largeLimit)))
				for offset := int64(0); offset < 2*largeBodies; {
					msgs := next()
					require.LessOrEqual(t, bodyBytes(msgs), largeLimit)
					for _, m := range msgs {
						require.Equal(t, offset, m.Offset)
						require.Equal(t, 1, m.Attempt)
						offset++
					}
				}
			})
		})
	}
}

func TestSimpleGivesBackLargeBodiesThatItHasNotReturned(t *testing.T) {
	slow.Test(t)
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendLargeBodies(t, b)
		first := must(consumer.NewSimple(b.Client(t, rocketmq.WithCacheLimit(largeLimit)), "G", earliest, fromT))
		got := must(first.Receive(t.Context(), 32, time.Hour))
		n, body := len(got), weak.Make(&got[0].Body[0])
		//revive:disable-next-line:call-to-gc the test is about what can be collected
		runtime.GC()
		require.Nil(t, body.Value(), "the messages that wait keep no earlier body")
		require.NoError(t, first.Close(t.Context()))
		second := must(consumer.NewSimple(b.Client(t, rocketmq.WithCacheLimit(largeLimit)), "G", earliest, fromT))
		for n < 2*largeBodies {
			n += len(must(second.Receive(within(t, time.Minute), 32, time.Hour)))
		}
	})
}
