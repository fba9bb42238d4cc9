package send

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Config configures a [Pipeline].
type Config struct {
	Handle     *bridge.Handle
	Group      string
	Total      time.Duration          // of a send, including retries
	Attempt    time.Duration          // of one attempt
	Extendable bool                   // Attempt is only a default, see attemptTimeout and maxDeadline
	Retries    int                    // maximum number of attempts after the first
	Selector   selector.QueueSelector // nil: by sharding key, or round-robin
	AutoCreate int                    // number of queues for topics that do not exist; 0: do not create topics
	WeakAck    bool                   // succeed if the message was stored, but not flushed or replicated in time
	KeepQueues time.Duration          // how long keys and selectors keep the queues of a broker that is down
	MaxBody    int                    // largest body in bytes; 0: rocketmq.MaxBody

	// AvoidFor returns how long to avoid a broker after an answer that took latency.
	// If it is nil, slow answers have no consequences.
	AvoidFor func(latency time.Duration) time.Duration

	Compression compress.Config

	// Limits of the asynchronous sends in progress. Messages grows up to MostMessages while
	// only the round trip holds them up.
	Messages, MostMessages, Bytes int

	AutoBatch   bool          // combine sends that wait behind their key or for a busy queue or broker
	Linger      time.Duration // how long asynchronous sends wait for others; 0: not at all
	LingerBytes int

	// Middleware, if not nil, wraps asynchronous sends and those of half messages. The
	// producer itself wraps all others.
	Middleware func(next Func) Func

	// Observe, if not nil, is called at the end of every send of a message.
	Observe func(o *Outcome)
	// ObserveDecision, if not nil, is called before a decision about a half message is
	// sent. addr is the address of its broker, "" if not known.
	ObserveDecision func(d *Decision, addr string)

	// Marshal encodes values for [Pipeline.Encode]; nil: JSON.
	Marshal func(v any) ([]byte, error)
}

// ValidateGroup reports why name cannot be the name of a producer group.
func ValidateGroup(h *bridge.Handle, name string) error {
	if h.Relaxed && name != "" && len(name) <= 255 && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl) {
		return nil
	}
	if err := wire.ValidateGroup(name); err != nil {
		return err
	}
	if strings.HasPrefix(name, "%") {
		return fmt.Errorf("the group %q is reserved", name)
	}
	return nil
}

// Func is a producer.SendFunc.
type Func = func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error)

// Options are the options of one send. The zero value uses those of the pipeline.
type Options struct {
	Queue     rocketmq.Queue // used if Fixed
	Fixed     bool
	Accepted  bool                   // part of a call that Close waits for, see [Pipeline.Enter]
	Selector  selector.QueueSelector // used if not nil and not Fixed
	Extra     wire.Properties        // additional encoded properties; ignored in batches
	SysFlag   int32                  // additional flags; ignored in batches
	By        time.Time              // deadline, if not zero
	IDs       []string               // if not nil, the ids of the messages, each of [IDLen] bytes
	OnWritten func()                 // see producer.OnWritten

	// Of half messages.
	byLink   bool    // it goes over gRPC, although the route is from remoting
	storedAt *string // gets the address that has answered

	expectsReply bool
}

// Outcome describes the end of a send of one message.
type Outcome struct {
	Message *rocketmq.Message
	ID      string              // message id; "" if the send failed before it had one
	Result  rocketmq.SendResult // empty if the message was not stored
	Oneway  bool
	Half    bool   // a half message
	Addr    string // of the broker of the last attempt
	Born    time.Time
	Took    time.Duration
	Region  string
	NoTrace bool // the broker has disabled traces
	Err     error
}

