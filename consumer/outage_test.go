package consumer_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// members returns functions that start a consumer of each kind for topic T, as a member
// of group G. They return a function that stops it.
func members(opts ...consumer.RebalanceOption) map[string]func(t *testing.T, cl *rocketmq.Client, h consumer.Handler) (stop func()) {
	run := func(t *testing.T, p handlerConsumer, err error) func() {
		require.NoError(t, err)
		c := start(t, p)
		return func() { require.NoError(t, c.stop()) }
	}
	return map[string]func(t *testing.T, cl *rocketmq.Client, h consumer.Handler) func(){
		"push": func(t *testing.T, cl *rocketmq.Client, h consumer.Handler) func() {
			p, err := consumer.NewPush(cl, "G", append(convert[consumer.PushOption](opts), consumer.Subscribe("T", selector.All(), h))...)
			return run(t, p, err)
		},
		"ordered": func(t *testing.T, cl *rocketmq.Client, h consumer.Handler) func() {
			p, err := consumer.NewOrdered(cl, "G", append(convert[consumer.OrderedOption](opts), consumer.Subscribe("T", selector.All(), h))...)
			return run(t, p, err)
		},
		"lite pull": func(t *testing.T, cl *rocketmq.Client, h consumer.Handler) func() {
			l := newLite(t, cl, append(convert[consumer.LitePullOption](opts), fromT)...)
			require.NoError(t, l.Ready(context.Background()))
			done := make(chan struct{})
			go func() {
				defer close(done)
				for m, err := range l.Messages(context.Background()) {
					if err == nil {
						_ = h.Handle(context.Background(), []*rocketmq.MessageView{m})
					}
				}
			}()
			return func() {
				require.NoError(t, l.Close(context.Background()))
				<-done
			}
		},
	}
}

// A broker that is down for ten minutes causes a few log lines, and one when it is
// back.
func TestOutageLogsFewLines(t *testing.T) {
	slow.Test(t)
	for name, join := range members() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
				logs := &logRecords{}
				stop := join(t, b.Client(t, logs.option()), consumer.Each(ignore))
				time.Sleep(time.Minute)
				require.Empty(t, logs.find("broker answers again"))
				b.Kill(b.Brokers()[0])
				time.Sleep(10 * time.Minute)
				b.Restart(b.Brokers()[0])
				synctest.Sleep(time.Minute)
				require.Len(t, logs.find("broker does not answer"), 1)
				require.Len(t, logs.find("broker still does not answer"), 1)
				require.Empty(t, logs.find("rebalance incomplete, trying again"))
				over := logs.find("broker answers again")
				require.Len(t, over, 1)
				over[0].Attrs(func(a slog.Attr) bool {
					if a.Key == "after" {
						require.InDelta(t, 10, a.Value.Duration().Minutes(), 0.5)
					}
					return true
				})
				stop()
			})
		})
	}
}

// moveCount counts the queues that are gained and lost.
type moveCount struct{ atomic.Int32 }

func (m *moveCount) OnRebalance(r rocketmq.RebalanceInfo) { m.Add(int32(len(r.Gained) + len(r.Lost))) }

// After a restart, a broker lists members as they reconnect. Members do not take the
// queues of those that reconnect a moment later, so no message is handled twice.
func TestBrokerRestartKeepsAssignment(t *testing.T) {
	slow.Test(t)
	for name, join := range members() {
		for _, outage := range []time.Duration{0, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", outage), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 8))
					moves := &moveCount{}
					var stops []func()
					for range 4 {
						stops = append(stops, join(t, b.Client(t, rocketmq.WithHooks(moves)), consumer.Each(ignore)))
					}
					time.Sleep(10 * time.Second)
					settled := moves.Load()
					broker := b.Brokers()[0]
					b.Kill(broker)
					time.Sleep(outage)
					b.Restart(broker)
					time.Sleep(time.Minute)
					require.Equal(t, settled, moves.Load())
					for _, stop := range stops {
						stop()
					}
				})
			})
		}
	}
}
