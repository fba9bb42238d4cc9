package chaos

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	probeGroup   = "probe"
	probeTimeout = 400 * time.Millisecond
	// maxOpenLockCalls is the number of calls without an answer after which the clients turn to
	// another lock. Each doubles the work of the checker.
	maxOpenLockCalls = 8
)

// probe sends single requests, because the SDK hides which member has answered and how often it has
// asked. It stays with a member as long as that succeeds, so it would notice a second leader.
type probe struct {
	c     *cluster
	index int
}

// connect returns nil if the present member cannot be reached.
func (p *probe) connect() *remoting.Conn {
	ctx, cancel := context.WithTimeout(p.c.t.Context(), probeTimeout)
	defer cancel()
	conn, err := p.c.pool.GetNow(ctx, p.c.members()[p.index%p.c.size].addr)
	if err != nil {
		p.index++
		return nil
	}
	return conn
}

// call returns aborted if the request has certainly had no effect.
func (p *probe) call(conn *remoting.Conn, req wire.Command) (*wire.Frame, outcome) {
	if conn == nil {
		return nil, aborted
	}
	ctx, cancel := context.WithTimeout(p.c.t.Context(), probeTimeout)
	defer cancel()
	f, err := conn.Call(ctx, &req)
	if err == nil && f.Code == wire.RespSuccess {
		return f, acknowledged
	}
	p.index++
	if err != nil || bytes.Contains(f.Remark, []byte("has not confirmed")) {
		return nil, unknown
	}
	return f, aborted
}

// probeOffsets commits growing offsets, and reads the offset before each commit.
func (l *load) probeOffsets() {
	p, group := probe{c: l.c}, wire.NewSubscriptionGroup(probeGroup)
	assert.NoError(l.c.t, persist(l.c.t.Context(), func() error {
		leader, _ := l.c.awaitHealthy()
		_, err := l.c.call(leader, time.Second, wire.ReqUpdateAndCreateSubscriptiongroup, string(group.AppendJSON(nil)))
		return err
	}))
	commit := func(conn *remoting.Conn, queue int32, offset int64) outcome {
		_, o := p.call(conn, wire.Command{Code: wire.ReqUpdateConsumerOffset, Ext: &wire.UpdateOffsetRequest{Group: probeGroup, Topic: topic, QueueID: queue, Offset: offset}})
		return o
	}
	record := func(op offsetOp) { l.locked(func() { l.offsets = append(l.offsets, op) }) }
	l.consuming.repeat(50*time.Millisecond, func(int) {
		// Followers answer queries too, and may be behind. A commit for another queue proves the lead.
		conn := p.connect()
		if commit(conn, 1, 0) != acknowledged {
			return
		}
		f, o := p.call(conn, wire.Command{Code: wire.ReqQueryConsumerOffset, Ext: &wire.QueryOffsetRequest{Group: probeGroup, Topic: topic}})
		var got wire.OffsetResponse
		if o == acknowledged {
			assert.NoError(l.c.t, got.DecodeExt(f))
		} else if f == nil || f.Code != wire.RespQueryNotFound {
			return
		}
		record(offsetOp{read: true, offset: got.Offset})
		offset := l.handledUpTo(0) // a new master resets an offset beyond the end of its queue
		record(offsetOp{offset: offset, outcome: commit(conn, 0, offset)})
	})
}

// probeLocks makes three clients compete for a lock.
func (l *load) probeLocks() {
	var now atomic.Int64 // a counter, because many events have the same virtual time
	var open atomic.Int32
	for id := range 3 {
		p := probe{c: l.c, index: id}
		l.consuming.repeat(80*time.Millisecond, func(n int) {
			call := lockCall{queue: open.Load() / maxOpenLockCalls, client: fmt.Sprint("client-", id), unlock: n%4 == 0}
			body := wire.LockBody{Group: probeGroup, ClientID: call.client, Queues: []wire.MessageQueue{{Topic: topic, Broker: brokerName, QueueID: call.queue}}}
			req := wire.Command{Code: wire.ReqLockBatchMQ, Body: body.AppendJSON(nil)}
			if call.unlock {
				req.Code = wire.ReqUnlockBatchMQ
			}
			op := porcupine.Operation{ClientId: id, Input: call, Call: now.Add(1), Output: lockResult{}, Return: math.MaxInt64}
			switch f, o := p.call(p.connect(), req); o {
			case acknowledged:
				op.Return, op.Output = now.Add(1), lockResult{known: true, granted: bytes.Contains(f.Body, []byte(topic))}
			case unknown:
				open.Add(1)
			default:
				return
			}
			l.locked(func() { l.locks = append(l.locks, op) })
		})
	}
}
