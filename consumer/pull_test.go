package consumer_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Java sends the same with postSubscriptionWhenPull.
func TestPullRequestEqualsJava(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.setOffset(0, 5)
		for i := range 6 {
			b.put("T", 0, fmt.Sprint(i))
		}
		var got received
		c := start(t, newPush(t, b.client(), consumer.Subscribe("T", selector.Tags("none"), got.handler())))
		synctest.Wait()
		version := b.beats[0].Consumers[0].Subscriptions[0].Version
		want := wire.PullRequest{
			Group: []byte("G"), Topic: []byte("T"), Offset: 5, MaxMsgs: 32, CommitOffset: 5,
			SysFlag: wire.PullSuspend | wire.PullCommitOffset | wire.PullSubscription, SuspendMillis: 15000, SubVersion: version,
		}
		require.Equal(t, want, b.pulls[0])
		require.NoError(t, c.stop())
	})
}

// Apache's brokers could store such an offset after the consumer's last commit.
func TestPullDoesNotRepeatAnOffsetThatIsAboutToMove(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.setOffset(0, 1)
		for i := range 3 {
			b.put("T", 0, fmt.Sprint(i))
		}
		gate := make(chan struct{})
		c := start(t, newPush(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error { <-gate; return nil })))
		synctest.Wait()
		pulls := slices.Clone(b.pulls)
		close(gate)
		synctest.Wait()
		require.NoError(t, c.stop())
		require.Len(t, pulls, 2)
		require.EqualValues(t, 3, pulls[1].Offset)
		require.Zero(t, pulls[1].SysFlag&wire.PullCommitOffset)
		require.EqualValues(t, 3, b.stored("T", 0))
	})
}

func TestCacheLimitStopsPulling(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 500 {
			b.put("T", 0, fmt.Sprint(i))
		}
		gate := make(chan struct{})
		var n atomic.Int32
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(context.Context, *rocketmq.MessageView) error {
				<-gate
				n.Add(1)
				return nil
			}, consumer.CacheMessages(100), consumer.CacheBytes(1<<20))))
		synctest.Wait()
		h := c.Health().Queues[0]
		require.Equal(t, 128, h.Cached, "four pulls of 32 messages; the last one exceeds the limit")
		require.Equal(t, consumer.StateCacheFull, h.State)
		require.EqualValues(t, 500, h.Lag)
		require.Equal(t, 20, h.InFlight)
		before := time.Now()
		close(gate)
		synctest.Wait()
		require.EqualValues(t, 500, n.Load())
		require.Zero(t, time.Since(before), "pulling resumes at once")
		require.NoError(t, c.stop())
		require.EqualValues(t, 500, b.stored("T", 0))
	})
}

func TestCacheLimitInBytes(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for range 100 {
			b.put("T", 0, string(make([]byte, 1000)))
		}
		gate := make(chan struct{})
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(context.Context, *rocketmq.MessageView) error {
				<-gate
				return nil
			}, consumer.CacheMessages(1000), consumer.CacheBytes(40_000))))
		synctest.Wait()
		require.Equal(t, 64, c.Health().Queues[0].Cached)
		close(gate)
		synctest.Wait()
		require.NoError(t, c.stop())
		require.EqualValues(t, 100, b.stored("T", 0))
	})
}

// A slow handler holds the offset. Other messages are handled, but not beyond the span
// of 2000.
func TestSpan(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 5000 {
			b.put("T", 0, fmt.Sprint(i))
		}
		gate := make(chan struct{})
		var n atomic.Int32
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset == 3 {
					<-gate
				}
				n.Add(1)
				return nil
			})))
		synctest.Wait()
		h := c.Health().Queues[0]
		require.EqualValues(t, 3, h.Committed)
		require.Equal(t, 1, h.Cached)
		require.InDelta(t, 2016, n.Load(), 32)
		close(gate)
		synctest.Wait()
		require.EqualValues(t, 5000, n.Load())
		require.NoError(t, c.stop())
		require.EqualValues(t, 5000, b.stored("T", 0))
	})
}

