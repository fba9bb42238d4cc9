package consume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// storesAtOnce limits the failed messages of one broker that are on their way.
// At a round trip of 20 ms that allows about 50,000 a second, see BenchmarkFailingBacklog.
const storesAtOnce = 1024

var errStillSilent = fmt.Errorf("%w: the broker does not respond", rocketmq.ErrTimeout)

var errNoRetryBroker = fmt.Errorf("%w: no broker to send it to is known", rocketmq.ErrUnavailable)

// A retrier stores failed messages in the retry topic or the dead letters. Each broker's messages have
// goroutines of their own, so that a dead one delays no other.
type retrier struct {
	c       *core
	topic   *topic // the group's retry topic; nil if it broadcasts
	policy  retrypolicy.Consumer
	reasons bool // dead letters get their last error
	book    rulebook
	pending *run.Gate   // failed messages that are queued or in flight
	closing atomic.Bool // set by wait, so that requests stop waiting for a silent broker

	mu       sync.Mutex // guards backlogs and their contents
	backlogs map[string]*backlog
}

type backlog struct {
	waiting fifo.Queue[*failed]
	running int
	// turn lets messages leave in the order in which they have failed. It is held from taking one
	// until its first request is in the output, or has to wait for a connection.
	turn run.Turn
}

// failed is a message on its way to the retry topic or the dead letters.
type failed struct {
	cache.Message
	from       *entry
	cache      *cache.Cache
	out        Outcome
	due        time.Time // of its next attempt, by [retrier.now]
	why        reason    // for its dead letter
	awaited    bool      // an ordered lane or an operator waits for it
	counted    bool      // in from.storing
	done       func(err error)
	endTurn    func()
	overdue    *client.LossCheck // of the last request of this store that has timed out
	storedLate atomic.Bool       // such a request has succeeded after all
}

func newRetrier(c *core, cfg HandlerConfig) *retrier {
	r := &retrier{c: c, reasons: cfg.Reasons, pending: run.NewGate(), backlogs: make(map[string]*backlog)}
	r.policy = retrypolicy.Consumer{
		Ordered:          c.role.orderly,
		Broadcast:        c.role.model == wire.Broadcasting,
		MaxAttempts:      cfg.MaxAttempts,
		Backoff:          cfg.Backoff,
		RetryUndecodable: cfg.RetryUndecodable,
	}
	r.book.byBroker = make(map[string]*brokerRules)
	return r
}

func (r *retrier) newFailed(e *entry, c *cache.Cache, m cache.Message, o Outcome) *failed {
	f := &failed{Message: m, from: e, cache: c, out: o, due: r.now().Add(o.Next.Pause)}
	if o.Next.Kind != retrypolicy.DeadLetter && !o.Next.MayBeLast {
		return f
	}
	f.why.decodeFailure = propertyValue(o.DecodeFailure)
	if f.why.decodeFailure == "" && r.reasons && o.Err != nil {
		f.why.text = propertyValue(fmt.Sprint(o.Err)) // which survives an Error method that panics
	}
	return f
}

// arrived returns the message as it has come from its broker.
func (f *failed) arrived() *rocketmq.MessageView { return f.Page.Message(f.Index).View }

// host returns the name of the broker that has the message.
func (f *failed) host() string { return f.from.topic.host(f.View.Queue) }

// add stores a message in the background, and then calls its done.
func (r *retrier) add(f *failed) {
	if !r.pending.Reenter() {
		return // the consumer has closed, and the message is redelivered
	}
	f.counted = f.from.storing != nil && f.from.storing.Reenter()
	host := f.host()
	r.mu.Lock()
	b := r.backlogs[host]
	if b == nil {
		b = &backlog{turn: run.NewTurn()}
		r.backlogs[host] = b
	}
	b.waiting.Push(f)
	start := b.running < storesAtOnce
	if start {
		b.running++
	}
	r.mu.Unlock()
	if start {
		r.c.group.Go(func(ctx context.Context) {
			for f := r.take(b); f != nil; f = r.take(b) {
				f.endTurn = sync.OnceFunc(b.turn.Release)
				err := r.store(ctx, f)
				f.endTurn()
				counted := f.counted // done may add the message again
				f.done(err)
				if counted {
					f.from.storing.Leave()
				}
				r.pending.Leave()
			}
		})
	}
}

