package consumer_test

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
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

// Consumers that come, share their queues, and go are no reason for a warning.
func TestNormalLifeIsNotLogged(t *testing.T) {
	var log logRecords
	b := testbroker.New(t, testbroker.Topic("T", 4))
	handled := make(chan struct{}, 10_000)
	subscribe := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		handled <- struct{}{}
		return nil
	}))
	type role interface {
		Run(ctx context.Context) error
		Ready(ctx context.Context) error
		Close(ctx context.Context) error
	}
	for name, join := range map[string]func(cl *rocketmq.Client) (role, error){
		"push": func(cl *rocketmq.Client) (role, error) {
			return consumer.NewPush(cl, "push", subscribe, earliest)
		},
		"ordered": func(cl *rocketmq.Client) (role, error) {
			return consumer.NewOrdered(cl, "ordered", subscribe, earliest)
		},
		"broadcast": func(cl *rocketmq.Client) (role, error) {
			return consumer.NewPush(cl, "broadcast", subscribe, earliest, consumer.Broadcast(consumer.FileOffsets(t.TempDir())))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var members []role
			ended := make(chan error, 3)
			for range 3 {
				p := newProducer(t, b.Client(t, log.option()))
				for range 10 {
					sendOne(t, p, []byte("m"))
				}
				require.NoError(t, p.Close(t.Context()))
				c, err := join(b.Client(t, log.option()))
				require.NoError(t, err)
				members = append(members, c)
				go func() { ended <- c.Run(t.Context()) }()
				require.NoError(t, c.Ready(t.Context()))
				<-handled
			}
			for _, c := range members {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				require.NoError(t, c.Close(ctx))
				require.NoError(t, <-ended)
			}
			require.Zero(t, log.count(slog.LevelWarn))
			require.Zero(t, log.count(slog.LevelError))
		})
	}
}
