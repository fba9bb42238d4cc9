package consume

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// snapshot implements [source]. The topic looks like a queue that begins at offset 0 and has the cached
// messages, followed by those at the brokers.
func (s *poppedTopic) snapshot() snapshot {
	x := s.newSnapshot(s.cache, s.calls)
	rest, answered, err := s.src.State()
	if s.c.names != nil {
		err = cmp.Or(err, s.c.names.Err())
	}
	x.next, x.max = int64(x.cached), int64(x.cached)+rest
	x.answeredAt, x.err, x.failing = answered, cmp.Or(err, s.requests.recentlyDenied()), err != nil
	// Brokers do not count the ordered queues that members have.
	hasCount := s.src.Traits().ReportsLag
	x.maxUnknown = time.Since(answered) >= pullDeadline || x.err != nil || s.c.role.orderly || !hasCount
	if s.c.role.orderly {
		x.mayWait = !hasCount || slices.ContainsFunc(s.receipts(), func(r *receipt) bool { return r.holdsBack.Load() })
	} else {
		x.mayWait = !hasCount && x.calls.Blocked == rocketmq.StuckNoFreeHandler
	}
	switch {
	case s.cache.Stopped():
		x.wait = waitNothing
	case x.err != nil:
		x.wait = waitBackoff
	case x.byKey && s.cache.Full():
		x.wait = waitRoom
	}
	return x
}

// held counts by broker the messages whose last request has not got its response.
func (s *poppedTopic) held() map[string]int {
	counts := map[string]int{}
	for _, r := range s.receipts() { // first, because messages move from there to the requests
		open := 0
		for i := range r.open {
			if r.handle(i) != nil {
				open++
			}
		}
		counts[r.last.Queue.Broker] += max(open, 1) // A listed page may be about to add its last request.
	}
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	for broker, p := range s.requests.pending {
		counts[broker] += p.acks + p.changes
	}
	return counts
}

// completeReport corrects the report of the whole topic. While the member asks for messages, it returns one
// for each broker whose requests fail, in place of one that would blame all brokers.
func (s *poppedTopic) completeReport(whole *wire.QueueReport, x *snapshot, now time.Time) (failing []wire.QueueReport) {
	if whole.Reason == "" && !x.calls.Busy.IsZero() && x.calls.Blocked == rocketmq.StuckNoFreeHandler {
		// It asks for no messages, so only the reader of the report knows whether some wait.
		whole.Reason, whole.For = string(rocketmq.StuckHandler), now.Sub(x.calls.Busy).Milliseconds()
	}
	blamed := whole.Reason == string(rocketmq.StuckBroker)
	if x.paused || x.calls.Blocked != "" && !blamed {
		return nil
	}
	for _, f := range s.src.Failures() {
		r := *whole
		if errors.Is(f.Err, groupcheck.ErrLeftToOthers) {
			continue // The report of the whole topic says that.
		}
		r.Broker, r.Reason, r.For, r.Error = f.Broker, string(rocketmq.StuckBroker), now.Sub(f.Since).Milliseconds(), errorText(f.Err)
		failing = append(failing, r)
	}
	if blamed && failing != nil {
		whole.Reason = ""
	}
	return failing
}

// blockages implements [source].
func (s *poppedTopic) blockages() (_ *dispatch.Feed, all []dispatch.Blockage) {
	for _, r := range s.receipts() {
		p, i := r.page, r.page.Lowest()
		if i < len(p.Views) && p.Begun(i) && r.handle(i) != nil &&
			!slices.ContainsFunc(all, func(b dispatch.Blockage) bool { return b.View.Queue == r.last.Queue }) {
			all = append(all, s.calls.Blockage(p.Message(i)))
		}
	}
	return s.calls, all
}
