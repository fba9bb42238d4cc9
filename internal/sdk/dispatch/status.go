package dispatch

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// Status is what happens to the messages of a feed.
type Status struct {
	Busy         time.Time            // when the oldest running call began; zero: none runs
	Suspended    bool                 // after a failure, or while messages are postponed
	Until        time.Time            // the end of that; zero: when a dead letter is stored
	Failure      error                // nil unless the suspension follows a failure
	Since        time.Time            // of the first failure in an ordered lane
	Postponed    int                  // messages
	Postponement Postponement         // the oldest of them
	Occupied     Postponement         // with StuckNoFreeHandler: the oldest, if most workers have postponed messages
	Blocked      rocketmq.StuckReason // why no worker takes messages, "" if one could
	Filling      bool                 // no call has messages of the feed, because they wait for their batch to fill

	// These are set if the messages are sorted by key. With order, the suspension is about Key.
	Key         string // of the first message that is not done
	KeyBound    bool   // there are free workers, but all cached messages wait for others of their key
	FailingKeys int
}

// Status returns that of the feed.
func (f *Feed) Status() (s Status) {
	key, keyed := laneID{}, false
	if m := f.Cache.First(); m.Page != nil {
		key.page = m.Page.Lane
		key.key, keyed = m.Page.Key(m.Index)
	}
	for _, h := range f.handlers() {
		h.addStatus(&s, f, key, keyed)
	}
	return s
}

func (h *Handler) addStatus(s *Status, f *Feed, key laneID, keyed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.waiting {
		s.Blocked = rocketmq.StuckRate
	} else if h.active >= h.limit && s.Blocked == "" {
		s.Blocked, s.Occupied = rocketmq.StuckNoFreeHandler, h.occupiedLocked()
	}
	all := h.lanes[f]
	if all == nil {
		return
	}
	s.Filling = s.Filling || h.fillingLocked() && all.ready && len(all.workers) == 0
	l, waiting := all, false
	for k := range all.all() {
		for _, w := range k.workers {
			w.noteIfOlder(&s.Busy)
			if p := w.pause.Load(); p.lasts() {
				s.Suspended, s.Until = true, p.until
				s.addPause(p, f)
			}
		}
		if p := k.failure.pause; p.lasts() {
			s.addPause(p, f)
		}
		waiting = waiting || k.ready
		switch {
		case k.parent == nil || !k.suspended && !k.failure.pause.lasts():
		case f.byKey:
			s.FailingKeys++
		case l == all || l.failure.pause != nil:
			// Each lane stands for a queue. The status shows one of them, and prefers a failed lane to a postponed one.
			l = k
		}
	}
	if k := all.keys[key]; keyed && (k != nil || h.sub.PerKey > 0) { // A direct call has no lane of its key.
		l, s.Key, s.KeyBound = cmp.Or(k, l), key.key, !waiting && h.active < h.limit
	}
	switch p := l.failure.pause; {
	case p.lasts():
		s.Suspended, s.Until = true, p.until
	case l.suspended:
		s.Suspended, s.Until, s.Failure = true, l.until, l.failure.err
		s.Since = l.failure.since
	}
}

func (s *Status) addPause(p *pause, f *Feed) {
	if p.mixed != nil {
		s.Postponed += p.mixed.messagesOf(f)
	} else {
		s.Postponed += p.messages
	}
	s.Postponement.keepOldest(p.Postponement)
}

// Load is how much more a handler could do.
type Load struct {
	Workers, Free int
	Lanes         int // that wait for a worker
	Batch         int // messages in a call
	BatchWait     time.Duration
	Share         time.Duration // of the rate, for one message; 0: no limit
}

// Load returns that of the handler.
func (h *Handler) Load() Load {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := Load{Workers: h.limit, Free: h.limit - h.active, Lanes: h.ready.Len(), Batch: int(h.batch.Load()), BatchWait: h.fill.longest}
	if r := h.rate.Load(); r != nil {
		l.Share = r.share
	}
	return l
}

// WaitsForKeys reports whether the feed's messages are sorted by key, and workers are free for further keys.
func (f *Feed) WaitsForKeys() bool {
	return slices.ContainsFunc(f.handlers(), func(h *Handler) bool {
		if !h.hasKeys(f) {
			return false
		}
		load := h.Load()
		return load.Free > load.Lanes
	})
}

// Waiting counts the messages that wait for a worker, in a feed that has a Handler and no lanes of keys.
func (f *Feed) Waiting() int {
	f.Handler.mu.Lock()
	defer f.Handler.mu.Unlock()
	return f.lane.waiting()
}

// A Bottleneck is what limits an ordered feed.
type Bottleneck struct {
	Width  int    // how many of its cached messages can be in calls at once
	Turn   int    // how many get a worker in a row, if there are more feeds than workers
	HotKey string // with order by key: it has two thirds of them, and a later message of another key is done
}

