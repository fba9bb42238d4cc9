package delay

import (
	"context"
	"math"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/broker/store/timer"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// deliverDue is a round of the goroutine: it reads what has arrived, and delivers what is
// due, the earliest first.
func (t *Timers) deliverDue(ctx context.Context) (next int64) {
	var dispatched int64 // ms: what was stored until then can be read
	for more, ok := false, false; ctx.Err() == nil; {
		now := t.cfg.Clock.Now().UnixMilli()
		if t.resume > now {
			return t.resume
		}
		// A message may only be delivered when everything has been read that was stored before it
		// was due, because its recall may be among that.
		if !more {
			if dispatched = now; t.cfg.Store.WaitDispatched(ctx) != nil {
				return 0
			}
		}
		more, ok = t.read(ctx)
		until := dispatched
		if more {
			until = min(t.readUntil, now)
		}
		if ok && t.files.CaughtUp() {
			ok = t.deliver(ctx, until)
		}
		if !ok || ctx.Err() != nil {
			break
		}
		t.endPause()
		if more {
			continue
		}
		// A message that arrives now either finds the mark, or is found here.
		t.idle.Store(true)
		if t.Unread() == 0 {
			break
		}
		t.idle.Store(false)
	}
	if err := t.files.Clean(); err != nil {
		t.cfg.Log.Error("timer log file not removed, trying again", "err", err)
	}
	if t.resume > 0 {
		return t.resume
	}
	return t.firstReady()
}

// firstReady returns when the first message of the taken slots is due, 0 if there is none.
func (t *Timers) firstReady() int64 {
	if t.ready.Len() == 0 {
		return 0
	}
	return t.ready.First().due
}

// deliver delivers what is due by a time in ms. If it returns false, the service has to wait.
func (t *Timers) deliver(ctx context.Context, until int64) bool {
	for n := 0; ctx.Err() == nil; n++ {
		t.load()
		t.first.Store(t.firstReady())
		if t.ready.Len() == 0 || t.ready.First().due > until {
			t.files.MarkDeliveredUntil(t.periodStart(until))
			t.recalled.expire(until, func(hash int32) { t.counts.add(nil, hash, 1) })
			return true
		}
		if n > 0 && n%readAtOnce == 0 && t.Unread() > 0 {
			return true
		}
		m := t.ready.First()
		logEnd, ok := t.deliverOne(&m)
		if !ok {
			return false
		}
		t.ready.Pop()
		if m.reversed { // the checkpoint can only cover the periods before this one
			m.offset = math.MaxInt64
			m.due -= t.period()
		}
		t.files.MarkDelivered(m.offset, m.due, logEnd)
	}
	return false
}

// deliverOne delivers one message. logEnd is the end of its copy in the commit log.
func (t *Timers) deliverOne(m *readyTimer) (logEnd int64, ok bool) {
	var res store.PutResult
	ok = true
	found := t.cfg.Store.Record(cq.Unit{Phy: m.phy, Size: m.size}, func(rec *wire.Record) {
		p := readParked(rec)
		if m.magic&timer.MagicRoll == 0 && t.recalled.match(&p) {
			return // it was counted when it was recalled
		}
		if res, ok = t.unpark(rec, m); ok {
			t.counts.add(p.topic, wire.JavaHash(p.topic), -countOf(m.magic))
		}
	})
	if !found {
		t.cfg.Log.Error("skipping a timer message that cannot be delivered", "offset", m.offset, "phy", m.phy, "why", "its record is not in the log")
	}
	return res.End, ok
}

// unpark stores a copy of a parked message in its destination, or in the timer topic if it
// is further ahead than a slot can be. If it returns false, that has to be tried again.
func (t *Timers) unpark(rec *wire.Record, r *readyTimer) (res store.PutResult, ok bool) {
	m, problem := unpark(rec)
	if problem == "" {
		roll := r.magic&timer.MagicRoll != 0
		m.Properties = t.stamp(rec.Properties, r, roll)
		if roll {
			m.Topic, m.QueueID = []byte(wire.TopicTimer), 0
		}
		now := t.cfg.Clock.Now().UnixMilli()
		switch res = t.cfg.Put(&m); {
		case neverStorable(res):
			problem = res.Err.Error()
		case !res.Status.Stored():
			t.pause(now, r.due, res)
			return res, false
		}
	}
	if problem != "" {
		t.cfg.Log.Error("skipping a timer message that cannot be delivered", "offset", r.offset, "phy", r.phy, "why", problem)
	}
	t.endPause()
	return res, true
}

// stamp returns a message's properties with those that Apache's broker adds on delivery.
func (t *Timers) stamp(p wire.Properties, m *readyTimer, roll bool) wire.Properties {
	names := [...]string{wire.PropTimerEnqueueMs, wire.PropTimerDequeueMs, wire.PropTimerRollTimes}
	n := len(names)
	if !roll {
		n--
	}
	b := p.Without(t.props[:0], names[:n]...)
	if roll {
		times, _ := p.Lookup(wire.PropTimerRollTimes)
		before, _ := wire.ParseInt(times)
		b = wire.AppendProperty(b, wire.PropTimerRollTimes, strconv.FormatInt(before+1, 10))
	}
	b = wire.AppendProperty(b, wire.PropTimerEnqueueMs, strconv.FormatInt(m.enqueue, 10))
	b = wire.AppendProperty(b, wire.PropTimerDequeueMs, strconv.FormatInt(t.cfg.Clock.Now().UnixMilli(), 10))
	t.props = b
	return b
}

// pause makes the service wait after a failure. due is the time of the message that has to
// be tried again.
func (t *Timers) pause(now, due int64, res store.PutResult) {
	t.first.Store(due)
	if t.failures == 0 {
		res.LogFailure(t.cfg.Log, "timer message not delivered, trying again", "status", res.Status, "err", res.Err)
	}
	t.resume = now + pauseAfter(t.failures).Milliseconds()
	t.failures++
}

// endPause is called after a success.
func (t *Timers) endPause() {
	if t.failures > 0 {
		t.cfg.Log.Info("timers deliver again")
		t.failures, t.resume = 0, 0
	}
}

// recalls are the recalled messages that may still be delivered, by topic and id.
type recalls map[string]recall

type recall struct {
	until int64 // ms
	hash  int32 // of the topic
	used  bool  // the message was found
}

// add returns false if the message was recalled before.
func (c recalls) add(key []byte, until int64, hash int32) bool {
	if _, ok := c[string(key)]; ok {
		return false
	}
	c[string(key)] = recall{until: until, hash: hash}
	return true
}

// match reports whether a message was recalled.
func (c recalls) match(p *parkedTimer) bool {
	if len(c) == 0 || p.id == nil {
		return false
	}
	key := string(p.topic) + "+" + string(p.id)
	x, ok := c[key]
	if ok {
		x.used = true
		c[key] = x
	}
	return ok
}

// expire removes the recalls whose time is over, and calls f for those whose message did
// not exist.
func (c recalls) expire(now int64, f func(hash int32)) {
	for key, x := range c {
		if x.until < now {
			delete(c, key)
			if !x.used {
				f(x.hash)
			}
		}
	}
}