// Pipeline sends the messages of a producer. It is safe for concurrent use.
type Pipeline struct {
	cfg       Config
	rt        *client.Runtime
	hooks     []rocketmq.HookSend
	encoder   encoder
	inflater  compress.Inflater
	member    member
	checks    checkSession
	topics    topics
	faults    faults
	hadOutage atomic.Bool // a table has had a keyed one; until then, sends need not look for it
	pools     struct{ records, batches, operations sync.Pool }

	gate       *run.Gate       // sends in progress
	open       context.Context // is cancelled when Close begins
	shut       context.CancelFunc
	stopRoutes func()

	mu         sync.Mutex // guards keys, blocked, unreported and all buffers
	keys       keyOrders
	blocked    blockedCalls
	unreported unreportedFailures
	buffers    buffers

	// Of asynchronous sends.
	goroutines *run.Group
	window     window
	inProgress epochs
	unawaited  *semaphore.Weighted // see maxUnawaitedBytes
	wrapper    *wrapper            // nil: no middleware
	helpers    *workers[operation]
	deliverer  *workers[record]
}

// member is the pipeline as a member of its producer group.
type member struct {
	transactions atomic.Pointer[Transactions] // nil if there are none
	register     sync.Once
	unregister   func(ctx context.Context) error
}

// maxHelpers is the number of operations without a caller that may block at the same time,
// because they need a route, a connection or another attempt.
const maxHelpers = 32

// New returns a pipeline. It does no I/O.
func New(cfg Config) *Pipeline {
	rt := cfg.Handle.Runtime
	if cfg.MaxBody == 0 {
		cfg.MaxBody = rocketmq.MaxBody
	}
	p := &Pipeline{cfg: cfg, rt: rt, hooks: bridge.HooksOf[rocketmq.HookSend](cfg.Handle.Hooks)}
	p.encoder = encoder{rt: rt, log: cfg.Handle.Logger, group: []byte(rt.Wrap(cfg.Group)), head: rt.Head(), autoQueues: int32(cmp.Or(cfg.AutoCreate, defaultTopicQueues))}
	p.encoder.head.Encoding = rt.Encoding()
	p.encoder.compressor.Init(cfg.Compression)
	p.gate = run.NewGate()
	p.open, p.shut = context.WithCancel(context.Background())
	p.goroutines = run.NewGroup(context.Background())
	p.window.init(cfg.Messages, cfg.MostMessages, cfg.Bytes)
	p.inProgress.init()
	p.unawaited = semaphore.NewWeighted(maxUnawaitedBytes)
	if cfg.Middleware != nil {
		p.wrapper = newWrapper(p)
	}
	starter := newWorkers(p.goroutines, 1, 1, p.takeTurn)
	p.keys = keyOrders{p: p, resume: starter.add, mu: &p.mu, byID: map[orderID]*keyOrder{}}
	p.blocked = blockedCalls{}
	p.unreported.byID = map[orderID]unreportedFailure{}
	p.buffers = buffers{dispatcher: newWorkers(p.goroutines, 1, 1, p.dispatch), lingering: map[*buffer]struct{}{}}
	p.helpers = newWorkers(p.goroutines, maxHelpers, 0, (*operation).help)
	p.deliverer = newWorkers(p.goroutines, 1, 1, p.deliver)
	p.stopRoutes = rt.OnRouteChange(p.routeChanged)
	return p
}

// defaultTopicQueues is the number of queues that Java clients ask for
// (defaultTopicQueueNums).
const defaultTopicQueues = 4

// HasMiddleware reports whether the producer has middleware.
func (p *Pipeline) HasMiddleware() bool { return p.cfg.Middleware != nil }

// Enter accepts a call that does something else before it sends, and reports whether the
// pipeline is open. If so, Close waits for [Pipeline.Leave], and until then does not
// reject sends with Options.Accepted.
func (p *Pipeline) Enter() bool { return p.gate.Enter() }

// Leave ends a call that [Pipeline.Enter] has accepted.
func (p *Pipeline) Leave() { p.gate.Leave() }

// admit enters the gate for a send.
func (p *Pipeline) admit(o *Options) bool {
	if o.Accepted {
		return p.gate.Reenter()
	}
	return p.gate.Enter()
}

