package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// popRequestAgain is when an acknowledgement that has failed is repeated.
const popRequestAgain = 500 * time.Millisecond

// popDeniedFor is how long Health shows that a request was not permitted.
const popDeniedFor = time.Minute

// popPendingChanges is how many retries and given back messages may wait for a broker before it is asked for no
// more messages. Each takes a request.
const popPendingChanges = 64

// popParallelChanges is how many changes of the invisible time are in flight for a topic at a broker. A member that
// closes during a backlog gives back some hundred messages.
const popParallelChanges = 128

// popAckBatch is how many acknowledgements are worth a request beside those in flight.
const popAckBatch = 4 * pop.MaxMessages

// popPending counts the finished messages whose last request a broker has not answered.
type popPending struct {
	acks, changes int
	slow          bool // the last acknowledgements have failed, or took longer than a tick
	throttled     bool
}

type popKind uint8

const (
	popAck popKind = iota
	popExtend
	popRetry
	popGiveBack
)

// popRequest is a request about one popped message.
type popRequest struct {
	kind  popKind
	d     *pop.Delivery
	pause time.Duration // of popRetry
	long  bool          // the pause has been too long for one request
	of    *receipt      // of popExtend, with the index of the message
	i     int
}

// popQueue has the requests that wait for the goroutine of a broker.
type popQueue struct {
	acks               []*pop.Delivery
	extensions, others []popRequest
}

// popRequests sends them, on a goroutine for each broker while it has some. Acknowledgements that
// come together during one round trip share the next request. Without order, a full batch of them does not wait for that.
type popRequests struct {
	s    *poppedTopic
	gate *run.Gate // these goroutines, and calls that receive

	mu       sync.Mutex          // guards all below
	byBroker map[string]popQueue // has a broker while its goroutine runs
	pending  map[string]popPending
	failure  error // of acknowledgements, since the gate was shut
	denied   error // the last lack of permission
	deniedAt time.Time
	closeBy  time.Time // the deadline of wait; zero before
}

// hasTime reports whether a request can be repeated before the consumer has to end.
func (r *popRequests) hasTime() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closeBy.IsZero() || time.Until(r.closeBy) > 2*popRequestAgain
}

func (r *popRequests) add(x popRequest) {
	switch x.kind {
	case popAck:
		r.updatePending(x.d.Queue.Broker, func(p *popPending) { p.acks++ })
	case popRetry, popGiveBack:
		r.updatePending(x.d.Queue.Broker, func(p *popPending) { p.changes++ })
	}
	r.enqueue(x)
}

// updatePending calls f, and throttles a broker that is behind. More messages from it would expire
// before they are acknowledged.
func (r *popRequests) updatePending(broker string, f func(p *popPending)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.pending[broker]
	f(&p)
	acks := max(int(r.s.topic.limits.Messages.Load()), pop.MaxMessages)
	if p.slow {
		acks = pop.MaxMessages
	}
	if behind := p.acks >= acks || p.changes >= popPendingChanges; behind != p.throttled {
		p.throttled = behind
		r.s.src.Throttle(broker, behind)
	}
	r.pending[broker] = p
}

// start calls f on a goroutine that is inside the gate. enter is a method of the gate. It returns false after
// the end of the consumer.
func (r *popRequests) start(enter func() bool, f func(ctx context.Context)) bool {
	if !enter() {
		return false
	}
	started := r.s.c.group.Go(func(ctx context.Context) {
		defer r.gate.Leave()
		f(ctx)
	})
	if !started {
		r.gate.Leave()
	}
	return started
}

// enqueue passes a request to the goroutine of its broker. After the end of the consumer, the message is redelivered.
func (r *popRequests) enqueue(x popRequest) {
	broker := x.d.Queue.Broker
	r.mu.Lock()
	q, running := r.byBroker[broker]
	switch x.kind {
	case popAck:
		q.acks = append(q.acks, x.d)
	case popExtend:
		q.extensions = append(q.extensions, x)
	default:
		q.others = append(q.others, x)
	}
	var batch []*pop.Delivery
	// Giving back the rest of an ordered page must not overtake the acknowledgements of its first messages.
	if len(q.acks) >= popAckBatch && !r.s.c.role.orderly {
		batch, q.acks = q.acks, nil
	}
	r.byBroker[broker] = q
	r.mu.Unlock()
	if batch != nil {
		r.start(r.gate.Reenter, func(ctx context.Context) { r.ack(ctx, broker, batch) })
	}
	if !running {
		r.start(r.gate.Reenter, func(ctx context.Context) { r.send(ctx, broker) })
	}
}

// take returns the requests that wait for a broker. If there are none, its goroutine has to end.
func (r *popRequests) take(broker string) (q popQueue, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q = r.byBroker[broker]
	if len(q.acks)+len(q.extensions)+len(q.others) == 0 {
		delete(r.byBroker, broker)
		return q, false
	}
	r.byBroker[broker] = popQueue{}
	return q, true
}

