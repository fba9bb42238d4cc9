package testbroker

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// phantoms is how many members seem to join a group. Their ids sort first, so the usual strategies
	// give them the first that many queues.
	phantoms = 64
	// stepPause lets clients finish what a step of a rebalance has begun.
	stepPause = 20 * time.Millisecond
	// handleLimit is how long a rebalance waits for handlers before it begins all the same.
	handleLimit = 500 * time.Millisecond
	// moveLimit is how long it waits for members to give up queues, and to take them back. Some strategies
	// do not move every queue.
	moveLimit = 1500 * time.Millisecond
	// drainLimit is how long it waits before that for running handlers: the default drain timeout of consumers.
	drainLimit = 30 * time.Second
)

// groupQueue is a queue as consumed by a group.
type groupQueue struct {
	server, group, topic string
	id                   int32
}

func queueOf(call *Call) groupQueue {
	return groupQueue{call.Server, call.Group, call.Topic, int32(call.Queue)}
}

// rebalance is the visit of phantom members to a group. When the real members take their queues back, the
// commits since its beginning are lost.
type rebalance struct {
	phase phase
	from  map[groupQueue]int64 // where the queues will continue
	asked map[groupQueue]bool  // a member has asked for the offset since the phantoms left
	told  map[string]struct{}  // addresses of the members that have seen the phantoms
}

type phase int

const (
	handling phase = iota // the members still have their queues
	joined                // the phantoms are listed
	left
)

// pull begins a rebalance, or adds a queue to it, if a pull returns messages for the first time.
func (x *chaos) pull(call *Call) onAnswer {
	offset, err := call.frame.Int64("queueOffset")
	if err != nil || !ofApplication(call.Topic) {
		return nil
	}
	x.noteTakenBack(queueOf(call))
	return func(frame []byte, answer *wire.Frame) []byte {
		next, err := answer.Int64("nextBeginOffset")
		b := x.brokerAt(call.Server)
		if answer.Code != wire.RespSuccess || err != nil || b == nil {
			return frame
		}
		// Other consumers get messages only while the test asks for them, and it cannot know of a repetition.
		if g, online := b.ConsumerGroup(call.Group); online && topicsOf(g, true) != nil {
			if r := x.noteDelivery(queueOf(call), offset, next); r != nil {
				x.start(func(ctx context.Context) { x.rebalance(ctx, call.Group, r) })
			}
		}
		return frame
	}
}

// noteTakenBack is called for each pull, and ends a queue's part in a rebalance if its offset has been read.
func (x *chaos) noteTakenBack(q groupQueue) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.rebalances[q.group]; r != nil && r.asked[q] {
		delete(r.from, q)
	}
}

// noteDelivery returns the rebalance that the caller has to start, or nil.
func (x *chaos) noteDelivery(q groupQueue, offset, next int64) (begun *rebalance) {
	x.mu.Lock()
	defer x.mu.Unlock()
	known := x.delivered[q]
	if next <= known {
		return nil
	}
	x.delivered[q] = next
	r := x.rebalances[q.group]
	if r == nil {
		if _, hit := x.strikeLocked("rebalance "+q.group, 1); !hit {
			return nil
		}
		r = &rebalance{from: map[groupQueue]int64{}, asked: map[groupQueue]bool{}, told: map[string]struct{}{}}
		x.rebalances[q.group], begun = r, r
	}
	if _, ok := r.from[q]; !ok && r.phase == handling {
		r.from[q] = max(offset, known)
	}
	return begun
}

// rebalance takes r through its phases.
func (x *chaos) rebalance(ctx context.Context, group string, r *rebalance) {
	state := func() (from map[groupQueue]int64, told int) {
		x.mu.Lock()
		defer x.mu.Unlock()
		return maps.Clone(r.from), len(r.told)
	}
	members := func() (n int) {
		x.eachBroker(func(b *broker.Broker) { n = max(n, len(b.Members(group))) })
		return n
	}
	enter := func(p phase) {
		clock.Sleep(ctx, clock.Real(), stepPause)
		x.mu.Lock()
		r.phase = p
		clear(r.told)
		x.mu.Unlock()
		x.eachBroker(func(b *broker.Broker) { b.NotifyMembers(group) })
	}

	pollFor(ctx, handleLimit, func() bool {
		from, _ := state()
		return x.committedPast(from) || members() == 0
	})
	drained := func() bool { return x.committedPast(x.lastDelivered(r)) || members() == 0 }
	visit := func() (keptBusy bool) {
		enter(joined)
		pollFor(ctx, moveLimit, func() bool { _, told := state(); return told >= members() })
		enter(left)
		busy := !drained()
		pollFor(ctx, drainLimit, drained)
		pollFor(ctx, moveLimit, func() bool { from, _ := state(); return len(from) == 0 || members() == 0 })
		from, _ := state()
		return busy && len(from) > 0 && members() > 0
	}
	if visit() { // A member keeps a queue that comes back while its calls run. They have returned now.
		visit()
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.rebalances, group)
}

