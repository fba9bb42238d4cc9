package producer_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// line sends numbered messages to a poolBroker.
type line struct {
	*outcomes
	t    *testing.T
	c    *cluster
	b    *poolBroker
	p    *producer.Producer
	sent []*rocketmq.Message
}

// inLine runs f in virtual time with a topic of four queues.
func inLine(t *testing.T, f func(t *testing.T, l *line), opts ...producer.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 4, "b1=b1:0")
		f(t, &line{outcomes: newOutcomes(), t: t, c: c, b: c.poolBroker("b1:0"), p: c.producer(opts...)})
	})
}

// inEachLine is inLine for each way that an asynchronous send can take.
func inEachLine(t *testing.T, f func(t *testing.T, l *line), common ...producer.Option) {
	pass := producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc { return next })
	linger := producer.WithLinger(time.Millisecond, 32<<10)
	for name, opts := range map[string][]producer.Option{
		"plain": nil, "linger": {linger}, "middleware": {pass}, "middleware and linger": {pass, linger},
		"selector": {producer.WithSelector(selector.HashFNV())},
	} {
		t.Run(name, func(t *testing.T) { inLine(t, f, append(opts, common...)...) })
	}
}

func (l *line) send(ctx context.Context, m *rocketmq.Message, opts ...producer.SendOption) {
	l.sent = append(l.sent, m)
	l.p.SendAsync(ctx, m, l.callback(len(l.sent)-1), opts...)
}

// sendKeys sends n messages with that many keys in turn.
func (l *line) sendKeys(n, keys int) {
	for i := range n {
		l.send(l.t.Context(), keyed(fmt.Sprint("key", i%keys)))
	}
}

// finish waits for all sends and returns their errors. It checks that those that succeeded are
// stored once, as their results say, and in the order of their keys.
func (l *line) finish() []error {
	t := l.t
	t.Helper()
	require.NoError(t, l.p.Flush(t.Context()))
	errs := l.checkOnce(t, len(l.sent))
	stored, last := l.b.messages(), map[string]int64{}
	require.Equal(t, len(l.sent)-len(errs), len(stored))
	for i, m := range l.sent {
		if l.err(i) != nil {
			continue
		}
		res := l.res[i]
		got := stored[res.Offset]
		if got.id != res.MessageID || got.key != m.ShardingKey || int(got.queue) != res.Queue.ID || res.OffsetID != fmt.Sprint(res.Offset) {
			t.Fatalf("message %d has the result %+v, but is stored as %+v", i, res, got)
		}
		if m.ShardingKey != "" && res.Offset < last[m.ShardingKey] {
			t.Fatalf("message %d is stored before an earlier one", i)
		}
		last[m.ShardingKey] = res.Offset
	}
	return errs
}

func TestKeysKeepOrderAtBrokerThatReorders(t *testing.T) {
	for _, keys := range []int{1, 7, 300} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			inEachLine(t, func(t *testing.T, l *line) {
				start := time.Now()
				l.sendKeys(1200, keys)
				require.Empty(t, l.finish())
				require.Less(t, time.Since(start), 20*roundTrip, "what waits shares a request")
			})
		})
	}
}

func TestGivenQueueKeepsOrderAtBrokerThatReorders(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		for i := range 500 {
			l.send(t.Context(), keyed([]string{"", "a", "b"}[i%3]), producer.To(rocketmq.Queue{Broker: "b1", ID: 2}))
		}
		require.Empty(t, l.finish())
		for i := range l.sent {
			require.EqualValues(t, i, l.res[i].Offset)
		}
		require.Less(t, len(l.b.handled()), 20)
	})
}

// The line takes longer than the total timeout, because nothing can share a request.
func TestLongLineFailsNoSend(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		for range 200 {
			m := keyed("k")
			m.Delay = rocketmq.DelayLevel(1)
			l.send(t.Context(), m)
		}
		require.Empty(t, l.finish())
		require.Len(t, l.b.handled(), 200)
	})
}

func TestLineThatStandsStillTimesOut(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.stop()
		start := time.Now()
		l.sendKeys(100, 1)
		errs := l.finish()
		require.Len(t, errs, 100)
		require.LessOrEqual(t, time.Since(start), 3*time.Second)
		for _, err := range errs {
			require.ErrorIs(t, err, rocketmq.ErrConnection)
		}
	})
}

func TestUnbatchableMessagesWaitTheirTurn(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		for i := range 200 {
			m := keyed("k")
			switch i % 40 {
			case 10:
				m.Tag, m.Delay = "alone", rocketmq.DelayLevel(1)
			case 20:
				m.Tag, m.Properties = "alone", map[string]string{wire.PropPriority: "1"}
			case 30:
				m.Body = make([]byte, 1<<20)
			}
			l.send(t.Context(), m)
		}
		require.Empty(t, l.finish())
		for _, r := range l.b.handled() {
			require.False(t, r.head.Batch && r.has("alone"))
		}
	})
}