// Join makes Flush and Close wait until leave is called.
func (p *Pipeline) Join() (leave func(), err error) {
	if !p.gate.Enter() {
		return nil, rocketmq.ErrClosed
	}
	epoch := p.inProgress.enter()
	return func() {
		p.gate.Leave()
		p.inProgress.leave(epoch)
	}, nil
}

// validate is [rocketmq.Message.Validate] with the pipeline's own limit for bodies.
func (p *Pipeline) validate(m *rocketmq.Message) error {
	limit := p.cfg.MaxBody
	switch {
	case m != nil && m.Body == nil && p.cfg.Handle.Relaxed:
		filled := *m
		filled.Body = []byte{}
		return filled.Validate()
	case limit == rocketmq.MaxBody || m == nil:
	case len(m.Body) > limit:
		return fmt.Errorf("%w: topic %q: %w: the body has %d bytes, the limit is %d", rocketmq.ErrInvalidMessage, m.Topic, rocketmq.ErrTooLarge, len(m.Body), limit)
	case len(m.Body) > rocketmq.MaxBody:
		shorter := *m
		shorter.Body = m.Body[:rocketmq.MaxBody]
		return shorter.Validate()
	}
	return m.Validate()
}

// Flush sends delayed messages, and waits until all asynchronous sends that began
// before it have ended and one-way messages are written.
func (p *Pipeline) Flush(ctx context.Context) error {
	p.flushLinger()
	if err := p.inProgress.wait(ctx); err != nil {
		return fmt.Errorf("producer: flush: %w", err)
	}
	return p.rt.FlushOutput(ctx)
}

// Queues returns the queues of a topic that keys and selectors choose from, in the order in which
// the pipeline's selector gets them.
func (p *Pipeline) Queues(ctx context.Context, topic string) ([]rocketmq.Queue, error) {
	if !p.gate.Enter() {
		return nil, rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Total)
	defer cancel()
	tb, err := p.table(ctx, topic)
	if err != nil {
		return nil, err
	}
	_, l := tb.forKeys().lineupFor(p.cfg.Selector)
	return append([]rocketmq.Queue(nil), l.queues...), nil
}

// Close rejects new sends, waits for those in progress and leaves the producer group.
// Requests that wait for a reply end immediately. If ctx ends first, the remaining
// sends continue until their own deadline.
func (p *Pipeline) Close(ctx context.Context) error {
	p.gate.Shut()
	p.shut()
	p.flushLinger()
	err := p.gate.Wait(ctx)
	if err != nil {
		err = fmt.Errorf("producer: %d sends are still under way: %w", p.gate.Inside(), err)
		p.cfg.Handle.AfterClose(p.awaitCallbacks)
	}
	if t := p.member.transactions.Load(); t != nil {
		err = errors.Join(err, t.Close(ctx), p.endChecks(ctx))
	}
	if err == nil {
		err = p.rt.FlushOutput(ctx)
	}
	p.goroutines.Cancel(nil)
	if err == nil {
		err = p.goroutines.WaitContext(ctx)
	}
	p.stopRoutes()
	p.member.register.Do(func() {}) // from now on it cannot be registered
	if p.member.unregister != nil {
		err = errors.Join(err, p.member.unregister(ctx))
	}
	return err
}

// awaitCallbacks waits for the sends that fail because the client has closed its connections, as
// long as one ends each second. A callback may hang, or be the one that closes the client.
func (p *Pipeline) awaitCallbacks() {
	for left := int64(math.MaxInt64); p.gate.Inside() > 0 && p.gate.Inside() < left; {
		left = p.gate.Inside()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = p.gate.Wait(ctx)
		cancel()
	}
}

// announce registers the producer group with the brokers when it is called first.
func (p *Pipeline) announce() {
	p.member.register.Do(func() {
		var hooks client.ProducerHooks
		if t := p.member.transactions.Load(); t != nil {
			hooks.CheckTransaction = t.Check
		}
		p.member.unregister = p.rt.RegisterProducer(string(p.encoder.group), hooks)
	})
}
