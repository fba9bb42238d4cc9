package consumer_test

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker closes the connection at some request. The consumer must pause between
// connections, or it would use a whole core and flood the log.
func TestReconnectsAreLimited(t *testing.T) {
	t.Parallel()
	for name, code := range map[string]int32{
		"heartbeat":   wire.ReqHeartBeat,
		"member list": wire.ReqGetConsumerListByGroup,
		"offset":      wire.ReqQueryConsumerOffset,
		"lock":        wire.ReqLockBatchMQ,
		"pull":        wire.ReqPullMessage,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 4)
				var dials, requests atomic.Int32
				b.on(wire.ReqGetConsumerListByGroup, func(*remoting.Request) bool { requests.Add(1); return false })
				b.on(code, func(r *remoting.Request) bool {
					requests.Add(1)
					r.Conn().Close(nil)
					return true
				})
				logs := &logRecords{}
				cl := b.client(logs.option(), rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
					if addr == fakeBroker {
						dials.Add(1)
						time.Sleep(time.Millisecond) // otherwise a loop without a wait would never end here
					}
					return b.net.Dial(ctx, network, addr)
				}))
				c, err := consumer.NewOrdered(cl, "G", subscribeT(ignore))
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				_ = c.Run(ctx)
				assert.Less(t, dials.Load(), int32(90), "at most one every 2 s")
				assert.Greater(t, dials.Load(), int32(10))
				assert.Less(t, requests.Load(), int32(500))
				assert.Less(t, logs.count(slog.LevelWarn), 50)
			})
		})
	}
}

// After an outage, Close commits. It must wait for the connection, or finished messages
// would be handled again.
func TestCloseCommitsAfterOutage(t *testing.T) {
	for outage := time.Second; outage < 6*time.Second; outage += 500 * time.Millisecond {
		t.Run(outage.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 4)
				const n = 100
				for i := range n {
					b.put("T", i%4, "m")
				}
				network := &faultnet.Link{Over: b.net.Dial, Only: fakeBroker}
				var handled atomic.Int32
				c := start(t, newPush(t, b.client(rocketmq.WithDialer(network.Dial)), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error {
					if handled.Add(1) == n {
						network.Cut()
					}
					return nil
				})))
				time.Sleep(outage)
				require.EqualValues(t, n, handled.Load())
				require.Less(t, b.stored("T", 0)+b.stored("T", 1)+b.stored("T", 2)+b.stored("T", 3), int64(n))
				network.Restore()
				began := time.Now()
				require.NoError(t, c.Close(t.Context()))
				require.Less(t, time.Since(began), time.Second)
				for q := range 4 {
					require.EqualValues(t, n/4, b.stored("T", q))
				}
			})
		})
	}
}
