package consume

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
)

const (
	// popAhead is how long handlers take for the messages that are fetched before a call is free.
	popAhead = 50 * time.Millisecond
	// popRefused is the pause after all brokers have refused.
	popRefused = time.Second
)

// A poppedTopic is the [source] for all queues of a topic. Its goroutine receives messages while handlers can
// start them soon, and owns the decision to give them back. pop_receipt.go has what follows.
type poppedTopic struct {
	entry
	consumer  *HandlerConsumer
	order     ordering
	cache     *cache.Cache
	calls     *dispatch.Feed
	invisible time.Duration
	requests  popRequests
	started   atomic.Bool // start has succeeded
	ended     atomic.Bool
	drained   chan struct{} // closed when a stopped topic has finished waiting for its polls
	closing   run.Once
	lastCall  atomic.Pointer[lastCall] // that is running; usually nil

	asked    atomic.Int64 // messages that running calls of Receive may bring
	receives atomic.Int64 // these calls
	backlog  atomic.Bool  // the last one brought all that it asked for
	// prioritized is set by the first message with a priority. Then calls do not overlap: their answers could
	// overtake each other, and brokers skip a queue that another request is reading.
	prioritized atomic.Bool

	mu    sync.Mutex            // guards pages and lanes
	pages []*receipt            // that are not finished, in the order of their arrival
	lanes map[string][]*receipt // the ordered ones of these

	// Only run uses these.
	receiving context.Context // of the calls of Receive
	halt      context.CancelFunc
	seen      counts        // of the topic, when perCall was computed
	perCall   time.Duration // what a worker needs for a message; 0: not known
	quick     int64         // messages that were handled since perCall was last unknown or above popAhead
}

func newPoppedTopic(o *popped, t *topic, key rocketmq.Queue) (*poppedTopic, error) {
	c := o.c
	cfg := pop.Config{
		Runtime: c.cfg.Runtime, Group: c.cfg.Group, Subscriptions: []pop.Subscription{{Topic: t.name, Expr: t.selector}},
		FromEarliest: c.cfg.Start.Kind() == rocketmq.PositionEarliest || t.isOverflow(), MaxAttempts: c.hc.MaxAttempts,
		Start: t.start, Logger: c.cfg.Logger,
		Protocol: o.protocol, Brokers: &o.brokers, OnFirstResponse: c.rebalanceSoon, Uncovered: c.uncovered,
	}
	var order ordering = unordered{}
	switch {
	case c.names != nil:
		order = byLiteTopic{c.names}
		cfg.Lite = true
		cfg.OnPollFailed = c.names.Interrupted
	case c.role.orderly:
		order = byQueue{}
	case t.perKey:
		order = perKey{}
	}
	src, err := pop.NewSource(cfg, c.role.orderly, t.limits.Budget)
	if err != nil {
		return nil, err
	}
	s := &poppedTopic{
		c: c.core, topic: t, key: key, consumer: c, src: src, order: order, cache: cache.New(c.handlers, &t.limits, 0),
		invisible: c.hc.Invisible, halt: func() {}, lanes: make(map[string][]*receipt), drained: make(chan struct{}),
	}
	if src.Traits().ServerMakesDeadLetters {
		s.deadLetter = s.forward
	}
	s.calls = c.newFeed(&s.entry, s.cache, true)
	s.requests = popRequests{s: s, gate: run.NewGate(), byBroker: make(map[string]popQueue), pending: make(map[string]popPending)}
	return s, nil
}

// wake makes the goroutine look whether there is room for more messages.
func (s *poppedTopic) wake() { run.Kick(s.calls.Changed()) }

// start makes sure that all brokers know where the group starts.
func (s *poppedTopic) start(ctx context.Context) error {
	if !s.requests.gate.Enter() {
		return nil
	}
	defer s.requests.gate.Leave()
	err := s.src.Start(ctx, s.invisible)
	if err == nil {
		s.started.Store(true)
	}
	return err
}

// run is the goroutine. It ends with the context of the handlers.
func (s *poppedTopic) run(context.Context) {
	tick := time.NewTicker(s.invisible / renewTicks)
	defer tick.Stop()
	for {
		over := s.takesNoMore()
		if s.src.Pause(over); over {
			s.halt()
			s.eachPage((*receipt).giveBackWaiting)
		} else {
			s.receiveMore()
		}
		select {
		case <-s.cache.Context().Done():
			return
		case <-s.calls.Changed():
		case <-tick.C:
			s.eachPage((*receipt).renew)
		}
	}
}

// takesNoMore reports whether messages that have not begun are given back.
func (s *poppedTopic) takesNoMore() bool { return s.ended.Load() || s.topic.paused.Load() }

// receiveMore starts as many calls of Receive as there is room for.
func (s *poppedTopic) receiveMore() {
	if s.receiving == nil || s.receiving.Err() != nil {
		s.receiving, s.halt = context.WithCancel(s.cache.Context())
	}
	ctx := s.receiving
	for {
		running := s.receives.Load()
		if running > 0 && !s.backlog.Load() {
			return
		}
		limit := min(s.room(), pop.MaxMessages)
		if limit <= 0 || running > 0 && limit < pop.MaxMessages {
			return
		}
		end, ok := s.src.Begin(int(running))
		if !ok {
			return
		}
		s.receives.Add(1)
		s.asked.Add(int64(limit))
		if !s.requests.start(s.requests.gate.Enter, func(context.Context) { s.receive(ctx, limit, end) }) {
			end()
			s.receives.Add(-1)
			s.asked.Add(-int64(limit))
			return
		}
	}
}

