package send

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestJudge(t *testing.T) {
	code := func(c rocketmq.Code) error {
		return fmt.Errorf("wrapped: %w", &rocketmq.BrokerError{Code: c})
	}
	conn := &remoting.ConnError{Addr: "a", Op: "read", Err: io.EOF}
	tests := []struct {
		name string
		err  error
		want verdict
	}{
		{"busy", code(2), verdict{retry: true}},
		{"system error", code(1), verdict{retry: true}},
		{"204", code(204), verdict{retry: true}},
		{"205", code(205), verdict{retry: true}},
		{"not writable", code(14), verdict{retry: true, avoid: avoidUnavailable, refresh: true, away: true}},
		{"not the leader", code(501), verdict{retry: true, refresh: true, stale: true}},
		{"no permission", code(16), verdict{retry: true, refresh: true, final: true}},
		{"no topic", code(17), verdict{retry: true, refresh: true, final: true}},
		{"illegal message", code(13), verdict{}},
		{"invalid parameter", code(29), verdict{}},
		{"stored, weakly", code(10), verdict{}},
		{"unknown code", code(4711), verdict{}},
		{"timeout", remoting.ErrTimeout, verdict{retry: true, avoid: avoidUnreachable, refresh: true, silent: true}},
		{"connection", conn, verdict{retry: true, avoid: avoidUnreachable, refresh: true}},
		{"no master", fmt.Errorf("x: %w", rocketmq.ErrUnavailable), verdict{retry: true, avoid: avoidUnavailable, refresh: true, away: true}},
		{"going away", remoting.ErrGoAway, verdict{retry: true, refresh: true}},
		{"closed", client.ErrClosed, verdict{}},
		{"no credentials", rocketmq.ErrUnauthorized, verdict{}},
		{"frame too large", remoting.ErrFrameTooLarge, verdict{}},
		{"caller gone", context.Canceled, verdict{}},
		{"caller late", context.DeadlineExceeded, verdict{}},
		{"anything else", io.EOF, verdict{}},
	}
	for _, tt := range tests {
		assert.Equal(t, tt.want, classify(tt.err), tt.name)
	}
}

func TestFaults(t *testing.T) {
	var f faults
	b := f.broker(master{addr: "b"})
	require.Same(t, b, f.broker(master{addr: "b"}))
	require.NotSame(t, b, f.broker(master{addr: "c"}))
	now := time.Unix(1000, 0)
	require.True(t, b.usable(now, time.Second))
	b.avoid(now.Add(10 * time.Second))
	b.avoid(now.Add(5 * time.Second)) // never shorter
	require.False(t, b.usable(now.Add(9*time.Second), time.Second))
	// When the time is over, one send tries the broker, and the others wait for its
	// result.
	over := now.Add(10 * time.Second)
	require.True(t, b.usable(over, time.Second))
	require.False(t, b.usable(over, time.Second))
	require.False(t, b.usable(over.Add(time.Second), time.Second), "its timeout is noticed later")
	require.True(t, b.usable(over.Add(2*time.Second), time.Second))
	b.noteSuccess(nil, over, time.Second)
	require.True(t, b.usable(over, time.Second))
	require.True(t, b.usable(over, time.Second))
}

// A slow response causes avoidance for as long as the table says. A faster one does not
// shorten that.
func TestSlowBrokersAreAvoided(t *testing.T) {
	var f faults
	b := f.broker(master{addr: "b"})
	now := time.Unix(1000, 0)
	table := func(latency time.Duration) time.Duration {
		if latency >= 2*time.Second {
			return 5 * time.Second
		}
		return 0
	}
	b.noteSuccess(table, now, 100*time.Millisecond)
	require.True(t, b.usable(now, time.Second))
	b.noteSuccess(table, now, 2*time.Second)
	b.noteSuccess(table, now, time.Millisecond)
	require.False(t, b.usable(now.Add(5*time.Second-1), time.Second))
	require.True(t, b.usable(now.Add(5*time.Second), time.Second))
	b.noteSuccess(nil, now, time.Hour)
	require.True(t, b.usable(now.Add(5*time.Second), time.Second))
}

