package broker

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/groups"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// insist repeats a request while the broker rejects it because its services are
// stopped.
func (p *peer) insist(ctx context.Context, code int32, ext wire.ExtEncoder, body []byte) *wire.Frame {
	for ctx.Err() == nil {
		f, err := p.conn().Call(ctx, &wire.Command{Code: code, Ext: ext, Body: body})
		if err != nil || f.Code != wire.RespServiceNotAvailable {
			return f
		}
	}
	return nil
}

// A role change stops the services of a master and starts them again in the same
// process, while clients continue. Every message is delivered once: at once, after a
// delay, at a time, or after its transaction is committed. Acknowledged messages are
// not delivered again.
func TestMasterStopsAndStartsUnderLoad(t *testing.T) {
	t.Run("op records collected", func(t *testing.T) {
		stopAndStart(t, func(cfg *Config) { cfg.TransactionOpEvery = 100 * time.Millisecond })
	})
	t.Run("synchronous flush", func(t *testing.T) {
		stopAndStart(t, func(cfg *Config) { cfg.Store.SyncFlush = true })
	})
}

func stopAndStart(t *testing.T, option func(*Config)) {
	c := clock.NewManual(testStart)
	b := startBroker(t, withClock(c), option)
	for _, topic := range []string{"Now", "Level", "Timer", "Transaction", "Pop"} {
		require.NoError(t, b.CreateTopic(t.Context(), topic, 1))
	}
	work := run.NewGroup(t.Context())
	defer work.Stop()
	var mu sync.Mutex
	sent, popped, acked := map[string]int{}, map[string]int{}, map[string]bool{}
	produce := func(topic string, send func(ctx context.Context, p *peer, body string) bool) {
		p := dial(t, b)
		work.Go(func(ctx context.Context) {
			for i := 0; send(ctx, p, strconv.Itoa(i)); i++ {
				mu.Lock()
				sent[topic] = i + 1
				mu.Unlock()
			}
			// The last message may still be in flight. The broker stores it before it
			// answers the next request of the connection.
			_, _ = p.conn().Call(t.Context(), &wire.Command{Code: wire.ReqGetMaxOffset, Ext: &wire.QueueRequest{Topic: topic}})
		})
	}
	simple := func(topic string, props ...string) {
		produce(topic, func(ctx context.Context, p *peer, body string) bool {
			f := p.insist(ctx, wire.ReqSendMessageV2, sendHeader(topic, 0, props...), []byte(body))
			return f != nil && f.Code == wire.RespSuccess
		})
	}
	simple("Now")
	simple("Pop")
	simple("Level", wire.PropDelay, "1")
	simple("Timer", wire.PropTimerDelayMs, "1500")
	produce("Transaction", func(ctx context.Context, p *peer, body string) bool {
		f := p.insist(ctx, wire.ReqSendMessageV2, halfHeader("Transaction", 0, "PG", body), []byte(body))
		if f == nil || f.Code != wire.RespSuccess {
			return false
		}
		f = p.insist(ctx, wire.ReqEndTransaction, p.commitOf(f), nil)
		return f != nil && f.Code == wire.RespSuccess
	})
	for range 2 {
		p := dialPop(t, b, "CG", "Pop")
		work.Go(func(ctx context.Context) {
			for ctx.Err() == nil {
				f := p.insist(ctx, wire.ReqPopMessage, p.header(atMost(4), polling(time.Second)), nil)
				if f == nil || f.Code != wire.RespSuccess {
					continue
				}
				for _, m := range p.messages(f) {
					mu.Lock()
					popped[m.body]++
					again := acked[m.body]
					mu.Unlock()
					if again {
						t.Errorf("%s comes again although it was acknowledged", m.body)
					}
					if f := p.insist(ctx, wire.ReqAckMessage, p.ackHeader(m), nil); f != nil && f.Code == wire.RespSuccess {
						mu.Lock()
						acked[m.body] = true
						mu.Unlock()
					}
				}
			}
		})
	}
	more := func() func() bool { // until every client has made progress
		mu.Lock()
		defer mu.Unlock()
		before, acks := map[string]int{}, len(acked)
		maps.Copy(before, sent)
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			for _, topic := range []string{"Now", "Level", "Timer", "Transaction", "Pop"} {
				if sent[topic] < before[topic]+5 {
					return false
				}
			}
			return len(acked) > acks
		}
	}
	for range 10 {
		advanceUntil(t, c, 20*time.Millisecond, more())
		b.master.stop(true)
		b.master.stop(true)
		require.EqualValues(t, wire.RespServiceNotAvailable, dial(t, b).call(wire.ReqSendMessageV2, sendHeader("Now", 0), []byte("x")).Code)
		c.Advance(300 * time.Millisecond)
		require.NoError(t, b.master.start(t.Context()))
		require.NoError(t, b.master.start(t.Context()))
	}
	work.Stop()
	pass(t, b, c, time.Minute)
	require.NoError(t, b.SettleChecks(t.Context()))
	require.Zero(t, b.Delayed())
	for topic, n := range sent {
		times := map[string]int{}
		for _, body := range bodiesOf(records(t, b, topic, 0)) {
			times[body]++
		}
		for i := range n {
			require.Equal(t, 1, times[strconv.Itoa(i)], "%s %d", topic, i)
		}
		require.LessOrEqual(t, len(times), n+1, "%s: one may have been on its way at the end", topic)
	}
	p := dialPop(t, b, "CG", "Pop")
	for body := range p.drain(b, c) {
		require.False(t, acked[body], "%s comes again although it was acknowledged", body)
		popped[body]++
	}
	for i := range sent["Pop"] {
		require.Positive(t, popped[strconv.Itoa(i)], "%d is lost", i)
	}
}

// A broker that is not the master still saves its tables and answers waiting pulls.
func TestBrokerWithoutMasterServices(t *testing.T) {
	b, p, _ := pollFixture(t)
	got := p.async(wire.ReqPullMessage, holding(pullHeaderOf("CG", "T", 0, 0)))
	held(t, b, 1)
	b.master.stop(true)
	held(t, b, 1)
	res, _ := b.store.Put(&store.Message{Topic: []byte("T"), Body: []byte("from the master"), BornHost: b.host}, nil)
	require.NoError(t, res.Err)
	require.Equal(t, []string{"from the master"}, bodies(t, <-got))

	require.NoError(t, b.PutGroup(wire.NewSubscriptionGroup("New")))
	b.Kill()
	doc, err := stateFile(b, groups.File)
	require.NoError(t, err)
	require.Contains(t, string(doc), `"New"`)
}
