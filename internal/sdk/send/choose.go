package send

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// anyQueue reports whether a record is distributed round-robin.
func (p *Pipeline) anyQueue(r *record) bool {
	return !ordered(r) && r.opts.Selector == nil && p.cfg.Selector == nil
}

// choose sets the queue of the next attempt of a record, or nil after an error.
func (p *Pipeline) choose(tb *table, r *record, failed history, now time.Time) (err error) {
	if tb.route.GRPC || r.opts.byLink && tb.links != nil {
		return p.chooseLink(tb, r, failed, now)
	}
	sel := r.opts.Selector
	if sel == nil {
		sel = p.cfg.Selector
	}
	lite := isLite(r.m)
	if lite {
		sel = nil
	}
	if !p.anyQueue(r) {
		tb = tb.forKeys()
	}
	// Whoever limits KeepQueues cares about order, and may have a key that only a selector or the caller knows.
	limited := 0 < p.cfg.KeepQueues && p.cfg.KeepQueues < Forever
	if hasKey(r.m) && !r.opts.Fixed || limited && !p.anyQueue(r) {
		p.warnIfKeysMove(tb, sel)
	}
	var i int
	switch {
	case r.opts.Fixed:
		if i, err = p.fixedQueue(tb, r); err == nil && r.m.LiteTopic != "" {
			err = checkHome(r.m, tb.refs[i], tb)
		}
	case sel != nil:
		if r.to, err = selectedQueue(sel, tb, r, failed); err == nil {
			p.warnIfNotHome(tb, r)
		}
		return err
	case hasKey(r.m):
		i = IndexOf(r.m, len(tb.queues))
	default:
		i = p.roundRobin(tb, r, tb.refs, failed, now)
	}
	if r.to = nil; err == nil {
		if r.to = tb.refs[i]; !lite || r.opts.Fixed {
			p.warnIfNotHome(tb, r)
		}
	}
	return err
}

// isLite reports whether a lite topic selects the queue of a message.
func isLite(m *rocketmq.Message) bool { return m.ShardingKey == "" && liteTopicOf(m) != "" }

// IndexOf returns which of n queues the key of a message selects by default.
func IndexOf(m *rocketmq.Message, n int) int {
	if isLite(m) {
		return wire.JumpIndex(liteTopicOf(m), n)
	}
	return wire.HashIndex(m.ShardingKey, n)
}

// checkHome refuses a queue of another broker than the home of a lite topic. That would split it.
func checkHome(m *rocketmq.Message, q *queue, tb *table) error {
	if home := tb.refs[wire.JumpIndex(liteTopicOf(m), len(tb.refs))]; home.Broker != q.Broker {
		return fmt.Errorf("%w: lite topic %q belongs to broker %s, not to queue %s; leave the choice to the producer", rocketmq.ErrInvalidMessage, liteTopicOf(m), home.Broker, q.Queue)
	}
	return nil
}

// BrokerOf returns the name of the broker to which the key of m leads. It returns "" if the
// message can go to any broker of its topic, or if that is not known without waiting.
func (p *Pipeline) BrokerOf(m *rocketmq.Message) string {
	tb := p.knownTable(m.Topic)
	if tb == nil || tb.route.GRPC || !hasKey(m) || tb.topic.selectorVaries.Load() {
		return ""
	}
	tb = tb.forKeys()
	if p.cfg.Selector == nil || isLite(m) {
		return string(tb.refs[IndexOf(m, len(tb.refs))].name)
	}
	r := p.newRecord(context.Background(), m, new(Options))
	defer p.recycle(r)
	r.async = true // a panic is left to the send
	q, err := selectedQueue(p.cfg.Selector, tb, r, nil)
	if err != nil {
		return ""
	}
	if again, _ := selectedQueue(p.cfg.Selector, tb, r, nil); again != q {
		tb.topic.selectorVaries.Store(true) // further questions would make it skip queues
		return ""
	}
	return string(q.name)
}