// take returns the next message with the turn. If there is none, the calling goroutine must end.
func (r *retrier) take(b *backlog) *failed {
	b.turn.Take()
	r.mu.Lock()
	defer r.mu.Unlock()
	if b.waiting.Len() == 0 {
		b.running--
		b.turn.Release()
	}
	return b.waiting.Pop()
}

// wait blocks until no message is on its way, or ctx ends.
func (r *retrier) wait(ctx context.Context) {
	r.closing.Store(true)
	r.pending.Shut()
	_ = r.pending.Wait(ctx) // the others are redelivered
}

// store returns nil when a broker has stored the message.
func (r *retrier) store(ctx context.Context, f *failed) error {
	if store := f.from.deadLetter; store != nil && f.out.Next.Kind == retrypolicy.DeadLetter {
		f.endTurn()
		return store(ctx, f.Message)
	}
	f.overdue = nil
	rt := r.c.cfg.Runtime
	explained := f.why != reason{}
	err := rt.AcrossElection(ctx, f.from.topic.replicated(f.host()), func() error {
		return r.storeOnce(ctx, f, f.why, !explained && !f.prefersCopy())
	})
	if err != nil && explained { // the copy may be too large or forbidden, and the log has the reason
		err = r.storeOnce(ctx, f, reason{}, true)
	}
	// The route of a new retry topic may be from before all brokers had registered it.
	if route := r.topic.route.Load(); err == nil && route != nil && route.MasterOf(f.host()) == "" {
		rt.RefreshRoute(r.topic.wireName)
	}
	return err
}

// storeOnce asks one broker after the other to store a copy. With sendBack, the message's own is first asked to
// make that itself, if that is known to be safe; see sendback.go.
func (r *retrier) storeOnce(ctx context.Context, f *failed, why reason, sendBack bool) error {
	defer f.endTurn()
	err := errNoRetryBroker
	targets := r.targets(f)
	for _, b := range targets {
		level := r.levelAt(ctx, f, b)
		canSendBack := r.canSendBack(ctx, f, b, level)
		if sendBack && canSendBack && r.trustsSendBacks(ctx, f, b) {
			if err = r.call(ctx, f, b, targets, r.sendBack(ctx, f, b, level)); err == nil {
				return nil
			}
			r.c.log.Debug("message not sent back, sending a copy", "message", f.View, "err", err)
			if e, ok := errors.AsType[*remoting.ConnError](err); ok && e.Op == "dial" {
				continue
			}
			canSendBack = false
		}
		if err = r.call(ctx, f, b, targets, r.copyOf(ctx, f, b, level, why)); err == nil {
			return nil
		}
		r.c.log.Debug("copy for the retry topic not stored", "message", f.View, "addr", b.Master(), "err", err)
		if canSendBack && why == (reason{}) && r.sendBackInstead(ctx, f, b, level, err) {
			return nil
		}
	}
	return err
}

