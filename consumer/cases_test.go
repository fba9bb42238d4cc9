package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// One failing message, and a thousand. They are sent back to the broker, so the
// offset advances.
func TestPanickingHandlerSentBack(t *testing.T) {
	for _, poison := range []int{1, 1000} {
		t.Run(fmt.Sprint(poison), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 4)
				const n = 4000
				for i := range n {
					body := "good"
					if i%(n/poison) == 0 {
						body = "poison"
					}
					b.put("T", i%4, body)
				}
				var good atomic.Int32
				logs := &logRecords{}
				c := start(t, newPush(t, b.client(logs.option()), earliest,
					subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
						if string(m.Body) == "poison" {
							panic("poison")
						}
						good.Add(1)
						return nil
					})))
				synctest.Wait()
				require.EqualValues(t, n-poison, good.Load(), "all others are handled")
				require.Len(t, b.sendBacks, poison)
				synctest.Sleep(2 * time.Second) // suppressed log lines are counted after a second
				require.Equal(t, poison, logs.times("handler panicked"))
				require.NotZero(t, logs.with("stack"))
				require.NoError(t, c.stop())
				for q := range 4 {
					require.EqualValues(t, n/4, b.stored("T", q))
				}
			})
		})
	}
}

// A failing message with a broker that accepts neither send-backs nor new messages. The consumer
// keeps the failed message and retries it after the usual pauses with increasing Attempt. The offset
// does not pass it. All 20 workers remain usable.
func TestPanickingHandlerKeepsMessage(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for _, code := range []int32{wire.ReqConsumerSendMsgBack, wire.ReqSendMessageV2} {
			b.on(code, func(r *remoting.Request) bool {
				r.Reply(wire.RespRequestCodeNotSupported, "", nil, nil)
				return true
			})
		}
		for i := range 100 {
			b.put("T", 0, fmt.Sprint(i))
		}
		var mu sync.Mutex
		var attempts []int
		var views []*rocketmq.MessageView
		cured := false
		done := map[string]bool{}
		var busy, most atomic.Int32
		logs := &logRecords{}
		c := start(t, newPush(t, b.client(logs.option()), earliest,
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if n := busy.Add(1); n > most.Load() {
					most.Store(n)
				}
				defer busy.Add(-1)
				time.Sleep(time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				if m.Offset == 7 {
					attempts, views = append(attempts, m.Attempt), append(views, m)
					if !cured {
						panic(errors.New("poison"))
					}
				}
				done[string(m.Body)] = true
				return nil
			})))
		synctest.Sleep(102 * time.Second)
		mu.Lock()
		require.Equal(t, []int{1, 2, 3, 4}, attempts)
		require.Equal(t, 1, views[0].Attempt, "a retry does not change the messages of an earlier call")
		require.Len(t, done, 99)
		mu.Unlock()
		require.EqualValues(t, 7, b.stored("T", 0), "the offset does not pass the failing message")
		require.Equal(t, 4, logs.with("stack"))
		most.Store(0)
		for i := range 100 {
			b.put("T", 0, fmt.Sprint("more", i))
		}
		synctest.Sleep(time.Second)
		require.EqualValues(t, 20, most.Load(), "all workers are usable")
		mu.Lock()
		cured = true
		mu.Unlock()
		synctest.Sleep(130 * time.Second)
		require.EqualValues(t, 200, b.stored("T", 0))
		require.NoError(t, c.stop())
	})
}

// At our broker the failing message is retried with increasing Attempt and becomes a
// dead letter after the last one. All others are handled once.
func TestFailingMessageBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	const n, poison = 10_000, "777"
	b := testbroker.New(t, testbroker.Topic("T", 4), testbroker.ManualClock(clusterStart))
	logs := &logRecords{}
	attempts := make(chan int, 8)
	got := newCounter(n - 1)
	h := got.handler()
	sendBatches(t, b.Client(t), n)
	cl := b.Client(t, logs.option())
	c := start(t, newPush(t, cl, earliest, consumer.WithMaxAttempts(3),
		consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
			if string(msgs[0].Body) == poison {
				attempts <- msgs[0].Attempt
				panic(poison)
			}
			return h.Handle(ctx, msgs)
		}))))
	got.wait(t)
	require.Equal(t, 1, next(t, attempts))
	for _, want := range []int{2, 3} {
		_, err := b.AdvanceToNext(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, next(t, attempts))
	}
	require.Eventually(t, func() bool { return len(b.DeadLetters("G")) == 1 }, eventTimeout, time.Millisecond)
	require.NoError(t, c.stop())
	require.Equal(t, poison, string(b.DeadLetters("G")[0].Body))
	require.Zero(t, b.Lag("G", "T"), "the offset has passed the message")
	require.NoError(t, cl.Close(t.Context())) // logs the number of suppressed lines
	require.Equal(t, 3, logs.times("handler panicked"))
	require.NotZero(t, logs.with("stack"))
	for body, times := range got.bodies() {
		require.Equal(t, 1, times, body)
	}
	require.Empty(t, attempts)
}