func TestPullErrorsBackOff(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var at []time.Duration
		began := time.Now()
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			at = append(at, time.Since(began).Round(time.Second/10))
			if len(at) > 5 {
				return false
			}
			r.Reply(wire.RespSystemError, "out of order", nil, nil)
			return true
		})
		var got received
		c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		synctest.Sleep(4 * time.Second)
		h := c.Health().Queues[0]
		require.Equal(t, consumer.StateBackingOff, h.State)
		var be *rocketmq.BrokerError
		require.ErrorAs(t, h.LastError, &be)
		require.Equal(t, "out of order", be.Remark)
		synctest.Sleep(15 * time.Second)
		s := time.Second
		require.Equal(t, []time.Duration{0, 1 * s, 3 * s, 7 * s, 12 * s, 17 * s}, at)
		b.put("T", 0, "m")
		synctest.Wait()
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.Health().Queues[0].LastError)
		require.NoError(t, c.stop())
	})
}

func TestUnknownSubscriptionCausesHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var refused atomic.Bool
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			if refused.Swap(true) {
				return false
			}
			b.mu.Lock()
			b.beats = nil
			b.mu.Unlock()
			r.Reply(wire.RespSubscriptionNotExist, "", nil, nil)
			return true
		})
		var got received
		c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		synctest.Wait()
		require.NotEmpty(t, b.beats)
		b.put("T", 0, "m")
		synctest.Sleep(time.Second)
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.stop())
	})
}

// The messages at the group's offset have expired. Consumption continues at the offset
// that the broker returns.
func TestOffsetTooSmallIsCorrected(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topics["T"].min[0] = 50
		b.setOffset(0, 7)
		b.put("T", 0, "m")
		var got received
		c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		synctest.Wait()
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.stop())
		require.EqualValues(t, 51, b.stored("T", 0))
	})
}

// An operator resets the offset at the broker while messages are cached, and the next
// pull returns code 21. The cached messages are dropped, and running handlers no longer
// count.
func TestOffsetResetDropsCache(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 64 {
			b.put("T", 0, fmt.Sprint(i))
		}
		gate := make(chan struct{})
		var reset atomic.Bool
		answer := make(chan remoting.Replier, 1)
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			var h wire.PullRequest
			_ = h.DecodeExt(r.Frame())
			if h.Offset != 32 || reset.Swap(true) {
				return false
			}
			answer <- r.Replier()
			return true
		})
		var late, revoked atomic.Int32
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				if m.Offset >= 60 {
					late.Add(1)
					return nil
				}
				select {
				case <-gate:
				case <-ctx.Done():
					revoked.Add(1)
				}
				return context.Cause(ctx)
			})))
		synctest.Wait() // twenty handlers are running
		(<-answer).Reply(wire.RespPullOffsetMoved, "OFFSET_RESET", &wire.PullResponse{NextOffset: 60, MaxOffset: 64}, nil)
		synctest.Wait()
		require.EqualValues(t, 4, late.Load())
		require.EqualValues(t, 20, revoked.Load())
		require.EqualValues(t, 64, c.Health().Queues[0].Committed)
		require.NoError(t, c.stop())
		require.EqualValues(t, 64, b.stored("T", 0))
		require.Empty(t, b.sendBacks)
	})
}

func TestBrokerThatDoesNotHoldPulls(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var n atomic.Int32
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			n.Add(1)
			r.Reply(wire.RespPullNotFound, "", &wire.PullResponse{}, nil)
			return true
		})
		c := start(t, newPush(t, b.client(), subscribeT(ignore)))
		synctest.Sleep(10 * time.Second)
		require.Less(t, n.Load(), int32(20))
		require.NoError(t, c.stop())
	})
}

// If the broker filters all messages out, the offset still advances.
func TestFilteredQueueHasNoLag(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 40 {
			b.put("T", 0, fmt.Sprint(i))
		}
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			var h wire.PullRequest
			_ = h.DecodeExt(r.Frame())
			if h.Offset == 40 {
				return false
			}
			r.Reply(wire.RespPullRetryImmediately, "", &wire.PullResponse{NextOffset: h.Offset + 10, MaxOffset: 40}, nil)
			return true
		})
		c := start(t, newPush(t, b.client(), earliest, consumer.Subscribe("T", selector.Tags("a"), consumer.Each(ignore))))
		synctest.Sleep(6 * time.Second)
		require.EqualValues(t, 40, b.stored("T", 0))
		require.NoError(t, c.stop())
	})
}

