package consumer_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// All messages that the group has not consumed have expired. The consumer commits the
// next valid offset without waiting for a message. Brokers report it in several ways.
func TestCleanedUpQueue(t *testing.T) {
	for name, code := range map[string]int32{
		"offset moved": wire.RespPullOffsetMoved, "no new message": wire.RespPullNotFound, "retry at once": wire.RespPullRetryImmediately,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topics["T"].min[0] = 2020
				b.setOffset(0, 0)
				var pulls, corrections atomic.Int32
				b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
					pulls.Add(1)
					var h wire.PullRequest
					_ = h.DecodeExt(r.Frame())
					if h.Offset >= 2020 {
						return false
					}
					corrections.Add(1)
					r.Reply(code, "", &wire.PullResponse{NextOffset: 2020, MinOffset: 2020, MaxOffset: 2020}, nil)
					return true
				})
				var got received
				c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
				synctest.Sleep(6 * time.Second)
				require.EqualValues(t, 2020, b.stored("T", 0))
				require.EqualValues(t, 1, corrections.Load(), "the consumer corrects the offset after one response")
				require.LessOrEqual(t, pulls.Load(), int32(2), "then the pull waits for messages")
				require.Empty(t, got.bodies())
				h := c.Health().Queues[0]
				require.NoError(t, h.LastError)
				require.Zero(t, h.Lag)
				b.put("T", 0, "first")
				synctest.Wait()
				require.Equal(t, map[string]int{"first": 1}, got.bodies())
				require.NoError(t, c.stop())
				require.EqualValues(t, 2021, b.stored("T", 0))
			})
		})
	}
}

// The topic was deleted and created again, so the group's offset is beyond the end. Nothing
// tells which of the messages are new, so all are read.
func TestOffsetBeyondTheMaximum(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.setOffset(0, 5000)
		for range 3 {
			b.put("T", 0, "old")
		}
		var got received
		var logs logRecords
		c := start(t, newPush(t, b.client(logs.option()), subscribeT(got.handle)))
		synctest.Sleep(6 * time.Second)
		require.Equal(t, 1, logs.with("end"), "a warning")
		require.EqualValues(t, 3, b.stored("T", 0))
		b.put("T", 0, "new")
		synctest.Wait()
		require.Equal(t, map[string]int{"old": 3, "new": 1}, got.bodies())
		require.NoError(t, c.stop())
		require.EqualValues(t, 4, b.stored("T", 0))
	})
}
