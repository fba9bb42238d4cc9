package send

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/selector"
)

// warnings is what a topic needs to log the cases in which a producer cannot keep the order of a key.
type warnings struct {
	keyedBy     atomic.Pointer[table] // the queues over which keys were last distributed
	timers      atomic.Bool
	notHome     atomic.Bool
	levels      atomic.Bool  // of delays, over gRPC
	deadLetters atomic.Bool  // sent over gRPC
	repeatAt    atomic.Int64 // as UnixNano
}

// warnEvery limits the warnings about repeated messages of a topic.
const warnEvery = time.Minute

// warnIfKeysMove is called when the queue of a sharding key is chosen from tb, by sel if that is not nil.
func (p *Pipeline) warnIfKeysMove(tb *table, sel selector.QueueSelector) {
	w := &tb.topic.warnings
	if w.keyedBy.Load() == tb {
		return
	}
	before := w.keyedBy.Swap(tb)
	if before == nil {
		return
	}
	_, was := before.lineupFor(sel)
	if _, is := tb.lineupFor(sel); !slices.Equal(was.queues, is.queues) {
		p.cfg.Handle.Logger.Warn("sharding keys move to other queues; consumers may handle newer messages of a key before older ones",
			"topic", tb.queues[0].Topic, "queuesBefore", len(before.queues), "queues", len(tb.queues))
	}
}

// warnIfNotHome is for a message that has its lite topic as a property, and its queue from something else. That is no
// error, because it may be forwarded to an ordinary topic.
func (p *Pipeline) warnIfNotHome(tb *table, r *record) {
	if w := &tb.topic.warnings; ordered(r) && liteTopicOf(r.m) != "" && !w.notHome.Load() && checkHome(r.m, r.to, tb) != nil && !w.notHome.Swap(true) {
		p.cfg.Handle.Logger.Warn("a sharding key or a given queue takes a message with the property __LITE_TOPIC away from the broker of that name; "+
			"if the topic is a parent, that breaks its order, and otherwise delete the property", "topic", r.to.Topic)
	}
}

// warnOfTimer is called before each request.
func (s *operation) warnOfTimer() {
	m := s.records[0].m
	if m.Delay.IsZero() || !hasKey(m) || !IsTimer(m) && !s.to.isLink() { // gRPC sends a level as a time
		return
	}
	if !s.tb.topic.warnings.timers.Swap(true) {
		s.p.cfg.Handle.Logger.Warn("messages that are due in the same second do not keep the order of their sharding key; "+
			"if that matters, use one DelayLevel for all of them, over remoting", "topic", s.to.Topic)
	}
}

// warnOfRepeat is called before a request without an answer is repeated. The broker may still store it,
// even after later messages.
func (s *operation) warnOfRepeat(now time.Time) {
	w := &s.tb.topic.warnings
	at := w.repeatAt.Load()
	if now.UnixNano() >= at && slices.ContainsFunc(s.records, ordered) && w.repeatAt.CompareAndSwap(at, now.Add(warnEvery).UnixNano()) {
		s.p.cfg.Handle.Logger.Warn("repeating ordered messages that got no answer; a second copy may be stored after later messages",
			"topic", s.to.Topic, "addr", s.to.addr)
	}
}
