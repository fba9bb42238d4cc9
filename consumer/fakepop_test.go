package consumer_test

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// fakePop adds POP to a fake broker, for one group. Messages that are not acknowledged
// in time are delivered again, like messages of the retry topic. The mutex of fake
// guards its fields.
type fakePop struct {
	f         *fake
	name      string                      // of the broker
	at        map[wire.MessageQueue]int64 // next offset of each queue
	invisible []*fakeDelivery             // received and invisible
	redeliver []*fakeDelivery             // to be delivered again
	polls     []*fakeNotice
	retry     int64 // next offset of the retry topic
	revQ      int32

	pops        []wire.PopRequest // byte slices are not valid
	notices     int
	acks        []wire.AckRequest // acknowledgements and changes of the invisible time
	batches     []wire.BatchAck
	deadLetters []wire.SendBackRequest
}

type fakeDelivery struct {
	topic  string
	record wire.Record
	tag    string
	handle wire.PopHandle
	timer  *time.Timer
}

type fakeNotice struct {
	topic string
	reply remoting.Replier
}

func newFakePop(f *fake) *fakePop {
	p := &fakePop{f: f, name: "b", at: make(map[wire.MessageQueue]int64)}
	for code, h := range map[int32]func(r *remoting.Request){
		wire.ReqPopMessage: p.pop, wire.ReqAckMessage: p.ack, wire.ReqChangeMessageInvisibletime: p.ack,
		wire.ReqBatchAckMessage: p.ackBatch, wire.ReqNotification: p.notify, wire.ReqConsumerSendMsgBack: p.sendBack,
	} {
		f.on(code, func(r *remoting.Request) bool {
			h(r)
			return true
		})
	}
	f.on(wire.ReqGetSubscriptiongroupConfig, func(r *remoting.Request) bool {
		g := wire.NewSubscriptionGroup("G")
		r.Reply(wire.RespSuccess, "", nil, g.AppendJSON(nil))
		return true
	})
	f.arrived = p.arrivedLocked
	return p
}

// pop returns messages of a topic, redeliveries first.
func (p *fakePop) pop(r *remoting.Request) {
	var h wire.PopRequest
	if !p.f.decode(r, &h) {
		return
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	if h.MaxMsgs == 0 { // a member starts
		res := wire.PopResponse{PopTime: time.Now().UnixMilli(), ReviveQueue: 1}
		if p.hasLocked(string(h.Topic)) {
			res.Rest = 1
		}
		r.Reply(wire.RespPollingTimeout, "NO_MESSAGE_IN_QUEUE", &res, nil)
		return
	}
	topic := string(h.Topic)
	p.pops = append(p.pops, wire.PopRequest{QueueID: h.QueueID, MaxMsgs: h.MaxMsgs, InvisibleMillis: h.InvisibleMillis, PollMillis: h.PollMillis, InitMode: h.InitMode})
	now := time.Now().UnixMilli()
	res := wire.PopResponse{PopTime: now, InvisibleMillis: h.InvisibleMillis, ReviveQueue: p.revQ}
	p.revQ = (p.revQ + 1) % 8
	var body []byte
	take := func(d *fakeDelivery) {
		body = wire.AppendRecord(body, &d.record)
		p.invisible = append(p.invisible, d)
		d.timer = time.AfterFunc(time.Duration(d.handle.InvisibleMillis)*time.Millisecond, func() { p.expire(d, d.handle) })
	}
	n := int32(0)
	p.redeliver = slices.DeleteFunc(p.redeliver, func(d *fakeDelivery) bool {
		if d.topic != topic || n == h.MaxMsgs {
			return false
		}
		n++
		d.handle.PopTime, d.handle.InvisibleMillis, d.handle.ReviveQueue, d.handle.Start = now, h.InvisibleMillis, res.ReviveQueue, d.handle.Offset
		d.record.Properties = wire.AppendProperty(d.record.Properties, wire.PropPopCK, d.handle.String())
		take(d)
		return true
	})
	t := p.f.topics[topic]
	for id, msgs := range t.queues {
		q := wire.MessageQueue{Topic: topic, QueueID: int32(id)}
		var offs []int64
		for _, m := range msgs {
			if m.offset < p.at[q] {
				continue
			}
			if n == h.MaxMsgs {
				res.Rest++
				continue
			}
			p.at[q] = m.offset + 1
			if exp := string(h.Expr); exp != "*" && wire.JavaHash(exp) != wire.JavaHash(m.tag) {
				continue
			}
			n++
			d := &fakeDelivery{topic: topic, tag: m.tag}
			_, _ = wire.DecodeRecord(m.record, &d.record)
			if len(offs) == 0 {
				res.StartOffsets = wire.AppendPopStart(res.StartOffsets, wire.PopNormal, int32(id), m.offset)
			}
			offs = append(offs, m.offset)
			start, _ := wire.PopStart(res.StartOffsets, wire.PopNormal, int32(id))
			d.handle = wire.PopHandle{
				Start: start, PopTime: now, InvisibleMillis: h.InvisibleMillis, ReviveQueue: res.ReviveQueue, Retry: wire.PopNormal,
				Broker: p.name, QueueID: int32(id), Offset: m.offset,
			}
			take(d)
		}
		if len(offs) > 0 {
			res.MsgOffsets = wire.AppendPopOffsets(res.MsgOffsets, wire.PopNormal, int32(id), offs)
		}
	}
	if n == 0 {
		r.Reply(wire.RespPollingTimeout, "NO_MESSAGE_IN_QUEUE", &res, nil)
		return
	}
	r.Reply(wire.RespSuccess, "FOUND", &res, body)
}

// expire makes a message visible again, unless its handle has changed.
func (p *fakePop) expire(d *fakeDelivery, h wire.PopHandle) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	i := slices.Index(p.invisible, d)
	if i < 0 || d.handle != h {
		return
	}
	p.invisible = slices.Delete(p.invisible, i, i+1)
	d.record.ReconsumeTimes++
	d.record.PhyOffset = 100_000 + p.retry
	d.handle.Retry, d.handle.QueueID, d.handle.Offset = wire.PopRetryV1, 0, p.retry
	d.record.QueueID, d.record.QueueOffset = 0, p.retry
	p.retry++
	p.redeliver = append(p.redeliver, d)
	p.arrivedLocked()
}