// A handler that calls runtime.Goexit counts as failed, like one that panics.
func TestGoexitInHandler(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 50 {
			b.put("T", 0, fmt.Sprint(i))
		}
		var ok atomic.Int32
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset%2 == 0 {
					exit()
				}
				ok.Add(1)
				return nil
			}, consumer.Concurrency(2))))
		synctest.Wait()
		require.EqualValues(t, 25, ok.Load())
		require.Len(t, b.sendBacks, 25)
		require.NoError(t, c.stop())
		require.EqualValues(t, 50, b.stored("T", 0))
	})
}

// Which requests each start position sends, and where consumption begins. Like
// Apache 5.3.3, the fake broker returns offset 0 for a new queue unless the request
// forbids it.
func TestStartPositionOfNewGroup(t *testing.T) {
	type want struct {
		first   int64 // offset of the first pull
		setZero bool  // the request says setZeroIfNotFound=false
		asked   []int32
	}
	searched := []int32{wire.ReqSearchOffsetByTimestamp, wire.ReqGetMinOffset} // a compacted topic may have older messages
	end := []int32{wire.ReqGetMaxOffset}
	counted := []int32{wire.ReqGetMaxOffset, wire.ReqGetMinOffset} // for the log
	cases := []struct {
		name     string
		position func() rocketmq.Position
		young    want // queue with minimum 0
		old      want // queue with minimum 100
		empty    want
	}{
		{"earliest", rocketmq.Earliest, want{0, false, counted}, want{100, false, append([]int32{wire.ReqGetMinOffset}, counted...)}, want{0, false, end}},
		{"latest", rocketmq.Latest, want{0, false, nil}, want{110, false, []int32{wire.ReqGetMaxOffset}}, want{0, false, nil}},
		{"strict latest", rocketmq.StrictLatest, want{10, true, []int32{wire.ReqGetMaxOffset}}, want{110, true, []int32{wire.ReqGetMaxOffset}}, want{0, true, []int32{wire.ReqGetMaxOffset}}},
		{"time", func() rocketmq.Position { return rocketmq.AtTime(time.Now().Add(-5500 * time.Millisecond)) },
			want{5, true, searched}, want{105, true, searched}, want{0, true, []int32{wire.ReqSearchOffsetByTimestamp}}},
		{"time in another zone", func() rocketmq.Position {
			return rocketmq.AtTime(time.Now().Add(-5500 * time.Millisecond).In(time.FixedZone("", 8*3600)))
		}, want{5, true, searched}, want{105, true, searched}, want{0, true, []int32{wire.ReqSearchOffsetByTimestamp}}},
		{"offset", func() rocketmq.Position { return rocketmq.AtOffset(3) }, want{3, true, end}, want{3, true, end}, want{0, true, end}},
	}
	for _, c := range cases {
		for queue, w := range map[string]want{"young": c.young, "old": c.old, "empty": c.empty} {
			t.Run(c.name+" "+queue, func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fake) {
					b.topic("T", 1)
					if queue == "old" {
						b.topics["T"].min[0] = 100
					}
					if queue != "empty" {
						for i := range 10 {
							b.put("T", 0, fmt.Sprint(i))
							time.Sleep(time.Second)
						}
					}
					var got received
					p := start(t, newPush(t, b.client(), consumer.StartFrom(c.position()), subscribeT(got.handle)))
					synctest.Wait()
					require.EqualValues(t, w.first, b.pulls[0].Offset)
					require.Equal(t, w.setZero, b.queries[0].HasSetZero)
					require.False(t, b.queries[0].SetZero)
					require.Equal(t, w.asked, b.other)
					require.EqualValues(t, w.first, b.commits[0].Offset, "the start position is committed before messages are handled")
					b.put("T", 0, "next")
					synctest.Wait()
					require.Equal(t, 1, got.bodies()["next"], "what is sent after Ready is delivered")
					require.NoError(t, p.stop())
				})
			})
		}
	}
}