func TestWaitingMessagesAreCompressedAsSingleOnes(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		for i := range 300 {
			m := keyed("k")
			if i/100 == 1 {
				m.Body = bytes.Repeat(fmt.Append(nil, i), 2000)
			}
			l.send(t.Context(), m)
		}
		require.Empty(t, l.finish())
		require.Len(t, l.b.handled(), 4)
		for i, m := range l.b.messages() {
			require.Equal(t, i/100 == 1, m.compressed)
			if m.compressed {
				r, err := zlib.NewReader(bytes.NewReader(m.body))
				require.NoError(t, err)
				m.body, err = io.ReadAll(r)
				require.NoError(t, err)
			}
			require.Equal(t, l.sent[i].Body, m.body)
		}
	})
}

func TestRetriedMessagesAreNotOvertaken(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		refused := map[string]bool{}
		l.b.refusing(func(r *poolRequest) (code int32, _ string) {
			if !refused[r.messages[0].id] {
				code = wire.RespSystemBusy
				for _, m := range r.messages {
					refused[m.id] = true
				}
			}
			return code, ""
		})
		l.sendKeys(600, 3)
		require.Empty(t, l.finish())
		for _, m := range l.b.messages() {
			delete(refused, m.id)
		}
		require.Empty(t, refused, "a retry keeps the id")
		require.Less(t, len(l.b.handled()), 60, "retries share requests, too")
	})
}

func TestEachMessageOfABatchHasItsOwnAttempts(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(r *poolRequest) (int32, string) {
			if r.head.Batch {
				return wire.RespSystemBusy, ""
			}
			return 0, ""
		})
		l.sendKeys(50, 1)
		errs := l.finish()
		require.Len(t, errs, 49)
		require.Len(t, l.b.handled(), 4)
		for _, err := range errs {
			var failed *rocketmq.SendError
			require.ErrorAs(t, err, &failed)
			require.ErrorIs(t, err, rocketmq.ErrBusy)
			require.Len(t, failed.Attempts, 3)
		}
	})
}

func TestRefusedMessageDoesNotFailOtherKeys(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(r *poolRequest) (int32, string) {
			switch {
			case r.has("bad"):
				return wire.RespMessageIllegal, ""
			case len(r.messages) > 40:
				return wire.RespSystemError, "java.lang.RuntimeException: message body size exceeded"
			}
			return 0, ""
		})
		for i := range 300 {
			m := keyed([]string{"", "a", "b"}[i%3])
			if i == 150 || i == 151 {
				m.Tag = "bad"
			}
			l.send(t.Context(), m)
		}
		require.Len(t, l.finish(), 2+49)
		for i := 154; i < 300; i += 3 {
			require.ErrorIs(t, l.err(i), rocketmq.ErrEarlierFailed)
		}
		require.ErrorIs(t, l.err(150), rocketmq.ErrInvalidMessage)
		require.ErrorIs(t, l.err(151), rocketmq.ErrInvalidMessage)
	})
}

// Apache's broker checks the keys for a compacted topic in single messages only.
func TestBatchesDoNotHideARefusal(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(r *poolRequest) (int32, string) {
			if r.head.Batch {
				return 0, ""
			}
			return wire.RespMessageIllegal, "Required message key is missing"
		})
		l.sendKeys(20, 1)
		require.Len(t, l.finish(), 20)
	})
}

func TestBatchThatIsNotDurableHasAllResults(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(*poolRequest) (int32, string) { return wire.RespFlushDiskTimeout, "" })
		l.sendKeys(20, 1)
		require.NoError(t, l.p.Flush(t.Context()))
		require.Len(t, l.b.handled(), 2)
		for i, m := range l.b.messages() {
			require.ErrorIs(t, l.err(i), rocketmq.ErrNotDurable)
			require.Equal(t, m.id, l.res[i].MessageID)
		}
	})
}

func TestWaitingMessagesKeepTheirContexts(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		why := errors.New("why")
		cancelled, cancel := context.WithCancelCause(t.Context())
		inLine, stop := context.WithTimeout(t.Context(), roundTrip/2)
		defer stop()
		l.sendKeys(5, 1)
		l.send(cancelled, keyed("key0"))
		l.send(inLine, keyed("key0"))
		l.sendKeys(5, 1)
		cancel(why)
		<-inLine.Done()
		synctest.Wait()
		require.ErrorIs(t, l.err(5), why)
		require.ErrorIs(t, l.err(6), rocketmq.ErrTimeout)
		require.Len(t, l.finish(), 2+5, "those behind them fail, too")
		require.Len(t, l.b.handled(), 2)
	})
}

func TestShortDeadlineDoesNotCutARequestShortForOthers(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		short, stop := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer stop()
		l.sendKeys(5, 1)
		m := keyed("key0")
		m.Tag = "short"
		l.send(short, m)
		l.sendKeys(5, 1)
		require.Empty(t, l.finish())
		for _, r := range l.b.handled() {
			require.False(t, r.head.Batch && r.has("short"))
		}
	})
}

