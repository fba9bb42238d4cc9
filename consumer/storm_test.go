package consumer_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker, or a proxy in front of it, closes the connection at each request of some
// kind. Every reconnect changes the group, which causes more requests. The consumer
// must not do that in a tight loop, neither at the start nor later: nothing is asked more often
// than once a second.
func TestNoRequestStorm(t *testing.T) {
	slow.Test(t)
	for name, code := range map[string]int32{
		"member list": wire.ReqGetConsumerListByGroup, "query offset": wire.ReqQueryConsumerOffset, "commit": wire.ReqUpdateConsumerOffset,
		"lock": wire.ReqLockBatchMQ, "pull": wire.ReqPullMessage,
	} {
		for kind, newConsumer := range map[string]constructor{"push": parallelConsumer, "ordered": orderedConsumer} {
			for _, begun := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/begun=%t", name, kind, begun), func(t *testing.T) {
					bubble(t, func(t *testing.T, b *fake) {
						b.topic("T", 4)
						cut := func() {
							b.on(code, func(r *remoting.Request) bool {
								r.Conn().Close(errors.New("cut"))
								r.Drop()
								return true
							})
						}
						if !begun {
							cut()
						}
						c := launch(t, newConsumer(t, b.client(), subscribeT(ignore)))
						synctest.Wait()
						cut()
						b.notify("G")
						b.put("T", 0, "one")
						b.mu.Lock()
						clear(b.served)
						b.mu.Unlock()
						time.Sleep(10 * time.Minute)
						b.mu.Lock()
						for code, n := range b.served {
							assert.LessOrEqual(t, n, 600*subjects(code), "request %d", code) // require would leave the lock held
						}
						b.mu.Unlock()
						b.on(code, nil)
						synctest.Sleep(10 * time.Second)
						require.Equal(t, 4, assigned(c))
						require.NoError(t, c.stop())
					})
				})
			}
		}
	}
}

// subjects returns how many things a consumer of a topic with four queues, and of its retry
// topic, asks for in requests of a code.
func subjects(code int32) int {
	switch code {
	case wire.ReqPullMessage, wire.ReqQueryConsumerOffset, wire.ReqUpdateConsumerOffset, wire.ReqGetMaxOffset:
		return 5 // queues
	case wire.ReqGetRouteInfoByTopic, wire.ReqLockBatchMQ, wire.ReqUnlockBatchMQ:
		return 2 // topics
	}
	return 1
}

// The connection stays open here, so the pauses between dials do not slow the consumer down.
func TestNotificationsDoNotEndThePauseOfRebalances(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		start(t, newPush(t, b.client(), subscribeT(ignore)))
		synctest.Wait()
		var asked atomic.Int32
		b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
			asked.Add(1)
			return reject(r)
		})
		for range 200 {
			b.notify("G")
			synctest.Wait()
		}
		require.Positive(t, asked.Load())
		require.Less(t, asked.Load(), int32(50))
	})
}