func TestFaultsLetOneProbeThrough(t *testing.T) {
	var f faults
	b := f.broker(master{addr: "b"})
	now := time.Unix(1000, 0)
	b.avoid(now)
	var wg sync.WaitGroup
	var mu sync.Mutex
	through := 0
	for range 50 {
		wg.Go(func() {
			if b.usable(now, time.Second) {
				mu.Lock()
				through++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	require.Equal(t, 1, through)
}

func TestAppendProperties(t *testing.T) {
	at := time.UnixMilli(1700000000123)
	for want, m := range map[string]*rocketmq.Message{
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02":                                            {},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02TAGS\x01t\x02":                               {Tag: "t"},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02KEYS\x01a\x02":                               {Keys: []string{"a"}},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02KEYS\x01a b c\x02":                           {Keys: []string{"a", "b", "c"}},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02__SHARDINGKEY\x01s\x02SHARDING_KEY\x01s\x02": {ShardingKey: "s"},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02DELAY\x0118\x02":                             {Delay: rocketmq.DelayLevel(18)},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02TIMER_DELAY_MS\x011500\x02":                  {Delay: rocketmq.DelayFor(1500 * time.Millisecond)},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02TIMER_DELIVER_MS\x011700000000123\x02":       {Delay: rocketmq.DeliverAt(at)},
		"UNIQ_KEY\x01ID\x02WAIT\x01true\x02TAGS\x01t\x02own\x01v\x02":                   {Tag: "t", Properties: map[string]string{"own": "v"}},
	} {
		got := appendProperties(nil, m, []byte("ID"), nil)
		assert.Equal(t, want, string(got))
		require.Equal(t, "ID", wire.Properties(got).Text(wire.PropUniqKey))
	}
}

// newAttemptFor returns an attempt for one record, without a connection.
func newAttemptFor(t *testing.T, then func()) (*attempt, *record) {
	t.Helper()
	rt, err := client.New(client.Config{NameServers: []string{"ns:1"}})
	require.NoError(t, err)
	p := &Pipeline{rt: rt, encoder: encoder{rt: rt, group: []byte("g")}}
	p.encoder.compressor.Init(compress.Config{})
	r := p.newRecord(t.Context(), &rocketmq.Message{Topic: "t", Body: []byte("b")}, &Options{})
	require.NoError(t, p.encode(r, 0))
	to := &queue{Topic: "t", Broker: "b", ID: 5, tb: &table{topic: &topic{bytes: []byte("t")}}, broker: p.faults.broker(master{})}
	a := newAttempt(&p.encoder, then)
	a.encode([]*record{r}, to, maxDeadline{})
	return a, r
}

// answerOf returns a decoded response.
func answerOf(t *testing.T, code int32, remark string, ext wire.ExtEncoder) *wire.Frame {
	t.Helper()
	cmd := wire.Command{Code: code, Remark: remark, Ext: ext}
	f := &wire.Frame{}
	require.NoError(t, f.Decode(cmd.Append(nil, wire.Head{Flag: wire.FlagResponse})))
	return f
}

func TestAttemptReadsAnswers(t *testing.T) {
	a, r := newAttemptFor(t, nil)
	id := string(r.id[:])
	result := func() rocketmq.SendResult {
		a.results([]*record{r})
		return *r.res
	}

	a.Done(answerOf(t, 0, "", &wire.SendResponse{OffsetMsgID: []byte("OFF"), QueueID: 3, QueueOffset: 9, RecallHandle: []byte("handle")}), nil)
	<-a.answered
	require.NoError(t, a.err)
	require.Equal(t, rocketmq.SendResult{
		MessageID: id, OffsetID: "OFF", TransactionID: id, Queue: rocketmq.Queue{Topic: "t", Broker: "b", ID: 3}, Offset: 9, Status: rocketmq.SendOK, RecallHandle: "handle",
		NoTrace: true, // the answer has TRACE_ON=false
	}, result())

	a.Done(answerOf(t, 12, "late", &wire.SendResponse{OffsetMsgID: []byte("OFF"), TransactionID: []byte("OTHER")}), nil)
	<-a.answered
	require.Equal(t, "OTHER", result().TransactionID)
	require.Equal(t, rocketmq.SendReplicaTimeout, result().Status)

	a.Done(answerOf(t, 2, "busy", nil), nil)
	<-a.answered
	require.NoError(t, a.err)
	require.False(t, a.stored())
	require.Equal(t, "busy", a.remark)

	a.Done(answerOf(t, 0, "", wire.ExtFields{"msgId": "OFF", "queueId": "x", "queueOffset": "1"}), nil)
	<-a.answered
	require.ErrorContains(t, a.err, "stored, but")
	require.Equal(t, verdict{}, classify(a.err), "not sent twice")

	a.Done(nil, io.EOF)
	<-a.answered
	require.ErrorIs(t, a.err, io.EOF)
}

func TestAttemptWritesRequest(t *testing.T) {
	for _, enc := range []wire.Encoding{wire.JSON, wire.Binary} {
		a, r := newAttemptFor(t, nil)
		a.enc.head.Encoding = enc
		var f wire.Frame
		require.NoError(t, f.Decode(a.AppendFrame([]byte(nil), 77)))
		require.Equal(t, wire.ReqSendMessageV2, f.Code)
		require.Equal(t, int32(77), f.Opaque)
		require.Equal(t, enc, f.Encoding)
		require.Equal(t, "b", string(f.Body))
		var h wire.SendRequest
		require.NoError(t, h.DecodeExt(&f))
		require.Equal(t, int32(5), h.QueueID)
		require.Equal(t, string(r.id[:]), h.Properties.Text(wire.PropUniqKey))
		a.scratch = make([]byte, 0, maxKept+1)
		a.release()
		require.Nil(t, a.body)
		require.Nil(t, a.scratch, "huge buffers are not kept")
	}
}

// A call that fails while its frame is encoded is not passed on before the sender has
// finished with it.
func TestAttemptIsPassedOnByTheSecond(t *testing.T) {
	for _, senderFirst := range []bool{true, false} {
		passed := 0
		a, _ := newAttemptFor(t, func() { passed++ })
		a.started = true
		events := []func(){a.partDone, func() { a.Done(nil, remoting.ErrTimeout) }}
		if !senderFirst {
			slices.Reverse(events)
		}
		for i, event := range events {
			event()
			require.Equal(t, i, passed)
		}
		require.ErrorIs(t, a.err, remoting.ErrTimeout)
	}
}

func TestRetryDelays(t *testing.T) {
	const d = 20 * time.Millisecond
	for range 100 {
		require.GreaterOrEqual(t, jitter(d), d)
		require.LessOrEqual(t, jitter(d), 3*d/2)
	}
	require.Less(t, retryDelays(&rocketmq.BrokerError{Code: 2}).Delay(0), retryDelays(&remoting.ConnError{Err: io.EOF}).Delay(0))
}

// The buffer of a large batch serves a later large batch, and never a small one.
func TestLargeBatchesReuseTheirBuffers(t *testing.T) {
	a := newAttempt(new(encoder), nil)
	seen := map[*[]byte]bool{}
	for range 100 { // a sync.Pool may drop any buffer
		a.beginBatch([]*record{{size: 2 * maxUsualBatch}})
		large := a.batch
		a.release()
		a.beginBatch([]*record{{size: 100}})
		require.LessOrEqual(t, cap(a.body), maxUsualBatch)
		a.release()
		if seen[large] {
			return
		}
		seen[large] = true
	}
	t.Fatal("each batch got a new buffer")
}