// The connection breaks during a long poll and while messages arrive. Pulling resumes,
// and no message is lost.
func TestConnectionLoss(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		for round := range 5 {
			for i := range 100 {
				b.put("T", i%2, fmt.Sprint(round, i))
			}
			b.mu.Lock()
			for conn := range b.members {
				go conn.Close(nil)
			}
			b.polls = nil
			b.mu.Unlock()
			time.Sleep(15 * time.Second)
		}
		synctest.Wait()
		require.Len(t, got.bodies(), 500)
		require.NoError(t, c.stop())
		require.EqualValues(t, 250, b.stored("T", 0))
	})
}

// A pull that is not answered within 30 s is repeated.
func TestPullTimesOut(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var dropped atomic.Int32
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			if dropped.Add(1) > 1 {
				return false
			}
			r.Drop()
			return true
		})
		b.put("T", 0, "m")
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Sleep(29 * time.Second)
		require.Empty(t, got.bodies())
		synctest.Sleep(5 * time.Second)
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.stop())
	})
}

func TestHandlerTimeoutEndsTheContext(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		began := time.Now()
		var took time.Duration
		c := start(t, newPush(t, b.client(), earliest, consumer.WithHandlerTimeout(3*time.Second),
			subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
				<-ctx.Done()
				took = time.Since(began)
				return context.Cause(ctx)
			})))
		synctest.Sleep(4 * time.Second)
		require.Equal(t, 3*time.Second, took)
		require.Len(t, b.sendBacks, 1, "a timeout is a failure")
		require.NoError(t, c.stop())
	})
}

func TestCompressedBodies(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var z bytes.Buffer
		w := zlib.NewWriter(&z)
		_, err := w.Write([]byte("the content"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		flag := func(f int32) putOption { return func(r *wire.Record) { r.SysFlag |= f } }
		b.put("T", 0, z.String(), flag(wire.SysCompressed|wire.SysCompressionZLIB))
		b.put("T", 0, "not zlib", flag(wire.SysCompressed))
		b.put("T", 0, "plain")
		var got received
		logs := &logRecords{}
		c := start(t, newPush(t, b.client(logs.option()), earliest, subscribeT(got.handle)))
		synctest.Wait()
		require.Equal(t, map[string]int{"the content": 1, "plain": 1}, got.bodies())
		require.Len(t, b.sends, 1, "an unreadable message is not lost")
		require.Equal(t, "not zlib", b.sends[0].body)
		require.Contains(t, b.sends[0].props.Text(wire.PropDeadLetterReason), "cannot be read")
		require.Equal(t, 1, logs.with("message"))
		require.NoError(t, c.stop())
	})
}

// A pull returns damaged bytes. Readable messages are handled, and the rest is pulled
// again.
func TestDamagedPullResponse(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		var damaged atomic.Int32
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			if damaged.Add(1) > 2 {
				return false
			}
			var h wire.PullRequest
			_ = h.DecodeExt(r.Frame())
			b.mu.Lock()
			code, res, body := b.lookLocked(wire.MessageQueue{Topic: "T", Broker: "b"}, h.Offset)
			b.mu.Unlock()
			if damaged.Load() == 1 {
				body = body[:len(body)/2+7] // within the sixth message
			} else {
				body = body[10:] // not the beginning of a message
			}
			r.Reply(code, "", res, body)
			return true
		})
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Wait()
		require.Len(t, got.bodies(), 5)
		synctest.Sleep(10 * time.Second)
		for i := range 10 {
			require.Equal(t, 1, got.bodies()[fmt.Sprint(i)], "message %d of %v", i, got.bodies())
		}
		require.NoError(t, c.stop())
		require.EqualValues(t, 10, b.stored("T", 0))
	})
}

// Pulling slows down after a response without required fields, and after one with a
// lower offset.
func TestInvalidPullResponses(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		var n atomic.Int32
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			switch n.Add(1) {
			case 1:
				r.Reply(wire.RespSuccess, "", nil, nil)
			case 2:
				r.Reply(wire.RespSuccess, "", &wire.PullResponse{}, nil)
			case 3:
				r.Reply(wire.RespPullOffsetMoved, "", &wire.PullResponse{}, nil)
			default:
				return false
			}
			return true
		})
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Sleep(8 * time.Second)
		require.EqualValues(t, 5, n.Load())
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.stop())
	})
}

