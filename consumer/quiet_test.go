package consumer_test

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What every change of the master causes is worth a warning only if it lasts.
func TestWarnsOnlyOfLastingFailures(t *testing.T) {
	for name, test := range map[string]struct {
		request, code int32
		body, line    string
	}{
		"locks":    {wire.ReqLockBatchMQ, wire.RespServiceNotAvailable, "", "queue locks not renewed, trying again"},
		"unlisted": {wire.ReqGetConsumerListByGroup, wire.RespSuccess, `{"consumerIdList":["other"]}`, "rebalance incomplete, trying again"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				var failures atomic.Int32
				b.on(test.request, func(r *remoting.Request) bool {
					if failures.Add(-1) < 0 {
						return false
					}
					r.Reply(test.code, "", nil, []byte(test.body))
					return true
				})
				logs := &logRecords{}
				warned := func() bool {
					return slices.ContainsFunc(logs.find(test.line), func(r slog.Record) bool { return r.Level == slog.LevelWarn })
				}
				c := start(t, newOrdered(t, b.client(logs.option()), subscribeT(ignore)))
				time.Sleep(time.Second)
				for range 2 {
					failures.Store(1)
					time.Sleep(time.Minute)
					require.Negative(t, failures.Load())
					require.False(t, warned())
				}
				failures.Store(1000)
				time.Sleep(30 * time.Second)
				require.True(t, warned())
				failures.Store(0)
				require.NoError(t, c.stop())
			})
		})
	}
}
