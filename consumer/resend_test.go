package consumer_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"errors"
	"fmt"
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
)

// reject answers a request with an error.
func reject(r *remoting.Request) bool {
	r.Reply(wire.RespSystemError, "no", nil, nil)
	return true
}

// If the broker does not accept a send-back, the message is sent to the retry topic
// with the count, delay and history that a send-back would give it.
func TestFailedMessageIsResent(t *testing.T) {
	for name, tc := range map[string]struct {
		err   error
		had   int32 // ReconsumeTimes of the message
		opts  []consumer.PushOption
		count int32
		limit int32
		delay string
	}{
		"first":                 {errors.New("no"), 0, nil, 1, 0, "3"},
		"third":                 {errors.New("no"), 2, nil, 3, 0, "5"},
		"with a delay":          {consumer.RetryAfter(time.Minute, nil), 2, nil, 3, 0, "5"},
		"with a maximum":        {errors.New("no"), 0, []consumer.PushOption{consumer.WithMaxAttempts(5)}, 1, 4, "3"},
		"at the maximum":        {errors.New("no"), 4, []consumer.PushOption{consumer.WithMaxAttempts(5)}, 5, 4, ""},
		"beyond the maximum":    {errors.New("no"), 9, []consumer.PushOption{consumer.WithMaxAttempts(5)}, 10, 4, ""},
		"dead letter":           {consumer.DeadLetter(nil), 0, nil, 2, 1, ""},
		"dead letter, later on": {consumer.DeadLetter(nil), 7, nil, 8, 7, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topic("%RETRY%G", 1)
				b.on(wire.ReqConsumerSendMsgBack, reject)
				b.put("T", 0, "m", withProps("UNIQ_KEY", "id", "TAGS", "a", "TRAN_MSG", "true", "TIMER_DELIVER_MS", "5", "MSG_REGION", "r"),
					func(r *wire.Record) { r.ReconsumeTimes, r.Flag = tc.had, 77 })
				var calls atomic.Int32
				c := start(t, newPush(t, b.client(), append(tc.opts, earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error {
					calls.Add(1)
					return tc.err
				}))...))
				synctest.Wait()
				require.Len(t, b.sends, 1)
				s := b.sends[0]
				require.Equal(t, "%RETRY%G", s.topic)
				require.Equal(t, "m", s.body)
				require.Equal(t, "G", s.group, "Apache checks the right to consume as this group")
				require.Equal(t, tc.count, s.h.ReconsumeTimes)
				require.Equal(t, tc.limit, s.h.MaxReconsumeTimes)
				require.EqualValues(t, 77, s.h.Flag)
				require.Zero(t, s.h.SysFlag)
				want := map[string]string{"UNIQ_KEY": "id", "TAGS": "a", "RETRY_TOPIC": "T", "ORIGIN_MESSAGE_ID": "0A00000200002A9F0000000000000000", "WAIT": "false"}
				if tc.delay != "" {
					want["DELAY"] = tc.delay
				} else {
					want["DEAD_LETTER_REASON"] = tc.err.Error()
				}
				if want["DEAD_LETTER_REASON"] != "" {
					want["DEAD_LETTER_UNORDERED"] = "true"
				}
				if name == "dead letter" { // its header says 2
					want["RECONSUME_TIME"] = "1"
				}
				if name == "with a delay" {
					now := time.Now()
					want["RETRY_WAIT"] = fmt.Sprintf("%d,%d,5,0,3", now.Add(time.Minute).UnixMilli(), now.UnixMilli())
				}
				require.Equal(t, want, s.props.Map())
				require.NoError(t, c.stop())
				require.EqualValues(t, 1, calls.Load())
				require.EqualValues(t, 1, b.stored("T", 0), "the message counts as handled")
			})
		})
	}
}

// Further retries keep the id and topic of the original message.
func TestResentRetryKeepsItsHistory(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("NS%T", 1)
		b.topic("%RETRY%NS%G", 1)
		b.on(wire.ReqConsumerSendMsgBack, reject)
		b.put("%RETRY%NS%G", 0, "m", withProps("RETRY_TOPIC", "NS%T", "ORIGIN_MESSAGE_ID", "origin", "DELAY", "4", "REAL_TOPIC", "x", "REAL_QID", "0"),
			func(r *wire.Record) { r.ReconsumeTimes = 1 })
		c := start(t, newPush(t, b.client(rocketmq.WithNamespace("NS")), subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		synctest.Wait()
		require.Len(t, b.sends, 1)
		require.Equal(t, "%RETRY%NS%G", b.sends[0].topic)
		require.Equal(t, map[string]string{"RETRY_TOPIC": "NS%T", "ORIGIN_MESSAGE_ID": "origin", "DELAY": "4", "WAIT": "false"}, b.sends[0].props.Map())
		require.NoError(t, c.stop())
	})
}