// findLocked returns the index of the invisible message with handle h, or -1.
func (p *fakePop) findLocked(h wire.PopHandle) int {
	return slices.IndexFunc(p.invisible, func(d *fakeDelivery) bool { return d.handle == h })
}

func (p *fakePop) ack(r *remoting.Request) {
	var h wire.AckRequest
	if !p.f.decode(r, &h) {
		return
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	p.acks = append(p.acks, h)
	handle, err := wire.ParsePopHandle(h.Handle)
	i := p.findLocked(handle)
	if err != nil || i < 0 || h.Topic != wire.PopTopic(handle.Retry, "G", p.invisible[i].topic) || h.Offset != handle.Offset || h.QueueID != handle.QueueID {
		r.Reply(wire.RespNoMessage, "unknown handle "+h.Handle, nil, nil)
		return
	}
	d := p.invisible[i]
	d.timer.Stop()
	if r.Frame().Code == wire.ReqAckMessage {
		p.invisible = slices.Delete(p.invisible, i, i+1)
		r.Reply(wire.RespSuccess, "", nil, nil)
		return
	}
	d.handle.Start, d.handle.PopTime, d.handle.InvisibleMillis, d.handle.ReviveQueue = h.Offset, time.Now().UnixMilli(), h.InvisibleMillis, 7
	renewed := d.handle
	d.timer = time.AfterFunc(time.Duration(h.InvisibleMillis)*time.Millisecond, func() { p.expire(d, renewed) })
	r.Reply(wire.RespSuccess, "", &wire.ChangeInvisibleResponse{PopTime: d.handle.PopTime, InvisibleMillis: h.InvisibleMillis, ReviveQueue: 7}, nil)
}

func (p *fakePop) ackBatch(r *remoting.Request) {
	b, err := wire.DecodeBatchAck(r.Frame().Body)
	if err != nil {
		p.f.tb.Errorf("batch: %v", err)
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	p.batches = append(p.batches, b)
	for _, a := range b.Acks {
		for _, off := range a.Offsets() {
			h := wire.PopHandle{
				Start: a.Start, PopTime: a.PopTime, InvisibleMillis: a.InvisibleMillis, ReviveQueue: a.ReviveQueue, Retry: a.Retry,
				Broker: b.Broker, QueueID: a.QueueID, Offset: off,
			}
			if i := p.findLocked(h); i >= 0 && p.invisible[i].topic == a.Topic {
				p.invisible[i].timer.Stop()
				p.invisible = slices.Delete(p.invisible, i, i+1)
			}
		}
	}
	r.Reply(wire.RespSuccess, "", nil, nil)
}

func (p *fakePop) notify(r *remoting.Request) {
	var h wire.NotificationRequest
	if !p.f.decode(r, &h) {
		return
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	p.notices++
	if p.hasLocked(h.Topic) {
		r.Reply(wire.RespSuccess, "", &wire.NotificationResponse{HasMsg: true}, nil)
		return
	}
	n := &fakeNotice{h.Topic, r.Replier()}
	p.polls = append(p.polls, n)
	time.AfterFunc(time.Duration(h.PollMillis)*time.Millisecond, func() {
		p.f.mu.Lock()
		defer p.f.mu.Unlock()
		if i := slices.Index(p.polls, n); i >= 0 {
			p.polls = slices.Delete(p.polls, i, i+1)
			n.reply.Reply(wire.RespSuccess, "", &wire.NotificationResponse{}, nil)
		}
	})
}

func (p *fakePop) hasLocked(topic string) bool {
	for id, msgs := range p.f.topics[topic].queues {
		if n := len(msgs); n > 0 && msgs[n-1].offset >= p.at[wire.MessageQueue{Topic: topic, QueueID: int32(id)}] {
			return true
		}
	}
	return slices.ContainsFunc(p.redeliver, func(d *fakeDelivery) bool { return d.topic == topic })
}

func (p *fakePop) arrivedLocked() {
	p.polls = slices.DeleteFunc(p.polls, func(n *fakeNotice) bool {
		if !p.hasLocked(n.topic) {
			return false
		}
		n.reply.Reply(wire.RespSuccess, "", &wire.NotificationResponse{HasMsg: true}, nil)
		return true
	})
}

func (p *fakePop) sendBack(r *remoting.Request) {
	var h wire.SendBackRequest
	if !p.f.decode(r, &h) {
		return
	}
	p.f.mu.Lock()
	p.deadLetters = append(p.deadLetters, h)
	p.f.mu.Unlock()
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// counts returns the number of invisible messages and of both kinds of requests.
func (p *fakePop) counts() (invisible, pops, notices int) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	return len(p.invisible), len(p.pops), p.notices
}
