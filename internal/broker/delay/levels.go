package delay

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// dueTolerance is how much later than its level's delay a message may be due.
const dueTolerance = time.Minute

// Levels delivers the messages with a delay level (ScheduleMessageService of Apache's
// broker). Each level is a queue of SCHEDULE_TOPIC_XXXX, whose units carry the time at
// which the message is due. One goroutine delivers the messages of all levels, the one
// that has been due for longest first, so messages of a level keep their order. A level
// whose message cannot be stored waits without delaying the others.
//
// As in Apache, a message that is due later than its level's delay from now is delivered
// at once: either the delay of the level or the machine's clock was changed. Unlike in
// Apache
//
//   - a difference of less than a minute is tolerated, so that a small correction of the
//     clock delivers nothing early,
//   - levels that were removed from messageDelayLevel are still delivered,
//   - a message that can never be stored is logged and skipped instead of blocking its
//     level for ever.
//
// All methods are safe for concurrent use, but Start and Stop must not run at the same
// time.
//
// Messages are delivered in the millisecond in which they are due. Apache looks for them every 100 ms.
type Levels struct {
	cfg     Config
	delays  []time.Duration // of level i+1
	offsets *Offsets
	runner  *rounds.Runner
	levels  atomic.Pointer[[]level] // by queue; nil before the first start
}

// level is one queue of the schedule topic. All fields but idle belong to the runner's
// goroutine.
type level struct {
	idle     atomic.Bool // waits for a message to arrive
	queue    int32
	offset   int64   // of the next message
	known    bool    // whether unit and due are those of the next message
	unit     cq.Unit // of the next message
	due      int64   // ms
	failures int
	resume   int64 // ms; not before, after a failure
}

// NewLevels returns a service that is stopped. delays are those of the levels, level 1
// first.
func NewLevels(cfg Config, delays []time.Duration, offsets *Offsets) *Levels {
	l := &Levels{cfg: cfg, delays: delays, offsets: offsets}
	l.runner = rounds.NewRunner(cfg.Clock, l.deliverDue)
	return l
}

// Park changes a message into the one that is stored until the delay of its level has
// passed. Levels above the highest one count as the highest one. The new properties are
// appended to dst, which is returned.
func (l *Levels) Park(dst []byte, m *store.Message, level int64) []byte {
	level = min(level, int64(len(l.delays)))
	// A timer would be a second delay.
	dst = wire.Properties(m.Properties).Without(dst, wire.PropDelay, wire.PropRealTopic, wire.PropRealQueueID,
		wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs)
	dst = wire.AppendProperty(dst, wire.PropDelay, strconv.FormatInt(level, 10))
	dst = wire.AppendProperty(dst, wire.PropRealTopic, m.Topic)
	dst = wire.AppendProperty(dst, wire.PropRealQueueID, strconv.Itoa(int(m.QueueID)))
	m.Topic, m.QueueID, m.Properties = []byte(wire.TopicSchedule), int32(level-1), dst
	return dst
}

// Start begins to deliver, from the offsets on. It does nothing if the service is running.
func (l *Levels) Start() {
	if l.runner.Running() {
		return
	}
	n := len(l.delays)
	for _, queue := range l.cfg.Store.Queues(wire.TopicSchedule) {
		n = max(n, int(queue)+1) // levels that were removed from the configuration
	}
	levels := make([]level, n)
	for i := range levels {
		levels[i].queue, levels[i].offset = int32(i), l.offsets.Offset(int32(i))
	}
	l.levels.Store(&levels)
	l.runner.Start()
}

// Stop stops the service and waits for its goroutine.
func (l *Levels) Stop() { l.runner.Stop() }

// Arrived is called for each record that can be read from the schedule topic. It does not
// block.
func (l *Levels) Arrived(queue int32) {
	levels := l.levels.Load()
	if levels == nil || int(queue) >= len(*levels) {
		return
	}
	if idle := &(*levels)[queue].idle; idle.Load() && idle.Swap(false) {
		l.runner.Ask()
	}
}

// Settle blocks until everything that is due has been delivered, or could not be stored.
func (l *Levels) Settle(ctx context.Context) error { return l.runner.Settle(ctx) }

// NextDue returns when the next message is due or will be tried again, as far as is known;
// false if none waits. changed is closed when that changes, or the service stops. It is
// nil if the service is stopped.
func (l *Levels) NextDue() (at time.Time, ok bool, changed <-chan struct{}) { return l.runner.Due() }