// A compressed message is sent as it came, whether it can be decompressed or not.
func TestResentCompressedMessage(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.on(wire.ReqConsumerSendMsgBack, reject)
		var z bytes.Buffer
		w := zlib.NewWriter(&z)
		_, _ = w.Write([]byte("plain"))
		_ = w.Close()
		packed := func(r *wire.Record) { r.SysFlag = wire.SysCompressed | wire.SysCompressionZLIB | wire.SysMultiTags }
		b.put("T", 0, z.String(), packed)
		b.put("T", 0, "broken", packed)
		c := start(t, newPush(t, b.client(), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		synctest.Wait()
		require.Len(t, b.sends, 2)
		sent := map[string]int32{}
		for _, s := range b.sends {
			sent[s.body] = s.h.SysFlag
		}
		const flags = wire.SysCompressed | wire.SysCompressionZLIB
		require.Equal(t, map[string]int32{z.String(): flags, "broken": flags}, sent)
		require.NoError(t, c.stop())
	})
}

// If the broker is no longer available, the message is sent to another broker of the
// retry topic.
func TestFailedMessageGoesToAnotherBroker(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		const otherAddr = "other:10911"
		var mu sync.Mutex
		var got []string
		ln, err := b.net.Listen(otherAddr)
		require.NoError(t, err)
		other := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) {
			if r.Frame().Code != wire.ReqSendMessageV2 {
				b.serve(r)
				return
			}
			mu.Lock()
			got = append(got, string(r.Frame().Body))
			mu.Unlock()
			r.Reply(wire.RespSuccess, "", &wire.SendResponse{OffsetMsgID: []byte("0")}, nil)
		}})
		require.NoError(t, other.Serve(ln))
		defer func() { _ = other.Close(context.Background()) }()
		b.topic("T", 1)
		b.topic("%RETRY%G", 1)
		route := routeTo(1, "b="+fakeBroker, "other="+otherAddr)
		route.Queues[1].ReadQueues = 0
		b.setRoute("%RETRY%G", route)
		b.on(wire.ReqConsumerSendMsgBack, reject)
		b.on(wire.ReqSendMessageV2, reject)
		b.put("T", 0, "m")
		c := start(t, newPush(t, b.client(), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		synctest.Wait()
		mu.Lock()
		require.Equal(t, []string{"m"}, got)
		mu.Unlock()
		require.NoError(t, c.stop())
		require.EqualValues(t, 1, b.stored("T", 0))
	})
}

// If a send-back is not answered in time, the message is sent instead. A copy that was
// stored but not flushed counts as stored.
func TestSendBackIsNotAnswered(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.on(wire.ReqConsumerSendMsgBack, func(r *remoting.Request) bool { r.Drop(); return true })
		var sends atomic.Int32
		b.on(wire.ReqSendMessageV2, func(r *remoting.Request) bool {
			sends.Add(1)
			r.Reply(wire.RespFlushDiskTimeout, "", &wire.SendResponse{OffsetMsgID: []byte("0")}, nil)
			return true
		})
		b.put("T", 0, "m")
		c := start(t, newPush(t, b.client(), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		time.Sleep(2 * time.Second)
		require.Zero(t, sends.Load())
		require.Zero(t, health(t, c, 0).Committed)
		time.Sleep(2 * time.Second)
		require.EqualValues(t, 1, sends.Load())
		require.EqualValues(t, 1, health(t, c, 0).Committed)
		require.NoError(t, c.stop())
	})
}

// After the last attempt, a message is not handled again while no broker accepts the
// dead letter.
func TestMaxAttemptsWhileDeadLettersAreRejected(t *testing.T) {
	for name, err := range map[string]error{"two attempts": errNo, "at once": consumer.DeadLetter(errNo)} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.put("T", 0, "m")
				var refusing atomic.Bool
				refusing.Store(true)
				for _, code := range []int32{wire.ReqConsumerSendMsgBack, wire.ReqSendMessageV2} {
					b.on(code, func(r *remoting.Request) bool { return refusing.Load() && reject(r) })
				}
				var calls atomic.Int32
				c := start(t, newPush(t, b.client(), earliest, consumer.WithMaxAttempts(2), subscribeT(func(context.Context, *rocketmq.MessageView) error {
					calls.Add(1)
					return err
				})))
				synctest.Sleep(time.Minute)
				want := map[string]int32{"two attempts": 2, "at once": 1}[name]
				require.Equal(t, want, calls.Load())
				require.Zero(t, health(t, c, 0).Committed)
				refusing.Store(false)
				synctest.Sleep(5 * time.Second)
				require.Equal(t, []int{0}, b.deadLetters())
				require.NoError(t, c.stop())
				require.Equal(t, want, calls.Load())
				require.EqualValues(t, 1, b.stored("T", 0))
			})
		})
	}
}

// The maximum of attempts is sent with each send-back. The consumer checks it as well.
func TestMaxAttemptsAndDeadLetters(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for _, had := range []int32{0, 1, 2, 5} {
			b.put("T", 0, "m", func(r *wire.Record) { r.ReconsumeTimes = had })
		}
		b.put("T", 0, "dead")
		c := start(t, newPush(t, b.client(), earliest, noReasons, consumer.WithMaxAttempts(3), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if string(m.Body) == "dead" {
				return consumer.DeadLetter(errors.New("no"))
			}
			return errors.New("no")
		})))
		synctest.Wait()
		levels := map[int64]int32{}
		for _, s := range b.sendBacks {
			levels[s.Offset] = s.DelayLevel
			require.EqualValues(t, 2, s.MaxReconsumeTimes)
		}
		require.Equal(t, map[int64]int32{0: 0, 1: 0, 2: -1, 3: -1, 4: -1}, levels)
		require.NoError(t, c.stop())
	})
}