// call makes one request.
func (r *retrier) call(ctx context.Context, f *failed, b client.Broker, targets []client.Broker, req *wire.Command) error {
	if f.cache.Revoked() {
		return rocketmq.ErrRevoked // its next owner gets the message anyway
	}
	rt, addr := r.c.cfg.Runtime, b.Master()
	request := r.newRequest(f, b, targets)
	switch {
	case f.storedLate.Load():
		return nil
	case f.overdue != nil && f.overdue.Silent(request.loss.Target):
		return errStillSilent
	}
	if rt.Connected(ctx, addr) == nil {
		f.endTurn()
	}
	conn, err := r.c.dial(ctx, client.ConnID{Addr: addr})
	if err != nil {
		return err
	}
	wait, err := conn.BeginSupervised(ctx, time.Now().Add(r.c.requestTimeout()), b.Name, req, request)
	if f.endTurn(); err != nil {
		return err
	}
	answer, err := wait(ctx)
	if f.storedLate.Load() {
		return nil
	}
	if errors.Is(err, rocketmq.ErrTimeout) {
		f.overdue = &request.loss
	}
	if err != nil {
		return err
	}
	if isStored(answer.Code) {
		return nil
	}
	return rt.Refused(req.Code, addr, answer)
}

// attemptsAt returns how many attempts a message has, for a broker that has to be told. It is 0 if the group's limit
// is unknown and the broker can apply that by itself.
func (r *retrier) attemptsAt(ctx context.Context, b client.Broker) int32 {
	rt := r.c.cfg.Runtime
	attempts := r.policy.MaxAttempts
	if attempts == 0 {
		attempts = r.book.limits.Get(ctx, rt, r.c.Group(), b.Name, b.Master())
	}
	if attempts == 0 && rt.Lacks(b.Master(), release.OptionalRetryLimit) {
		attempts = client.DefaultAttempts
	}
	return int32(min(attempts, math.MaxInt32))
}

// targets returns the brokers to try: the message's own, whatever the route says, since it
// creates the topic when it needs it, then those of the retry topic that follow it. A message
// that is returned for other members goes to its own broker last. Those that are down come after all.
func (r *retrier) targets(f *failed) []client.Broker {
	var own, before, after []client.Broker
	host := f.host()
	if route := f.from.topic.route.Load(); route != nil && route.MasterOf(host) != "" {
		own = append(own, route.Brokers[host])
	}
	if route := r.topic.route.Load(); route != nil {
		for _, q := range route.Publish {
			switch {
			case q.ID != 0 || q.Broker == host:
			case q.Broker < host:
				before = append(before, route.Brokers[q.Broker])
			default:
				after = append(after, route.Brokers[q.Broker])
			}
		}
	}
	all := slices.Concat(own, after, before)
	if f.out.Next.Kind == retrypolicy.Return {
		all = slices.Concat(after, before, own)
	}
	var down []client.Broker
	all = slices.DeleteFunc(all, func(b client.Broker) bool {
		isDown := r.c.cfg.Runtime.Down(b.Master())
		if isDown {
			down = append(down, b)
		}
		return isDown
	})
	return append(all, down...)
}

// levelAt returns the delay level of a message's copy at a broker, 0 for none, or -1 for a dead letter.
func (r *retrier) levelAt(ctx context.Context, f *failed, b client.Broker) int32 {
	switch next := f.out.Next; {
	case next.IsTimed():
		return r.currentRules(ctx, f.from.topic, b.Name).levels.Step(f.due.Sub(r.now()))
	case next.Level != 0:
		return next.Level
	}
	return -1
}

// readsRetries reports whether the consumer pulls its group's retry topic.
func (r *retrier) readsRetries() bool { return r.topic != nil && r.topic.owner != nil }

// hasRetryQueue reports whether a copy would come back. A topic that does not exist yet is created by the copy, and one
// whose brokers are away still has its queues.
func (r *retrier) hasRetryQueue() bool {
	if !r.readsRetries() {
		return false
	}
	route := r.topic.route.Load()
	return route == nil || len(route.Brokers) == 0 || len(route.Readable)+len(route.Publish) > 0
}

// retryQueuesAt returns how many readable queues the retry topic has at a broker, and false if that is unknown.
func (r *retrier) retryQueuesAt(broker string) (n int, known bool) {
	route := r.topic.route.Load()
	if route == nil || route.MasterOf(broker) == "" {
		return 0, false
	}
	for _, q := range route.Readable {
		if q.Broker == broker {
			n++
		}
	}
	return n, true
}
