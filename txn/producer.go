package txn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// Producer sends messages in transactions. It has no asynchronous sends, and its messages are not ordered
// relative to the messages of other producers. It is safe for concurrent use.
//
// A message enters its queue when the broker learns of the commit. If that takes a check, later messages of its
// sharding key overtake it; Result.Unconfirmed and a warning in the log tell of that. If consumers depend on the
// order, put a version into each message, or use the outbox of package sqlmq. A commit that got no answer is left to a check instead
// of being repeated, because Apache's broker could deliver the message twice.
type Producer struct {
	cfg         config
	group       string
	hooks       []rocketmq.HookUnconfirmed
	inner       *producer.Producer
	pipe        *send.Pipeline // of inner
	rt          *client.Runtime
	log         *slog.Logger
	checks      *checks
	running     running
	unconfirmed *unconfirmed
	tasks       *run.Group
	proxied     sync.Once // of the warning about the proxy

	injector inject.Injector // nil except under testbroker.Explore

	behindProxy sync.Map // the topics for which keepChecksComing runs

	background   *run.Group // sends outcomes, see WithBackgroundCommit
	inBackground atomic.Int32
	commits      commits
}

// NewProducer returns a producer of the given group. All producers of a group must be
// able to answer checks about each other's transactions, so each service needs a group of its own.
// The default groups of this SDK and of Apache's clients are refused, because other services are in them.
//
// NewProducer does not wait for any server, but brokers learn about the producer right
// away, so that they can send checks. Closing the client closes the producer. All
// invalid options are reported together as [rocketmq.ErrInvalidOption].
func NewProducer(c *rocketmq.Client, group string, check Checker, opts ...Option) (*Producer, error) {
	h := bridge.Of(c)
	if h == nil {
		return nil, fmt.Errorf("%w: the client is nil", rocketmq.ErrInvalidOption)
	}
	cfg := defaultConfig()
	for _, o := range opts {
		if o != nil {
			o(&cfg)
		}
	}
	invalid := cfg.validate(check)
	if err := send.ValidateGroup(h, group); err != nil {
		invalid = errors.Join(fmt.Errorf("%w: group: %v", rocketmq.ErrInvalidOption, err), invalid)
		group = wire.GroupGoProducer // producer.New only has to check the other options
	} else if group == wire.GroupDefaultProd || group == wire.GroupDefaultCons || group == wire.GroupGoProducer {
		invalid = errors.Join(fmt.Errorf("%w: group: every service that names no group is in %s, and could roll back the transactions of this one; "+
			"give the service a group of its own", rocketmq.ErrInvalidOption, group), invalid)
	}
	inner, err := producer.New(c, append(cfg.producer, producer.WithGroup(group))...)
	if invalid != nil {
		if inner != nil {
			_ = inner.Close(context.Background()) // does not block: nothing was sent
		}
		return nil, errors.Join(invalid, err)
	}
	if err != nil {
		return nil, err
	}
	p := &Producer{
		cfg: cfg, inner: inner, pipe: send.Of(inner), rt: h.Runtime, log: h.Logger.With("producerGroup", group),
		group: group, hooks: bridge.HooksOf[rocketmq.HookUnconfirmed](h.Hooks),
		unconfirmed: newUnconfirmed(cfg.immunity),
		tasks:       run.NewGroup(context.Background()), background: run.NewGroup(context.Background()),
	}
	p.injector = inject.Of(h)
	p.checks = newChecks(p, check)
	if cfg.unprefixed {
		p.pipe.UnprefixGroup()
	}
	if err := p.pipe.HandleTransactions(&send.Transactions{Check: p.checks.receive, Close: p.end}); err != nil {
		return nil, fmt.Errorf("txn: %w", err)
	}
	if cfg.immunity >= lateCheck*checkInterval {
		p.log.Warn("with so long an immunity, Apache's brokers may discard a transaction before they check it; raise their transactionCheckMax", "immunity", cfg.immunity)
	}
	p.tasks.Go(p.findBrokers)
	return p, nil
}