// A stored offset takes precedence over the start position. If the broker cannot
// be asked, the start position is not used either.
func TestStoredOffset(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		b.setOffset(0, 8)
		began := time.Now()
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			if time.Since(began) >= time.Second {
				return false
			}
			r.Reply(wire.RespSystemError, "busy", nil, nil)
			return true
		})
		var got received
		p := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Wait()
		require.Equal(t, map[string]int{"8": 1, "9": 1}, got.bodies())
		require.GreaterOrEqual(t, time.Since(began), time.Second, "the consumer is ready once it has the offset")
		require.NoError(t, p.stop())
	})
}

// startBusy starts a consumer with 20 running handlers that take d, and a full cache.
func startBusy(t *testing.T, b *fake, d time.Duration) (*running, *received, *atomic.Int32) {
	b.topic("T", 4)
	for i := range 200 {
		b.put("T", i%4, fmt.Sprint(i))
	}
	var got received
	var canceled atomic.Int32
	c := start(t, newPush(t, b.client(), earliest,
		subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			select {
			case <-time.After(d):
				got.add(m)
				return nil
			case <-ctx.Done():
				if errors.Is(context.Cause(ctx), rocketmq.ErrClosed) {
					canceled.Add(1)
				}
				return context.Cause(ctx)
			}
		}, consumer.CacheMessages(40), consumer.CacheBytes(1<<20))))
	synctest.Wait()
	inFlight := 0
	for _, q := range c.Health().Queues {
		inFlight += q.InFlight
		require.Equal(t, consumer.StateCacheFull, q.State)
	}
	require.Equal(t, 20, inFlight)
	return c, &got, &canceled
}

func TestDrainingClose(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		c, got, canceled := startBusy(t, b, 2*time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		began := time.Now()
		require.NoError(t, c.Close(ctx))
		assert.InDelta(t, 2, time.Since(began).Seconds(), 0.3)
		require.NoError(t, <-c.result)
		require.Zero(t, canceled.Load())
		require.Len(t, got.bodies(), 20)
		require.NoError(t, c.Close(context.Background()), "a second call has no effect")

		// After a restart, only messages that were not handled are delivered.
		again := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		synctest.Wait()
		for body, n := range got.bodies() {
			require.Equal(t, 1, n, "message %s", body)
		}
		require.Len(t, got.bodies(), 200)
		require.NoError(t, again.stop())
	})
}

// Handlers can finish within the drain timeout even if the program's context has ended.
func TestCloseWithCanceledContext(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		c, got, canceled := startBusy(t, b, 10*time.Second)
		ctx, stop := context.WithCancel(t.Context())
		stop()
		require.NoError(t, c.Close(ctx))
		require.NoError(t, <-c.result)
		require.Zero(t, canceled.Load())
		require.Len(t, got.bodies(), 20)
	})
}

// If a handler does not return, the log says what Close is waiting for. Programs used
// to hang for 30 s without an explanation.
func TestCloseLogsWhatItWaitsFor(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "x")
		logs := &logRecords{}
		c := start(t, newPush(t, b.client(logs.option()), earliest,
			subscribeT(func(context.Context, *rocketmq.MessageView) error {
				time.Sleep(10 * time.Second)
				return nil
			})))
		synctest.Wait()
		require.NoError(t, c.stop())
		require.Equal(t, []map[string]any{{"handlers": int64(1), "at_most": 29 * time.Second}}, logs.attrs("closing: waiting for handlers to return"))
	})
}

// A handler that calls Close waits for itself. The log gives the time that is left, also if
// that is less than a second.
func TestCloseCalledFromAHandler(t *testing.T) {
	for timeout, want := range map[time.Duration][]map[string]any{
		time.Second:             nil,
		1300 * time.Millisecond: {{"handlers": int64(1), "at_most": 300 * time.Millisecond}},
	} {
		bubble(t, func(t *testing.T, b *fake) {
			b.topic("T", 1)
			b.put("T", 0, "x")
			logs, errs := &logRecords{}, make(chan error, 1)
			var p *consumer.Push
			p = newPush(t, b.client(logs.option()), earliest, consumer.WithDrainTimeout(timeout),
				subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
					errs <- p.Close(ctx)
					return nil
				}))
			c := launch(t, p) // the handler may close the consumer before it is ready
			var de *consumer.DrainError
			require.ErrorAs(t, <-errs, &de)
			require.ErrorAs(t, <-c.result, &de)
			require.Equal(t, want, logs.attrs("closing: waiting for handlers to return"))
		})
	}
}