// Waiting returns how many messages have not been delivered.
func (l *Levels) Waiting() int64 {
	n, st := int64(0), l.cfg.Store
	for _, queue := range st.Queues(wire.TopicSchedule) {
		n += max(st.MaxOffset(wire.TopicSchedule, queue)-max(l.offsets.Offset(queue), st.MinOffset(wire.TopicSchedule, queue)), 0)
	}
	return n
}

// WaitingByTopic is like [Levels.Waiting] for each destination. It reads all messages that wait.
func (l *Levels) WaitingByTopic() map[string]int64 {
	st := l.cfg.Store
	counts := map[string]int64{}
	count := func(rec *wire.Record) {
		to, _ := rec.Properties.Lookup(wire.PropRealTopic)
		counts[string(to)]++
	}
	for _, queue := range st.Queues(wire.TopicSchedule) {
		for offset := l.offsets.Offset(queue); ; {
			at, unit, ok := st.NextUnit(wire.TopicSchedule, queue, offset)
			if !ok {
				break
			}
			st.Record(unit, count)
			offset = at + 1
		}
	}
	return counts
}

// HadDeliveries reports whether a message with a delay level was due when the newest
// message was stored.
func HadDeliveries(st *store.Store) bool {
	for _, queue := range st.Queues(wire.TopicSchedule) {
		if _, u, ok := st.NextUnit(wire.TopicSchedule, queue, 0); ok && u.Tags <= st.NewestTime() {
			return true
		}
	}
	return false
}

// deliverDue is a round of the goroutine: it delivers what is due, the earliest first.
func (l *Levels) deliverDue(ctx context.Context) (next int64) {
	levels := *l.levels.Load()
	for ctx.Err() == nil {
		now := l.cfg.Clock.Now().UnixMilli()
		var first *level
		for i := range levels {
			x := &levels[i]
			if x.resume <= now && l.findNext(x) && x.due <= now && (first == nil || x.due < first.due) {
				first = x
			}
		}
		if first == nil {
			break
		}
		l.deliver(first, now)
	}
	for i := range levels {
		if x := &levels[i]; x.known {
			if at := max(x.due, x.resume); next == 0 || at < next {
				next = at
			}
		}
	}
	return next
}

// findNext finds the next message of a level. It returns false if there is none.
func (l *Levels) findNext(x *level) bool {
	st := l.cfg.Store
	for !x.known {
		if x.idle.Load() {
			return false
		}
		at, u, ok := st.NextUnit(wire.TopicSchedule, x.queue, x.offset)
		if at != x.offset {
			l.cfg.Log.Warn("delay level continues at another offset: messages were removed with old files, or its saved offset was too high",
				"level", x.queue+1, "offset", x.offset, "now", at)
			x.offset = at
			l.offsets.Set(x.queue, at, 0)
		}
		if ok {
			x.known, x.unit, x.due = true, u, u.Tags
			// The current time and not that of the round: the message may have come since
			// the round began.
			now := l.cfg.Clock.Now().UnixMilli()
			if int(x.queue) < len(l.delays) && x.due > now+(l.delays[x.queue]+dueTolerance).Milliseconds() {
				x.due = now
			}
			break
		}
		// A message that arrives now either finds the mark, or is found here.
		x.idle.Store(true)
		if _, _, ok := st.NextUnit(wire.TopicSchedule, x.queue, x.offset); ok {
			x.idle.Store(false)
		}
	}
	return true
}

// deliver stores a copy of a level's next message in its destination, and moves on.
func (l *Levels) deliver(x *level, now int64) {
	var res store.PutResult
	problem := ""
	found := l.cfg.Store.Record(x.unit, func(rec *wire.Record) {
		var m store.Message
		if m, problem = unpark(rec); problem == "" {
			res = l.cfg.Put(&m)
		}
	})
	switch {
	case !found:
		problem = "its record is not in the log"
	case problem != "":
	case neverStorable(res):
		problem = res.Err.Error()
	case !res.Status.Stored():
		if x.failures == 0 {
			res.LogFailure(l.cfg.Log, "delayed message not delivered, trying again", "level", x.queue+1, "offset", x.offset, "status", res.Status, "err", res.Err)
		}
		x.resume = now + pauseAfter(x.failures).Milliseconds()
		x.failures++
		return
	}
	if problem != "" {
		l.cfg.Log.Error("skipping a delayed message that cannot be delivered", "level", x.queue+1, "offset", x.offset, "phy", x.unit.Phy, "why", problem)
	} else if x.failures > 0 {
		l.cfg.Log.Info("delay level delivers again", "level", x.queue+1, "offset", x.offset)
	}
	x.known, x.failures, x.resume = false, 0, 0
	x.offset++
	l.offsets.Set(x.queue, x.offset, res.End)
}