// findBrokers fetches the routes of the topics that may have transactions of the group.
// The client sends heartbeats to all brokers of known routes, and so they know whom to
// ask.
func (p *Producer) findBrokers(ctx context.Context) {
	topics := []string{wire.TopicHalf}
	if len(p.cfg.topics) > 0 {
		topics = nil
		for _, t := range p.cfg.topics {
			topics = append(topics, p.rt.Wrap(t))
		}
	}
	pause := retry.Policy{Min: 500 * time.Millisecond, Max: client.DefaultRouteRefresh}.New()
	for first := true; ; first = false {
		var missing []string
		for _, t := range topics {
			route, err := p.rt.Route(ctx, t)
			switch {
			case t == wire.TopicHalf && (err == nil && route.Proxied || err != nil && p.rt.BehindProxy(ctx)):
				p.log.Warn("behind Apache's proxy, name the topics with txn.WithTopics; otherwise this producer gets no checks before its first transaction")
			case err == nil:
				p.keepChecksComing(t)
				p.warnOfUnprefixed(ctx, route)
			case first && t != wire.TopicHalf && errors.Is(err, rocketmq.ErrTopicNotFound):
				p.log.Warn("a topic of txn.WithTopics does not exist, so its checks do not come here until it does", "topic", t)
				missing = append(missing, t)
			default:
				p.log.Debug("no route of a topic that may have transactions, trying again", "topic", t, "err", err)
				missing = append(missing, t)
			}
		}
		if topics = missing; len(topics) == 0 {
			return
		}
		if !clock.Sleep(ctx, clock.Real(), pause.Next()) {
			return
		}
	}
}

// Tx describes a transaction. [Producer.Send] passes it to the function local, and
// [Producer.Begin] returns it.
type Tx struct {
	// ID is the id of the transaction, and of its message. Store it together with the
	// changes of the local transaction, so that a [Checker] can look it up.
	ID string
	// Queue is where the message goes when the transaction commits.
	Queue rocketmq.Queue

	begun *begun // nil unless it is from Begin
}

// Send sends m if the local transaction commits.
//
// It first stores m at a broker without delivering it. Then it calls local with ctx, on
// the goroutine of the caller, and tells the broker the outcome:
//
//   - [Commit] delivers the message.
//   - [Rollback] discards it. Return Rollback only if nothing was written.
//   - [Unknown] leaves the decision to the [Checker]. Return Unknown with the errors of
//     a database, which may have committed before it failed to answer.
//
// Commit with an error counts as Unknown, and so does Rollback with context.Canceled or
// context.DeadlineExceeded. If local panics, the outcome is Unknown and the panic
// continues. The broker is told the outcome even if ctx has ended in the meantime.
//
// The error is nil if and only if the local transaction has committed and the message
// is delivered. If the broker did not confirm the commit, the message is delivered
// after a check: that is logged and reported in Result.Unconfirmed, but it is not an
// error. Otherwise the error is one of these:
//
//   - [ErrRolledBack]: local returned Rollback. It wraps the error of local.
//   - [ErrUnknown]: the outcome is not known. A check will decide. It wraps the error
//     of local.
//   - [ErrLost]: local has committed, but the message will not be delivered.
//   - Any other error: the message could not be stored, and local was not called. These
//     are the errors of producer.Producer.Send, including [rocketmq.ErrNotDurable]. The
//     Result is empty.
//
// Apache's brokers do not report that a check has decided otherwise, so rely on a correct Checker, not on ErrLost.
// With [WithBackgroundCommit], Send returns before it can know of ErrLost. A message with a delay is invalid.
// A message with a lite topic is
// [rocketmq.ErrInvalidMessage], because Apache's brokers would deliver it before its commit.
func (p *Producer) Send(ctx context.Context, m *rocketmq.Message, local func(ctx context.Context, tx Tx) (State, error)) (Result, error) {
	if local == nil {
		return Result{}, fmt.Errorf("%w: txn: the local transaction is nil", rocketmq.ErrInvalidMessage)
	}
	leave, err := p.pipe.Join()
	if err != nil {
		return Result{}, err
	}
	defer leave()
	half, err := p.store(ctx, m)
	if err != nil {
		return Result{}, err
	}
	p.running.add(half.MessageID) // until sendOutcome has ended
	state, err := p.run(ctx, &half, local)
	return p.finish(ctx, &half, state, err)
}

