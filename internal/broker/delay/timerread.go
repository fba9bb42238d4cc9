package delay

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/broker/store/timer"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// readAtOnce is how many messages are read before those that are due get a turn.
const readAtOnce = 200

// read adds messages that have arrived to the timer log. more reports whether others
// follow. If ok is false, the service has to wait.
func (t *Timers) read(ctx context.Context) (more, ok bool) {
	st, log := t.cfg.Store, t.cfg.Log
	offset := t.files.State().Queue
	for n := 0; ctx.Err() == nil; n++ {
		at, u, found := st.NextUnit(wire.TopicTimer, 0, offset)
		if at != offset {
			log.Warn("timers continue at another offset: messages were removed with old files, or the saved offset was too high", "offset", offset, "now", at)
			offset = at
			t.files.MarkRead(offset, 0)
		}
		if !found {
			return false, true
		}
		if n == readAtOnce {
			return true, true
		}
		end, done := u.Phy+int64(u.Size), true
		if !st.Record(u, func(rec *wire.Record) { end, done = t.enqueue(rec, u) }) {
			log.Error("skipping a timer message that cannot be read", "offset", offset, "phy", u.Phy)
		}
		if !done {
			return true, false
		}
		offset++
		t.files.MarkRead(offset, end)
	}
	return false, false
}

// enqueue adds a message to the timer log, or delivers it if it is late. logEnd is the
// commit log's position after everything that was written. If done is false, the message
// has to be tried again.
func (t *Timers) enqueue(rec *wire.Record, u cq.Unit) (logEnd int64, done bool) {
	logEnd = u.Phy + int64(u.Size)
	t.readUntil = rec.StoreTime
	p := readParked(rec)
	if p.problem != "" {
		t.cfg.Log.Error("skipping a timer message that cannot be delivered", "offset", rec.QueueOffset, "phy", u.Phy, "why", p.problem)
		return logEnd, true
	}
	if p.recalls != nil { // it says when its slot begins, but is needed until that ends
		p.due = t.files.SlotOf(p.due) + t.precision()
	}
	if t.files.Done(rec.QueueOffset, p.due) {
		return logEnd, true
	}
	now := t.cfg.Clock.Now().UnixMilli()
	if state := t.files.State(); p.due < state.Time || p.due == state.Time && rec.QueueOffset <= state.Last {
		if p.due <= now {
			return t.deliverLate(rec, u, &p)
		}
		t.files.Rewind(p.due)
	}
	precision := t.precision()
	x := timer.Unit{Magic: timer.MagicDefault, EnqueueTime: now / precision * precision, Phy: u.Phy, Size: u.Size, TopicHash: wire.JavaHash(p.topic)}
	slot := t.files.SlotOf(p.due)
	if window := t.window(); slot-x.EnqueueTime >= window {
		x.Magic |= timer.MagicRoll
		// Leave a good part of the time for the next slot.
		if slot-x.EnqueueTime-window < window/precision/3*precision {
			window = window / precision / 2 * precision
		}
		slot = x.EnqueueTime + window
	}
	if p.recalls != nil {
		x.Magic |= timer.MagicDelete
	}
	x.Delay = int32(slot - x.EnqueueTime)
	if err := t.files.Add(x); err != nil {
		t.pause(now, p.due, store.PutResult{Err: err})
		return logEnd, false
	}
	t.counts.add(p.topic, x.TopicHash, countOf(x.Magic))
	return logEnd, true
}

// deliverLate delivers a message that arrived after its time.
func (t *Timers) deliverLate(rec *wire.Record, u cq.Unit, p *parkedTimer) (logEnd int64, done bool) {
	logEnd = u.Phy + int64(u.Size)
	if p.recalls != nil {
		return logEnd, true
	}
	m := readyTimer{due: p.due, offset: rec.QueueOffset, phy: u.Phy, size: u.Size, magic: timer.MagicDefault, enqueue: neverEnqueued}
	res, ok := t.unpark(rec, &m)
	return max(logEnd, res.End), ok
}

// neverEnqueued is Apache's value of TIMER_ENQUEUE_MS for a message that arrived late.
const neverEnqueued = int64(1<<63 - 1)

// countOf returns what a unit adds to the number of messages that wait.
func countOf(magic int32) int64 {
	if magic&timer.MagicDelete != 0 {
		return -1
	}
	return 1
}

// load takes slots from the files until the earliest message is known.
func (t *Timers) load() {
	for {
		slot, ok := t.files.Next()
		if !ok || t.ready.Len() > 0 && t.ready.First().due <= slot {
			return
		}
		t.units = t.files.TakeNextSlot(t.units[:0])
		for i := range t.units {
			t.loadUnit(&t.units[i])
		}
		if cap(t.units) > readAtOnce {
			t.units = nil // a slot may have had very many
		}
	}
}

// loadUnit reads the message of a unit, and notes when it is due or which message it
// recalls.
func (t *Timers) loadUnit(u *timer.Unit) {
	m := readyTimer{phy: u.Phy, size: u.Size, magic: u.Magic, enqueue: u.EnqueueTime}
	problem := "its record is not in the log"
	done, recall := false, false
	t.cfg.Store.Record(cq.Unit{Phy: u.Phy, Size: u.Size}, func(rec *wire.Record) {
		if string(rec.Topic) != wire.TopicTimer || rec.PhyOffset != u.Phy {
			problem = "the log has another record in its place"
			return
		}
		p := readParked(rec)
		if problem = p.problem; problem != "" {
			return
		}
		m.offset, m.due = rec.QueueOffset, p.due
		if u.Magic&timer.MagicRoll != 0 {
			m.due = u.Time() + t.precision()
		} else if p.recalls != nil {
			if !t.recalled.add(p.recalls, m.due+2*t.precision(), u.TopicHash) {
				t.counts.add(nil, u.TopicHash, 1) // recalled twice, counted once
			}
			recall = true
			return
		}
		done = t.files.Done(m.offset, m.due)
		if t.timer.Reversal > 0 {
			m.due = t.periodStart(m.due-1) + t.period()
			m.reversed = true
		}
	})
	switch {
	case problem != "":
		t.cfg.Log.Error("skipping a timer message that cannot be delivered", "phy", u.Phy, "why", problem)
		t.counts.add(nil, u.TopicHash, -countOf(u.Magic))
	case done:
		t.counts.add(nil, u.TopicHash, -countOf(u.Magic))
	case !recall:
		t.ready.Push(m)
	}
}