// While a broker is down, pulls and send-backs wait.
func TestBrokerIsDown(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var down atomic.Bool
		cl := b.client(rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			if down.Load() && addr == fakeBroker {
				return nil, errors.New("no route to host")
			}
			return b.net.Dial(ctx, network, addr)
		}))
		gate := make(chan struct{})
		var calls atomic.Int32
		c := start(t, newPush(t, cl, earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if calls.Add(1) == 1 {
				<-gate
				return errors.New("no")
			}
			return nil
		})))
		b.put("T", 0, "m")
		synctest.Wait()
		down.Store(true)
		b.mu.Lock()
		b.polls = nil
		b.mu.Unlock()
		b.member().Close(nil)
		close(gate) // the handler fails while the broker is down
		synctest.Sleep(20 * time.Second)
		require.EqualValues(t, 2, calls.Load(), "the consumer retried it after 5 s")
		require.Equal(t, 0, c.Health().Queues[0].Cached)
		require.Error(t, c.Health().Queues[0].LastError)
		down.Store(false)
		b.put("T", 0, "n")
		synctest.Sleep(20 * time.Second)
		require.EqualValues(t, 3, calls.Load())
		require.NoError(t, c.stop())
		require.EqualValues(t, 2, b.stored("T", 0))
	})
}

// The broker suggests its replica, and later itself again. Pulls from a replica do not
// commit offsets.
func TestPullFromTheSuggestedReplica(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		const slave = "10.0.0.9:10912" // the address of the broker has a name, so its port is 0 below
		ln, err := b.net.Listen(slave)
		require.NoError(t, err)
		require.NoError(t, b.srv.Serve(ln))
		b.topic("T", 1)
		b.setRoute("T", routeTo(1, "b="+fakeBroker+","+slave))
		type asked struct {
			port    uint16
			offset  int64
			commits bool
		}
		var mu sync.Mutex
		var pulls []asked
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			var h wire.PullRequest
			_ = h.DecodeExt(r.Frame())
			if h.MaxMsgs == 1 { // for a mark
				return false
			}
			mu.Lock()
			defer mu.Unlock()
			pulls = append(pulls, asked{r.Conn().LocalAddr().Port(), h.Offset, h.SysFlag&wire.PullCommitOffset != 0})
			if h.Offset >= 30 {
				return false
			}
			res := &wire.PullResponse{NextOffset: h.Offset + 10, MaxOffset: 30}
			if h.Offset < 20 {
				res.SuggestBrokerID = 1
			}
			r.Reply(wire.RespPullRetryImmediately, "", res, nil)
			return true
		})
		for range 30 {
			b.put("T", 0, "x", withProps("TAGS", "other"))
		}
		c := start(t, newPush(t, b.client(), earliest, consumer.Subscribe("T", selector.Tags("a"), consumer.Each(ignore))))
		synctest.Wait()
		mu.Lock()
		require.Equal(t, []asked{{0, 0, false}, {10912, 10, false}, {10912, 20, false}, {0, 30, true}}, pulls)
		mu.Unlock()
		require.NoError(t, c.stop())
	})
}

// A broker that is shutting down says so, and the pull is repeated over a new
// connection.
func TestGoAwayIsRetried(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var said atomic.Bool
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			if said.Swap(true) {
				return false
			}
			r.Reply(wire.RespGoAway, "", nil, nil)
			return true
		})
		b.put("T", 0, "m")
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Wait()
		require.Len(t, got.bodies(), 1)
		require.NoError(t, c.stop())
	})
}

func TestNoNameServerAtStart(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		cl := b.client(rocketmq.WithDialer(func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("refused") }))
		p := newPush(t, cl, subscribeT(ignore))
		err := p.Run(context.Background())
		require.ErrorIs(t, err, rocketmq.ErrNameServer)
		require.NotErrorIs(t, err, rocketmq.ErrTopicNotFound)
	})
}