func (r *popRequests) send(ctx context.Context, broker string) {
	for {
		q, ok := r.take(broker)
		if !ok {
			return
		}
		r.ack(ctx, broker, q.acks)
		// One after the other, so that no extension replaces the time of a retry.
		for _, some := range [][]popRequest{q.extensions, q.others} {
			err := cmp.Or(run.EachLimited(ctx, popParallelChanges, some, r.change)...)
			if err != nil && ctx.Err() == nil {
				r.noteDenied(err)
				r.s.c.log.Warn("invisible time not changed, messages may come again earlier or later", "broker", broker, "err", err)
			}
		}
	}
}

// noteDenied keeps an error that says that the user lacks a permission. Apache's brokers want one for
// the retry topic here, although they deliver its messages without.
func (r *popRequests) noteDenied(err error) {
	if errors.Is(err, rocketmq.ErrNoPermission) {
		r.mu.Lock()
		r.denied, r.deniedAt = err, time.Now()
		r.mu.Unlock()
	}
}

// recentlyDenied returns that error, or nil if it is old.
func (r *popRequests) recentlyDenied() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.deniedAt) > popDeniedFor {
		return nil
	}
	return r.denied
}

func (r *popRequests) ack(ctx context.Context, broker string, all []*pop.Delivery) {
	if len(all) == 0 {
		return
	}
	var again []*pop.Delivery
	var failure error
	lost, began := 0, time.Now()
	errs := r.s.src.AckAll(ctx, all)
	for i, d := range all {
		var err error
		if errs != nil {
			err = errs[i]
		}
		switch {
		case err == nil:
		case rocketmq.IsRetryable(err) && !errors.Is(err, rocketmq.ErrHandle) && r.hasTime():
			again = append(again, d)
			continue
		default:
			lost, failure = lost+1, err
		}
		d.Free()
	}
	slow := len(again) > 0 || time.Since(began) > r.s.invisible/renewTicks
	r.updatePending(broker, func(p *popPending) { p.acks, p.slow = p.acks-len(all)+len(again), slow })
	r.s.wake() // memory is free
	if len(again) > 0 {
		r.start(r.gate.Reenter, func(ctx context.Context) { r.ackLater(ctx, again) })
	}
	if lost == 0 {
		return
	}
	r.noteDenied(failure)
	r.s.c.log.Warn("messages not acknowledged, they are redelivered", "broker", broker, "messages", lost, "err", failure)
	if !r.gate.IsOpen() {
		r.mu.Lock()
		r.failure = fmt.Errorf("acknowledging %d messages at broker %s: %w", lost, broker, failure)
		r.mu.Unlock()
	}
}

func (r *popRequests) ackLater(ctx context.Context, all []*pop.Delivery) {
	if clock.Sleep(ctx, clock.Real(), popRequestAgain) {
		for _, d := range all {
			r.enqueue(popRequest{kind: popAck, d: d})
		}
	}
}

// change changes the invisible time of a message. If that fails, the time before applies.
func (r *popRequests) change(ctx context.Context, x popRequest) (err error) {
	switch {
	case x.kind == popRetry:
		err = x.d.Extend(ctx, min(x.pause, retrypolicy.MaxInvisible))
	case x.kind == popGiveBack:
		err = x.d.GiveBack(ctx)
	case x.of.handle(x.i) != nil && r.s.within(x.d, renewLeft):
		err = x.d.Extend(ctx, r.s.invisible)
	}
	if x.kind != popExtend {
		if x.long && (x.pause > retrypolicy.MaxInvisible || err != nil) {
			r.hideAgain(x)
		} else {
			x.d.Free()
		}
		r.updatePending(x.d.Queue.Broker, func(p *popPending) { p.changes-- })
		r.s.wake()
	}
	if errors.Is(err, rocketmq.ErrHandle) {
		return nil // it is visible already
	}
	return err
}

// hideAgain continues a long pause when half of the invisible time has passed, so that a request may fail. It does not
// let the message be delivered in between, because that would use up an attempt.
func (r *popRequests) hideAgain(x popRequest) {
	wait := time.Until(x.d.Deadline()) / 2
	if wait < popRequestAgain || wait >= x.pause {
		x.d.Free()
		return
	}
	x.d, x.pause = x.d.Detach(), x.pause-wait
	r.s.calls.After(wait, func() { r.add(x) })
}

// wait waits until all requests are answered, and repeats acknowledgements until the deadline of ctx.
// It returns an error if acknowledgements were lost meanwhile.
func (r *popRequests) wait(ctx context.Context) error {
	r.mu.Lock()
	r.closeBy, _ = ctx.Deadline()
	r.mu.Unlock()
	r.gate.Shut()
	if err := r.gate.Wait(ctx); err != nil {
		return fmt.Errorf("acknowledging and giving back messages of topic %q at brokers %q: %w", r.s.topic.name, r.unanswered(), err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

// unanswered returns the brokers for which finished messages wait.
func (r *popRequests) unanswered() (brokers []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for broker, p := range r.pending {
		if p.acks+p.changes > 0 {
			brokers = append(brokers, broker)
		}
	}
	slices.Sort(brokers)
	return brokers
}