// Bottleneck returns that of the feed.
func (f *Feed) Bottleneck() Bottleneck {
	h := f.Handler
	if h == nil {
		return Bottleneck{Width: 1}
	}
	load := h.Load()
	b := Bottleneck{Width: load.Batch}
	if f.byKey {
		keys, hot := f.waitingKeys()
		if b.HotKey = hot; hot == "" {
			b.Width *= min(keys, load.Workers)
		}
		return b
	}
	h.mu.Lock()
	shared := len(h.lanes) > h.limit
	h.mu.Unlock()
	if shared {
		for _, p := range f.Cache.Pages() {
			b.Turn = max(b.Turn, len(p.Views))
		}
	}
	return b
}

// waitingKeys returns the number of keys with unfinished messages, and Bottleneck.HotKey.
func (f *Feed) waitingKeys() (keys int, hotKey string) {
	waiting, total, passed := map[string]int{}, 0, false
	for _, p := range f.Cache.Pages() {
		for i := range p.Views {
			switch key, known := p.Key(i); {
			case !known:
			case p.Finished(i):
				passed = passed || total > 0 && key != hotKey
			default:
				if total == 0 { // the oldest message is of the key that is furthest behind
					hotKey = key
				}
				waiting[key]++
				total++
			}
		}
	}
	if !passed || 3*waiting[hotKey] < 2*total {
		hotKey = ""
	}
	return len(waiting), hotKey
}

// A Blockage is what happens to the first unfinished message of a queue.
type Blockage struct {
	cache.Message
	Key string

	Busy      time.Time // of the oldest call at its page; zero: there is none
	Goroutine uint64    // of that call

	Postponement Postponement // of the message

	// These are set if the message has failed, or was postponed, in an ordered lane.
	Failed   bool
	Attempts int
	Err      error
	Since    time.Time // its first failure
	Until    time.Time // its next attempt
	Storing  bool      // it is on its way to the dead letters

	resume func()
}

// Blockage describes a message.
func (f *Feed) Blockage(m cache.Message) Blockage {
	b := Blockage{Message: m, Key: m.View.ShardingKey}
	if key, ok := m.Page.Key(m.Index); ok {
		b.Key = key
	}
	for _, h := range f.handlers() {
		h.describe(f, &b)
	}
	return b
}

func (h *Handler) describe(f *Feed, b *Blockage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.laneOfLocked(f, b.Page)
	if l == nil {
		return
	}
	workers := l.workers
	if k := l.keys[laneID{b.Page.Lane, b.Key}]; h.sorts(l) && k != nil {
		l, workers = k, slices.Concat(workers, k.workers)
	}
	if x, suspension := l.failure, l.suspensions; x.of(b.View) {
		b.Failed, b.Attempts, b.Err, b.Since, b.Until, b.Storing = true, x.view.Attempt, x.err, x.since, l.until, x.storing
		b.resume = func() { h.resume(l, suspension) }
		if x.pause.lasts() {
			b.Postponement = x.pause.Postponement
		} else if x.pause != nil {
			b.Failed = false // Its call hangs.
		}
	}
	for _, w := range workers {
		if p := w.pause.Load(); p.lasts() && (p.isOf(b.Message) || p.mixed.has(b.Message)) {
			b.Postponement = p.Postponement
		}
		if w.hasPage(b.Page) && b.Page.Begun(b.Index) && w.noteIfOlder(&b.Busy) {
			b.Goroutine = w.goroutine.Load()
		}
	}
}

// skipRequest asks the worker that comes to a message to give it up.
type skipRequest struct {
	view *rocketmq.MessageView
	out  Outcome
}

func (s *skipRequest) is(v *rocketmq.MessageView) bool {
	return v.Offset == s.view.Offset && v.OffsetID == s.view.OffsetID
}

// Skip asks the lane of a message that has failed to give it up, as after its last attempt. withdraw ends the
// request, and reports whether the lane had not taken it up. A feed has one request at a time.
func (f *Feed) Skip(b Blockage, out Outcome) (withdraw func() bool) {
	request := &skipRequest{b.View, out}
	f.skip.Store(request)
	b.resume()
	return func() bool { return f.skip.CompareAndSwap(request, nil) }
}

// Stack returns the frames of the handler in the stacks of all goroutines, without those of the consumer.
func (b *Blockage) Stack(stacks []byte) string {
	header := fmt.Appendf(nil, "goroutine %d ", b.Goroutine)
	for stack := range bytes.SplitSeq(stacks, []byte("\n\n")) {
		if before, _, ok := bytes.Cut(stack, []byte("/dispatch.(*Handler).Call")); ok && bytes.HasPrefix(stack, header) {
			return string(stack[:bytes.LastIndexByte(before, '\n')])
		}
	}
	return ""
}
