package pop

import (
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// CHANGE_MESSAGE_INVISIBLETIME (200053) sets for how long a message stays hidden from
// now on. Fields read: all of wire.AckRequest.
//
// Answers: 0 with the parts of the message's new handle; 1 malformed, not stored; 13
// queue out of range, no revive queue; 16 another group's retry topic; 17 no topic; 29
// time out of range; 208 offset outside of the queue.
//
// The message gets a checkpoint of its own, and is then acknowledged in the old one.
// The new checkpoint always has a different pop time, because that is what
// distinguishes them.
//
// With suspend the delivery does not count as an attempt, unless a later change is without
// it. Unlike in Apache 5.5.0, that also holds for messages that were popped in order.

// HandleChange runs on the connection's reader.
func (s *Service) HandleChange(r *remoting.Request) {
	var req wire.AckRequest
	if err := req.DecodeExt(r.Frame()); err != nil {
		r.Reply(wire.RespSystemError, err.Error(), nil, nil)
		return
	}
	if req.InvisibleMillis == 1 && s.clockStands() {
		req.InvisibleMillis = 0 // Clients give a message back with the shortest time that Apache accepts.
	}
	if req.LiteTopic != "" {
		s.settleLite(r, &req)
		return
	}
	h, code, remark := s.checkHandle(&req)
	if code == 0 && req.Offset >= s.store.MaxOffset(req.Topic, req.QueueID) {
		code, remark = s.offsetOutOfRange(&req)
	}
	if code == 0 && (req.InvisibleMillis < 0 || req.InvisibleMillis > maxInvisible) {
		code, remark = wire.RespInvalidParameter, "invisible time "+strconv.FormatInt(req.InvisibleMillis, 10)+" ms: it must be from 0 to 3 days"
	}
	if s.foreign(req.Group, req.Topic) {
		code, remark = wire.RespNoPermission, "topic "+req.Topic+" belongs to another group"
	}
	if code != 0 {
		r.Reply(code, remark, nil, nil)
		return
	}
	a := &batch{group: req.Group, topic: req.Topic, queue: req.QueueID, h: h}
	resp := &wire.ChangeInvisibleResponse{PopTime: h.PopTime, InvisibleMillis: req.InvisibleMillis, ReviveQueue: h.ReviveQueue}
	if h.ReviveQueue == wire.PopOrderQueue {
		s.changeInOrder(a, &req, resp)
	} else if code, remark = s.change(a, &req, resp); code != 0 {
		r.Reply(code, remark, nil, nil)
		return
	}
	s.cfg.Host.Confirm(r, resp)
}

func (s *Service) change(a *batch, req *wire.AckRequest, resp *wire.ChangeInvisibleResponse) (code int32, remark string) {
	if a.h.ReviveQueue < 0 || a.h.ReviveQueue >= reviveQueues {
		return wire.RespMessageIllegal, "there is no revive queue " + strconv.Itoa(int(a.h.ReviveQueue))
	}
	now := s.now()
	if resp.PopTime = now; !s.collides() {
		resp.PopTime = max(now, a.h.PopTime+1)
	}
	invisible := req.InvisibleMillis - (resp.PopTime - now)
	if !s.clockStands() { // A standing clock does not reach the later pop time by itself.
		invisible = max(invisible, 0)
	}
	ck := wire.PopCheckpoint{
		StartOffset: req.Offset, PopTime: resp.PopTime, InvisibleMillis: invisible, Count: 1,
		QueueID: req.QueueID, Topic: req.Topic, Group: req.Group, Diffs: []int32{0}, Broker: a.h.Broker, Suspend: req.Suspend,
	}
	if s.collides() && sameReturn(&a.h, &ck) {
		return s.ack(a, []int64{req.Offset}, false)
	}
	m := s.mems.Get().(*scratch)
	defer s.mems.Put(m)
	if res := s.putCheckpoint(m, a.h.ReviveQueue, &ck, flagChanged); !res.Status.Stored() {
		return wire.RespSystemError, reason(res)
	}
	return s.ack(a, []int64{req.Offset}, false)
}

func (s *Service) changeInOrder(a *batch, req *wire.AckRequest, resp *wire.ChangeInvisibleResponse) {
	if old, _ := s.cfg.Offsets.Offset([]byte(a.group), []byte(a.topic), a.queue); req.Offset < old {
		return // it is acknowledged
	}
	if !s.cfg.Release.Has(release.OrderedExtension) {
		return
	}
	until := s.now() + req.InvisibleMillis
	s.orders.hide(queueKey{a.topic, a.group, a.queue}, req.Offset, a.h.PopTime, until, req.Suspend && !s.cfg.LikeApache)
	resp.InvisibleMillis = until - a.h.PopTime
	if req.InvisibleMillis == 0 {
		s.polls.WakeReaders(queueKey{a.topic, a.group, a.queue}.place())
	}
}