// KnownBrokers returns the number of brokers of a topic, or 0 if that is not known without waiting.
func (p *Pipeline) KnownBrokers(topic string) int {
	if tb := p.knownTable(topic); tb != nil {
		return max(len(tb.route.Brokers), len(tb.route.KeyedListed))
	}
	return 0
}

const (
	// stickyRun is the number of consecutive messages that a topic sends to one queue while it has a busy
	// broker. It is the same for all queues. Staying until a batch leaves would give the slowest broker the most.
	stickyRun = 32
	// stickyFor is how long a topic does that after it has last found a broker busy.
	stickyFor = time.Second
)

// nextTurn returns the counter for round-robin, and advances it.
func (t *topic) nextTurn(now time.Time) uint32 {
	turn := t.turn.Add(1) - 1
	if now.UnixNano() < t.stickyUntil.Load() {
		return turn / stickyRun
	}
	return turn
}

// roundRobin returns the index of the next queue in turn. It prefers brokers that respond, then those
// that are not avoided, and among these the ones with the fewest failures in this send. Brokers
// whose rejection was final come last.
func (p *Pipeline) roundRobin(tb *table, r *record, from []*queue, failed history, now time.Time) int {
	start := int(tb.topic.nextTurn(now) % uint32(len(from)))
	i, ok := leastFailed(from, start, failed, func(q *queue) bool { return r.mayMoveTo(q) && q.broker.usable(now, p.cfg.Attempt) })
	if !ok {
		i, ok = leastFailed(from, start, failed, r.mayMoveTo)
	}
	if !ok {
		i, ok = leastFailed(from, start, failed, r.waitsAt)
	}
	if !ok {
		i, _ = leastFailed(from, start, failed, func(*queue) bool { return true })
	}
	return i
}

func leastFailed(queues []*queue, start int, failed history, usable func(q *queue) bool) (best int, ok bool) {
	fewest := math.MaxInt
	for i, left := start, len(queues); left > 0 && fewest > 0; left-- {
		n, final, _ := failed.at(queues[i])
		if final {
			n += len(failed) // more failures than any other broker can have
		}
		if n < fewest && usable(queues[i]) {
			best, fewest, ok = i, n, true
		}
		if i++; i == len(queues) {
			i = 0
		}
	}
	return best, ok
}

// fixedQueue returns the index of the queue that the caller chose.
func (p *Pipeline) fixedQueue(tb *table, r *record) (int, error) {
	q, topic := r.opts.Queue, p.rt.Unwrap(r.m.Topic)
	switch {
	case q.Topic != "" && p.rt.Unwrap(q.Topic) != topic:
		return 0, fmt.Errorf("%w: queue %s is of another topic than the message", rocketmq.ErrInvalidMessage, q)
	case q.ID < 0:
		return 0, fmt.Errorf("%w: queue %s has a negative id", rocketmq.ErrInvalidMessage, q)
	}
	q.Topic = topic
	if i := slices.Index(tb.queues, q); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("%w: queue %s is not in the topic's route", rocketmq.ErrNoQueue, q)
}

// selectorError is the failure of a selector for one message.
type selectorError struct{ error }

// Unwrap returns what went wrong.
func (e *selectorError) Unwrap() error { return e.error }

// selectedQueue returns the queue that the selector chooses, or nil and an error. If the send has no
// caller that a panic could reach, that becomes its error.
func selectedQueue(sel selector.QueueSelector, tb *table, r *record, failed history) (*queue, error) {
	avoid := tb.downBroker()
	if len(failed) > 0 {
		avoid = failed[len(failed)-1].Queue.Broker
	}
	sel, from := tb.lineupFor(sel)
	var i int
	choose := func() (err error) {
		i, err = sel.Select(r.m, from.queues, avoid)
		return err
	}
	var err error
	if r.async {
		err = guard.Inline[rocketmq.PanicError](choose)
	} else {
		err = choose()
	}
	switch {
	case err != nil:
		return nil, &selectorError{fmt.Errorf("queue selector: %w", err)}
	case i < 0 || i >= len(tb.queues):
		return nil, &selectorError{fmt.Errorf("queue selector: index %d is outside of the %d queues", i, len(tb.queues))}
	}
	return from.refs[i], nil
}