// receive makes one call of Receive. end is from [pop.Source.Begin].
func (s *poppedTopic) receive(ctx context.Context, limit int, end func()) {
	got, err := s.src.Receive(ctx, limit, s.invisible)
	if len(got) > 0 && got[0].Priority() != (rocketmq.Priority{}) {
		s.prioritized.Store(true)
	}
	s.backlog.Store(len(got) >= limit && !s.prioritized.Load())
	if len(got) > 0 {
		s.order.received(got, len(got) >= limit)
	}
	s.accept(got)
	if err != nil { // the source has logged it
		clock.Sleep(ctx, clock.Real(), popRefused)
	}
	s.asked.Add(-int64(limit))
	end() // first, or the next call would count one POP too few
	s.receives.Add(-1)
	s.wake()
}

// room returns how many more messages to ask for.
func (s *poppedTopic) room() int {
	asked := int(s.asked.Load()) // first: a message that arrives meanwhile must not count for neither
	if s.cache.Full() {
		return 0
	}
	free := int(s.topic.limits.Messages.Load() - s.cache.Count())
	return min(free, s.order.demand(s)) - asked
}

// ahead returns how many messages the workers have lately handled within popAhead. A few quick calls prove little,
// so it is at most the number of messages in the current series of quick calls. That doubles with each round trip.
func (s *poppedTopic) ahead(workers int) int {
	now := s.topic.stats.counts(time.Time{})
	if n := now.ok + now.failed - s.seen.ok - s.seen.failed; n > 0 && now.calls > s.seen.calls {
		s.perCall, s.seen = max(time.Duration((now.callTime-s.seen.callTime)/n), time.Microsecond), now
		s.quick += n
	}
	if s.perCall == 0 || s.perCall > popAhead {
		s.quick = 0
		return 0
	}
	return int(min(int64(workers)*int64(popAhead/s.perCall), s.quick, s.topic.limits.Messages.Load()))
}

// forgetRate stops fetching ahead until another call has ended, because a page has waited for long.
// Otherwise the member would receive again what it gives back.
func (s *poppedTopic) forgetRate() {
	if s.perCall > 0 && s.perCall <= popAhead {
		s.halt() // running calls of Receive ask for too much
	}
	s.perCall, s.quick = 0, 0
	s.seen = s.topic.stats.counts(time.Time{})
}

// receipts returns those of the pages that are not finished.
func (s *poppedTopic) receipts() []*receipt {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.pages)
}

func (s *poppedTopic) eachPage(f func(*receipt)) {
	for _, r := range s.receipts() {
		f(r)
	}
}

// stop implements [source].
func (s *poppedTopic) stop(why ending, drain time.Duration) bool {
	if s.ended.Swap(true) {
		return false
	}
	defer s.wake()
	if why == revoked {
		s.cache.Revoke()
		defer s.c.group.Go(s.release)
	}
	polling := s.src.StopPolls()
	mayNeedHandlers := polling || s.mustFinish()
	if mayNeedHandlers && why == closed && !s.topic.paused.Load() {
		s.eachPage((*receipt).giveBackWaiting)
	} else {
		s.calls.Stop()
	}
	if !s.c.group.Go(func(ctx context.Context) { s.drain(ctx, drain) }) {
		s.calls.Stop()
		close(s.drained)
	}
	return true
}

// mustFinish reports whether a page has to be finished before the member closes, or a running call of Receive may bring one.
func (s *poppedTopic) mustFinish() bool {
	receiving := s.src.Traits().ServerMakesDeadLetters && s.receives.Load() > 0 // first, because that call ends after it has added its pages
	return receiving || slices.ContainsFunc(s.receipts(), (*receipt).mustFinish)
}

// drain waits for the polls in flight, and for the pages that [receipt.mustFinish]. Then it stops the feed.
func (s *poppedTopic) drain(ctx context.Context, timeout time.Duration) {
	defer s.wake()
	defer close(s.drained)
	defer s.calls.Stop()
	began := time.Now()
	newCalls, retries := dispatch.HandoverLimits(timeout)
	ctx, cancel := context.WithTimeout(ctx, newCalls)
	defer cancel()
	s.src.Drain(ctx, s.accept)
	for !s.cache.Stopped() && s.mustFinish() {
		keepsFailing := time.Since(began) > retries && s.calls.Status().FailingKeys > 0
		if keepsFailing || !clock.Sleep(ctx, clock.Real(), skipLook) {
			return
		}
	}
}

// release runs beside the goroutine, which keeps the messages of running calls invisible.
func (s *poppedTopic) release(ctx context.Context) {
	limit, endLimit := context.WithTimeout(ctx, s.c.drainTimeout)
	defer endLimit()
	s.consumer.drainCalls(ctx, limit, &s.entry, s.cache, false)
	await(ctx, s.drained)
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.c.requestTimeout())
	defer cancel()
	_ = s.close(last) // what has failed is in the log
	s.c.released(s)
}

// close gives back what is not finished, and waits for the requests. The source has been stopped.
// The messages of calls that still run stay invisible until their time is over.
func (s *poppedTopic) close(ctx context.Context) error {
	return s.closing.Do(ctx, func() error {
		s.cache.Cancel(rocketmq.ErrRevoked)
		if l := s.lastCall.Load(); l != nil {
			l.End()
		}
		if s.cache.IsIdle() {
			s.eachPage((*receipt).giveBackAll)
		} else {
			s.eachPage((*receipt).giveBackWaiting)
		}
		return errors.Join(s.requests.wait(ctx), s.src.Close(ctx))
	})
}

// feed implements [source].
func (s *poppedTopic) feed() *dispatch.Feed { return s.calls }