func TestDrainLimit(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		c, got, canceled := startBusy(t, b, 2*time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		began := time.Now()
		err := c.Close(ctx)
		assert.InDelta(t, 0.5, time.Since(began).Seconds(), 0.2)
		var de *consumer.DrainError
		require.ErrorAs(t, err, &de)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Same(t, de, err)
		require.Equal(t, 20, de.Handlers)
		n := 0
		for _, q := range de.Queues {
			require.Equal(t, "T", q.Queue.Topic)
			n += len(q.Offsets)
		}
		require.Equal(t, 20, n)
		require.ErrorAs(t, <-c.result, &de)
		synctest.Wait()
		require.EqualValues(t, 20, canceled.Load(), "the contexts of the handlers end")
		require.Empty(t, got.bodies())
		require.Empty(t, b.sendBacks, "a message whose handler was canceled by Close has not failed")
		require.NoError(t, c.Close(context.Background()))
		for q := range 4 {
			require.LessOrEqual(t, b.stored("T", q), int64(0), "no message counts as handled")
		}
	})
}

func TestDrainTimeoutOfRun(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "stuck")
		release := make(chan struct{})
		p := newPush(t, b.client(), consumer.WithDrainTimeout(3*time.Second), earliest,
			subscribeT(func(context.Context, *rocketmq.MessageView) error {
				<-release // ignores its context
				return nil
			}))
		c := start(t, p)
		synctest.Wait()
		began := time.Now()
		var de *consumer.DrainError
		require.ErrorAs(t, c.stop(), &de)
		assert.InDelta(t, 3, time.Since(began).Seconds(), 0.2)
		require.Equal(t, []int64{0}, de.Queues[0].Offsets)
		require.Contains(t, de.Error(), "T/b/0 offsets [0]")
		close(release)
	})
}

func TestIdleClose(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 8)
		c := start(t, newPush(t, b.client(), subscribeT(ignore)))
		synctest.Sleep(7 * time.Second)
		began := time.Now()
		require.NoError(t, c.Close(context.Background()))
		require.Less(t, time.Since(began), 200*time.Millisecond)
		require.NoError(t, c.Close(context.Background()))
	})
}

func TestCloseBeforeRun(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		p := newPush(t, b.client(), subscribeT(ignore))
		require.NoError(t, p.Close(context.Background()))
		require.ErrorIs(t, p.Run(context.Background()), rocketmq.ErrClosed)
	})
}

func TestClientCloseClosesConsumers(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		cl := b.client()
		c := start(t, newPush(t, cl, subscribeT(ignore)))
		require.NoError(t, cl.Close(context.Background()))
		require.NoError(t, <-c.result)
		require.Equal(t, []string{"G"}, b.left)
		_, err := consumer.NewPush(cl, "G", subscribeT(ignore))
		require.ErrorIs(t, err, rocketmq.ErrClosed)
	})
}

// A 4.9 broker always returns offset 0, even if none is stored. The
// consumer logs that once per topic.
func TestOldBrokerIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			r.ReplyAppend(oldBroker{})
			return true
		})
		logs := &logRecords{}
		c := start(t, newPush(t, b.client(logs.option()), consumer.StartFrom(rocketmq.StrictLatest()),
			subscribeT(ignore)))
		require.Equal(t, 1, logs.with("start"))
		require.NoError(t, c.stop())
	})
}

func TestOldBrokerIsAskedForAllOffsets(t *testing.T) {
	for table, want := range map[string]int{`{"offsetTable":{"T@other":{0:0}}}`: 0, `{"offsetTable":{"T@G":{0:0}}}`: 1} {
		bubble(t, func(t *testing.T, b *fake) {
			b.topic("T", 1)
			b.put("T", 0, "old")
			time.Sleep(time.Second)
			b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool { r.ReplyAppend(oldBroker{}); return true })
			b.on(wire.ReqGetAllConsumerOffset, func(r *remoting.Request) bool { r.Reply(wire.RespSuccess, "", nil, []byte(table)); return true })
			var got received
			c := start(t, newPush(t, b.client(), consumer.StartFrom(rocketmq.StrictLatest()), subscribeT(got.handle)))
			time.Sleep(5 * time.Second)
			require.Len(t, got.bodies(), want)
			require.NoError(t, c.stop())
		})
	}
}

// oldBroker returns offset 0 with the version number of Apache 4.9.7.
type oldBroker struct{}

func (oldBroker) AppendResponse(dst []byte, h wire.Head) []byte {
	at := len(dst)
	h.Code = wire.RespSuccess
	e := wire.Begin(dst, h)
	(&wire.OffsetResponse{}).EncodeExt(&e)
	out := e.Finish(nil)
	return append(out[:at], bytes.Replace(out[at:], []byte(`"version":479`), []byte(`"version":407`), 1)...)
}

func (oldBroker) ResponseCode() int32 { return wire.RespSuccess }
