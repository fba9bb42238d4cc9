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
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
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
	delays  delayCheck
	pending *run.Gate   // messages that wait or are on their way
	closing atomic.Bool // requests no longer wait for a silent broker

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
	errText    string // of out.Err, if dead letters get reasons
	awaited    bool   // an ordered lane or an operator waits for it
	counted    bool   // in from.storing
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
	r.delays.samples = make(map[sampleKey]delaySample)
	return r
}

func (r *retrier) newFailed(e *entry, c *cache.Cache, m cache.Message, o Outcome) *failed {
	f := &failed{Message: m, from: e, cache: c, out: o}
	if r.reasons && o.Next.Kind == retrypolicy.DeadLetter && o.Err != nil {
		f.errText = propertyValue(fmt.Sprint(o.Err)) // which survives an Error method that panics
	}
	return f
}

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
	if store := f.from.deadLetter; store != nil {
		f.endTurn()
		return store(ctx, f.Message)
	}
	f.overdue = nil
	rt := r.c.cfg.Runtime
	var why reason
	if f.out.Next.Kind == retrypolicy.DeadLetter {
		why.decodeFailure = propertyValue(f.out.DecodeFailure)
	}
	if why.decodeFailure == "" {
		why.text = f.errText
	}
	err := rt.AcrossElection(ctx, f.from.topic.replicated(f.host()), func() error { return r.storeOnce(ctx, f, why, why == reason{} && !f.prefersCopy()) })
	if err != nil && why != (reason{}) { // the copy may be too large or forbidden, and the log has the reason
		err = r.storeOnce(ctx, f, reason{}, true)
	}
	// The route of a new retry topic may be from before all brokers had registered it.
	if route := r.topic.route.Load(); err == nil && route != nil && route.MasterOf(f.host()) == "" {
		rt.RefreshRoute(r.topic.wireName)
	}
	return err
}

// storeOnce asks one broker after the other to store a copy. With sendBack, the message's own is first asked to
// make that itself (code 36). It cannot if the record is one of a static topic, which may be in the log of the
// broker that had the queue before, or that of a packed batch, which has other messages, too.
func (r *retrier) storeOnce(ctx context.Context, f *failed, why reason, sendBack bool) error {
	defer f.endTurn()
	sendBack = sendBack && !f.from.topic.static() && !view.Unpacked(f.Meta().SysFlag) && !view.OpensLiteTopic(f.View)
	err := errNoRetryBroker
	targets := r.targets(f)
	for _, b := range targets {
		if sendBack && b.Name == f.host() {
			if err = r.call(ctx, f, b, targets, r.sendBack(ctx, f, b)); err == nil {
				r.stored(f, b)
				return nil
			}
			r.c.log.Debug("message not sent back, sending a copy", "message", f.View, "err", err)
			if e, ok := errors.AsType[*remoting.ConnError](err); ok && e.Op == "dial" {
				continue
			}
		}
		if err = r.call(ctx, f, b, targets, r.copyOf(ctx, f, b, why)); err == nil {
			r.stored(f, b)
			return nil
		}
		r.c.log.Debug("copy for the retry topic not stored", "message", f.View, "addr", b.Master(), "err", err)
	}
	return err
}

// prefersCopy reports whether the broker should not make the copy: it would count an attempt, could not decode
// the record either, or has a limit of attempts that does not apply. For a popped retry, it would name the retry topic as the
// original one.
func (f *failed) prefersCopy() bool {
	popped := f.from.isPopped() || f.from.topic.origin != nil
	return f.out.Next.Kind == retrypolicy.Return || f.Meta().Undecoded || f.awaited || popped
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

func (r *retrier) sendBack(ctx context.Context, f *failed, b client.Broker) *wire.Command {
	h := &wire.SendBackRequest{
		Offset: f.Meta().LogOffset, Group: r.c.Group(), BrokerName: f.host(),
		OriginMsgID: f.View.OffsetID, OriginTopic: f.from.topic.wireName, MaxReconsumeTimes: int32(max(r.policy.MaxAttempts-1, 0)),
	}
	if f.out.Next.Level == 0 { // Otherwise the broker goes by the attempt.
		h.DelayLevel = r.levelAt(ctx, f, b)
	}
	if r.c.cfg.Runtime.Lacks(b.Master(), release.OptionalRetryLimit) {
		h.HasMax = true
		h.MaxReconsumeTimes = r.attemptsAt(ctx, b) - 1
	}
	return &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: h}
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

// levelAt returns the delay level of a message's copy at a broker, or -1 for a dead letter.
func (r *retrier) levelAt(ctx context.Context, f *failed, b client.Broker) int32 {
	switch next := f.out.Next; {
	case next.Kind == retrypolicy.DeadLetter && !next.LeftToBroker:
		return -1
	case next.Level != 0:
		return next.Level
	}
	return r.currentRules(ctx, f.from.topic, b.Name).levels.AtLeast(f.out.Delay)
}

// stored is called when a broker has taken the copy of a message.
func (r *retrier) stored(f *failed, b client.Broker) {
	if f.out.Next.Kind == retrypolicy.Copy {
		r.expect(b.Name, r.knownRules(f.from.topic, b.Name), f.View, f.out)
	}
}