// store stores the half message.
func (p *Producer) store(ctx context.Context, m *rocketmq.Message) (send.Half, error) {
	half, err := p.pipe.SendHalf(ctx, m, p.cfg.immunity)
	if half.MessageID == "" {
		return half, err
	}
	p.keepChecksComing(p.rt.Wrap(half.Message.Topic))
	if err != nil {
		// The message is stored, but not as safely as required. Nothing has happened
		// yet, so take it back, as Apache's client does.
		_, rejected := p.sendOutcome(context.WithoutCancel(ctx), half.Decision(Rollback.flag()), Rollback)
		err = join(err, rejected)
	}
	return half, err
}

// run calls the local transaction and returns its outcome.
func (p *Producer) run(ctx context.Context, half *send.Half, local func(ctx context.Context, tx Tx) (State, error)) (State, error) {
	returned := false
	defer func() {
		if !returned { // it panicked or called runtime.Goexit
			p.sendOutcome(context.WithoutCancel(ctx), half.Decision(Unknown.flag()), Unknown)
		}
	}()
	state, err := local(ctx, Tx{ID: half.MessageID, Queue: half.Queue})
	returned = true
	return outcome(state, err)
}

// finish tells the broker the outcome and makes the return values of Send.
func (p *Producer) finish(ctx context.Context, half *send.Half, s State, err error) (Result, error) {
	ctx = context.WithoutCancel(ctx)
	p.commits.await(ctx, half, s)
	unconfirmed, rejected := errInBackground, error(nil)
	if !p.sendInBackground(ctx, half, s) {
		unconfirmed, rejected = p.sendOutcome(ctx, half.Decision(s.flag()), s)
	}
	switch s {
	case Commit:
		if rejected != nil {
			err = because(ErrLost, rejected)
		}
	case Rollback:
		err = because(ErrRolledBack, join(err, rejected))
	default:
		err = because(ErrUnknown, err)
	}
	return Result{
		MessageID: half.MessageID, TransactionID: half.MessageID, OffsetID: half.OffsetID, Queue: half.Queue,
		State: s, Unconfirmed: unconfirmed,
	}, err
}

// Close stops accepting transactions, waits for those in progress and leaves
// the producer group. It also waits for the outcomes that [WithBackgroundCommit] is still
// sending. The client stays open.
//
// A commit that the broker has not confirmed (see Result.Unconfirmed) needs a check, and at the remoting port of
// Apache's proxy every commit does. Close goes on answering checks until those have come, for up to 50 s beyond
// the immunity. If some have not, it returns an [*UnconfirmedError] with their ids.
//
// If ctx ends first, Close returns an error and cancels the contexts of running checks.
// Outcomes are still sent until their timeout, or until the client is closed.
// If ctx has already ended when Close is called, Close still waits for up to 30 s.
// Close may be called more than once, also concurrently; all calls return the same
// error.
func (p *Producer) Close(ctx context.Context) error { return p.inner.Close(ctx) }

// end is called while inner is being closed, after the last transaction.
func (p *Producer) end(ctx context.Context) error {
	var left error
	if send.AwaitsChecks(ctx) {
		left = p.unconfirmed.await(ctx)
	}
	p.tasks.Cancel(rocketmq.ErrClosed)
	err := p.checks.close(ctx)
	p.tasks.Wait()
	p.background.Cancel(nil)
	_ = p.background.WaitContext(ctx) // the pipeline has reported those that are left
	return join(left, err)
}

// running has the ids of the transactions whose local transaction is running, or whose
// outcome is being sent. Only this producer can tell that they may still commit: a checker
// may find no trace of them yet.
type running struct {
	mu  sync.Mutex // guards ids
	ids map[string]struct{}
}

func (r *running) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ids == nil {
		r.ids = map[string]struct{}{}
	}
	r.ids[id] = struct{}{}
}

func (r *running) remove(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.ids, id)
}

func (r *running) has(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.ids[id]
	return ok
}