func TestBatchesFollowTheirKeysToOtherQueues(t *testing.T) {
	inEachLine(t, func(t *testing.T, l *line) {
		_, err := l.p.Queues(t.Context(), "orders")
		require.NoError(t, err)
		old := l.b
		old.refusing(func(*poolRequest) (int32, string) { return wire.RespServiceNotAvailable, "" })
		l.b = l.c.poolBroker("b2:0")
		l.c.topic("orders", 7, "b2=b2:0")
		l.sendKeys(600, 20)
		require.Empty(t, l.finish())
		for i, m := range l.sent[:20] {
			alone, err := l.p.Send(t.Context(), m)
			require.NoError(t, err)
			for ; i < len(l.sent); i += 20 {
				require.Equal(t, alone.Queue, l.res[i].Queue)
			}
		}
	}, producer.WithKeepQueues(0))
}

func TestSelectorChoosesForEachWaitingMessage(t *testing.T) {
	calls := 0
	byTag := selector.QueueFunc(func(m *rocketmq.Message, _ []rocketmq.Queue, _ string) (int, error) {
		calls++
		return len(m.Tag), nil
	})
	inLine(t, func(t *testing.T, l *line) {
		for i := range 100 {
			m := keyed("k")
			m.Tag = "ttt"[:i/10%4]
			l.send(t.Context(), m)
		}
		require.Empty(t, l.finish())
		for i, m := range l.sent {
			require.Equal(t, len(m.Tag), l.res[i].Queue.ID)
		}
		require.Equal(t, 100, calls)
	}, producer.WithSelector(byTag))
}

func TestLingerCollectsMessagesOfOneKey(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		_, err := l.p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		l.sendKeys(50, 1)
		synctest.Sleep(time.Second + roundTrip)
		require.Empty(t, l.checkOnce(t, 50))
		require.Len(t, l.b.handled(), 2)
	}, producer.WithLinger(time.Second, 1<<20))
}

func TestBusyBrokerGetsFewRetriesAtOnce(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(*poolRequest) (int32, string) {
			if len(l.b.held) > 100 {
				return wire.RespSystemBusy, ""
			}
			return 0, ""
		})
		l.sendKeys(500, 500)
		require.Empty(t, l.finish())
	})
}

// A lane whose connection has no room waits on a helper, not on the goroutine of all lanes.
func TestCongestedBrokerDelaysNoOtherKey(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.c.topic("stuck", 1, "b2=b2:0")
		b, resume := l.c.broker("b2:0"), make(chan struct{})
		first := b.holdSends()
		stuck := newOutcomes()
		for i := range 2 {
			l.p.SendAsync(t.Context(), &rocketmq.Message{Topic: "stuck", ShardingKey: "k", Body: []byte("x")}, stuck.callback(i))
		}
		replier := <-first
		b.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
			<-resume
			replyStored(q.Replier())
		})
		go func() {
			for range 16 {
				_ = l.p.SendOneway(t.Context(), &rocketmq.Message{Topic: "stuck", Body: make([]byte, 1<<20)})
			}
		}()
		synctest.Wait()
		replyStored(replier)
		synctest.Wait()
		l.sendKeys(10, 1)
		time.Sleep(3 * roundTrip)
		require.Equal(t, []int{10, 1}, []int{l.seen(), stuck.seen()})
		close(resume)
		require.Empty(t, l.finish())
		require.Empty(t, stuck.checkOnce(t, 2))
	}, producer.WithCompression(producer.NoCompression))
}

func TestHooksSeeEachMessageOfALine(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		h := &sendHook{}
		var err error
		l.p, err = producer.New(l.c.client(rocketmq.WithHooks(h)))
		require.NoError(t, err)
		l.sendKeys(10, 1)
		require.Empty(t, l.finish())
		require.Len(t, h.got, 10)
		for i, info := range h.got {
			require.Equal(t, l.res[i].MessageID, info.MessageID)
			require.Equal(t, 1, info.Attempts)
			require.Equal(t, time.Duration(min(i+1, 2))*roundTrip, info.Took)
		}
	})
}

// The master becomes a replica when the last message has waited longer than an election takes.
func TestEndOfLongLineWaitsForNewMaster(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.c.group("orders", map[int64]string{0: "b1:0", 1: "b1:1"})
		var elected time.Time
		l.b.refusing(func(*poolRequest) (int32, string) {
			if len(l.b.stored) == 199 && elected.IsZero() {
				elected = time.Now().Add(500 * time.Millisecond)
			}
			if time.Now().Before(elected) {
				return wire.RespSystemBusy, "[REJECTREQUEST]system busy, start flow control for a while"
			}
			return 0, ""
		})
		for range 200 {
			m := keyed("k")
			m.Delay = rocketmq.DelayLevel(1)
			l.send(t.Context(), m)
		}
		require.Empty(t, l.finish())
	})
}
