package producer_test

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// exitingHook ends its goroutine, as t.Fatal does.
type exitingHook struct{}

func (exitingHook) OnSend(context.Context, rocketmq.SendInfo) { runtime.Goexit() }
func (exitingHook) OnConnect(rocketmq.ConnectInfo)            { runtime.Goexit() }
func (exitingHook) OnRoute(rocketmq.RouteInfo)                { runtime.Goexit() }

func TestGoexitInACallbackOrHookAffectsNoOtherSend(t *testing.T) {
	for name, hooks := range map[string][]rocketmq.Hook{"callback": nil, "hook and callback": {exitingHook{}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
				p, err := producer.New(cluster.Client(t, rocketmq.WithHooks(hooks...)))
				require.NoError(t, err)
				var succeeded atomic.Int32
				for range 5 {
					p.SendAsync(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, func(_ rocketmq.SendResult, err error) {
						if err == nil {
							succeeded.Add(1)
						}
						runtime.Goexit()
					})
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.NoError(t, p.Flush(ctx))
				require.EqualValues(t, 5, succeeded.Load())
				require.NoError(t, p.Close(ctx))
			})
		})
	}
}