// lastDelivered returns the offset of the last delivered message of each queue that has not been taken back.
func (x *chaos) lastDelivered(r *rebalance) map[groupQueue]int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	last := make(map[groupQueue]int64, len(r.from))
	for q := range r.from {
		last[q] = x.delivered[q] - 1
	}
	return last
}

func (x *chaos) eachBroker(f func(b *broker.Broker)) {
	for _, n := range x.c.brokerServers() {
		if b := n.broker(); b != nil {
			f(b)
		}
	}
}

// committedPast reports whether each queue has finished the message at its offset. It makes consumers commit.
func (x *chaos) committedPast(offsets map[groupQueue]int64) bool {
	all := true
	for q, from := range offsets {
		if b := x.brokerAt(q.server); b != nil {
			if offset, _ := b.Offset(q.group, q.topic, q.id); offset <= from {
				b.ReleasePulls(q.group, q.topic)
				all = false
			}
		}
	}
	return all
}

// listMembers adds the phantoms to a list of members.
func (x *chaos) listMembers(call *Call) onAnswer {
	return func(frame []byte, answer *wire.Frame) []byte {
		list, err := wire.DecodeConsumerList(answer.Body)
		x.mu.Lock()
		r := x.rebalances[call.Group]
		if r == nil || r.phase != joined || answer.Code != wire.RespSuccess || err != nil {
			x.mu.Unlock()
			return frame
		}
		first := len(r.told) == 0
		r.told[call.Client] = struct{}{}
		x.mu.Unlock()
		if first {
			x.note("rebalance: other members join group %s and leave again", call.Group)
		}
		for i := range phantoms {
			list.IDs = append(list.IDs, fmt.Sprintf("0.0.0.0@chaos-%02d", i))
		}
		cmd := wire.Command{Code: wire.RespSuccess, Body: list.AppendJSON(nil)}
		return cmd.Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: answer.Opaque, Encoding: answer.Encoding})
	}
}

// queryOffset loses the commits of a queue when a member takes it back. Any earlier, the broker would
// keep a low offset if the member was closed or had kept the queue.
func (x *chaos) queryOffset(call *Call) {
	q := queueOf(call)
	x.mu.Lock()
	r := x.rebalances[q.group]
	from, lose := int64(0), false
	if r != nil && r.phase == left {
		from, lose = r.from[q]
	}
	x.mu.Unlock()
	if !lose {
		return
	}
	var committed int64
	if b := x.brokerAt(q.server); b != nil {
		if committed, _ = b.Offset(q.group, q.topic, q.id); committed <= from {
			return // The first call has not returned, so there is nothing to lose yet.
		}
		if before, ok := b.ForgetCommits(q.group, q.topic, q.id, from); ok {
			x.note("lost offset: group %s is back from %d to %d in queue %d of %s at %s", q.group, before, from, q.id, q.topic, q.server)
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	// A member also asks before its last commit. While one may follow, only a pull shows that the queue is back.
	r.asked[q] = true
	if committed >= x.delivered[q] {
		delete(r.from, q) // last, so that waits see the low offset
	}
}

// ack may lose the acknowledgement of a message's first delivery. To spare the test the invisible time, it
// ends that time just before, which leaves the acknowledgement without an effect. It cannot sign that request.
func (x *chaos) ack(c *tapConn, call *Call, frame []byte) []byte {
	req, ok := firstAck(call)
	if _, signed := call.Field("Signature"); !ok || signed {
		return frame
	}
	if _, hit := x.strike("ack "+req.Group, 2); !hit {
		return frame
	}
	req.InvisibleMillis = 1
	return sendOwn(c, call, &wire.Command{Code: wire.ReqChangeMessageInvisibletime, Ext: &req}, func(answer *wire.Frame) {
		if answer.Code == wire.RespSuccess {
			x.note("lost ack: group %s gets offset %d in queue %d of %s at %s again", req.Group, req.Offset, req.QueueID, req.Topic, call.Server)
		}
		c.inject(in, frame)
	})
}

// firstAck returns the first acknowledgement in a request. It returns false for retries and ordered POPs.
func firstAck(call *Call) (req wire.AckRequest, ok bool) {
	if call.Code == wire.ReqBatchAckMessage {
		batch, err := wire.DecodeBatchAck(bytes.Clone(call.Body()))
		if err != nil || len(batch.Acks) == 0 || len(batch.Acks[0].Offsets()) == 0 {
			return req, false
		}
		a := &batch.Acks[0]
		h := wire.PopHandle{
			Start: a.Start, PopTime: a.PopTime, InvisibleMillis: a.InvisibleMillis, ReviveQueue: a.ReviveQueue,
			Retry: a.Retry, Broker: batch.Broker, QueueID: a.QueueID, Offset: a.Offsets()[0],
		}
		req = wire.AckRequest{Group: a.Group, Topic: a.Topic, QueueID: a.QueueID, Handle: h.String(), Offset: h.Offset}
	} else if req.DecodeExt(call.frame) != nil {
		return req, false
	}
	h, err := wire.ParsePopHandle(req.Handle)
	return req, err == nil && h.Retry == wire.PopNormal && h.ReviveQueue != wire.PopOrderQueue && ofApplication(req.Topic)
}
