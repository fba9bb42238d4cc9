package send

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Inside is embedded in a producer.Producer. It lets packages such as txn reach the pipeline without a public name.
type Inside struct{ p *Pipeline }

// Hide returns the Inside from which [Of] takes p.
func Hide(p *Pipeline) Inside { return Inside{p} }

func (i Inside) pipeline() *Pipeline { return i.p }

// Of returns the pipeline of a *producer.Producer.
func Of(producer interface{ pipeline() *Pipeline }) *Pipeline { return producer.pipeline() }

// Transactions are the parts of package txn that a pipeline calls.
type Transactions struct {
	// Check receives a broker's question about a half message, see CheckTransaction
	// in client.ProducerHooks.
	Check func(addr string, f *wire.Frame)
	// Close is called by [Pipeline.Close] when no transaction is running any more.
	Close func(ctx context.Context) error
}

type withoutChecksKey struct{}

// WithoutChecks returns a context with which Close does not wait for the checks of unconfirmed commits. It is for
// the end of a test, whose broker is about to be removed.
func WithoutChecks(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutChecksKey{}, true)
}

// AwaitsChecks reports whether ctx is not from [WithoutChecks].
func AwaitsChecks(ctx context.Context) bool { return ctx.Value(withoutChecksKey{}) == nil }

// HandleTransactions announces the producer group to the brokers, which then may ask t
// about half messages. It must be called before the first send. It fails if the
// pipeline is closed.
func (p *Pipeline) HandleTransactions(t *Transactions) error {
	if !p.gate.Enter() {
		return rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	p.checks.init(p.encoder.group)
	p.member.transactions.Store(t)
	p.announce()
	return nil
}

// UnprefixGroup takes the namespace out of the name of the producer group. It must be called first.
func (p *Pipeline) UnprefixGroup() { p.encoder.group = []byte(p.cfg.Group) }

// RequestChecks makes Apache's proxy ask the brokers of a topic for checks. Its remoting port does that for every
// half message before it looks for the broker, so this one has neither a broker nor a valid queue.
func (p *Pipeline) RequestChecks(ctx context.Context, topic string) error {
	route, err := p.rt.Route(ctx, topic)
	if err != nil || len(route.Publish) == 0 {
		return err
	}
	var byLink error
	if p.rt.MayUseGRPC() {
		if byLink = p.requestChecksByLink(ctx, route); route.GRPC {
			return byLink
		}
	}
	_, err = p.rt.Exchange(ctx, route.MasterOf(route.Publish[0].Broker), &wire.Command{Code: wire.ReqSendMessageV2, Ext: &wire.SendRequest{
		Group: p.encoder.group, Topic: []byte(topic), DefaultTopic: []byte(wire.TopicDefault), QueueID: math.MaxInt32,
		Properties: wire.AppendProperty(nil, wire.PropTranMsg, "true"),
	}})
	return errors.Join(err, byLink)
}

// isHalf reports whether o is that of a half message.
func isHalf(o *Options) bool { return o.SysFlag&wire.SysTranPrepared != 0 }

// Half is a half message: its broker has stored it, but delivers it only when it is
// committed.
type Half struct {
	rocketmq.SendResult                   // with the offset in the queue of half messages
	Message             *rocketmq.Message // as sent, after middleware
	ShardingKey         string            // of Message, which its owner may change later
	Addr                string            // of the broker, from its answer
	Broker              string            // its name, which the queue of a static topic does not have
	LogOffset           int64             // in the commit log of the broker
}

// SendHalf sends a half message through the middleware. The broker does not check the
// transaction before immunity has passed, rounded up to seconds; 0 means the broker's
// default. It knows this producer before it gets the message, so that it can ask.
//
// If there is an error but Half has a MessageID, the message was stored all the same.
// The caller must have called [Pipeline.Join].
func (p *Pipeline) SendHalf(ctx context.Context, m *rocketmq.Message, immunity time.Duration) (half Half, err error) {
	next := func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		if half.MessageID != "" {
			return rocketmq.SendResult{}, fmt.Errorf("%w: middleware cannot send the message of a transaction twice", rocketmq.ErrInvalidMessage)
		}
		var err error
		half, err = p.sendHalf(ctx, m, immunity)
		return half.SendResult, err
	}
	if p.cfg.Middleware != nil {
		next = p.cfg.Middleware(next)
	}
	if _, err = next(ctx, m); err == nil && half.MessageID == "" {
		err = errors.New("producer: the middleware returned no error, but the message was not sent")
	}
	return half, err
}

func (p *Pipeline) sendHalf(ctx context.Context, m *rocketmq.Message, immunity time.Duration) (Half, error) {
	if err := p.validate(m); err != nil {
		return Half{}, p.Reject(ctx, err, m)
	}
	if _, prioritized := m.Priority.Level(); prioritized || !m.Delay.IsZero() || m.ReplyTo != nil {
		return Half{}, p.Reject(ctx, fmt.Errorf("%w: topic %q: the message of a transaction cannot be delayed, have a priority or be a reply", rocketmq.ErrInvalidMessage, m.Topic), m)
	}
	if liteTopicOf(m) != "" { // Apache's brokers would index the half message, and so deliver it before its commit
		return Half{}, p.Reject(ctx, fmt.Errorf("%w: topic %q: the message of a transaction cannot have a lite topic; use the outbox of package sqlmq", rocketmq.ErrInvalidMessage, m.Topic), m)
	}
	o := Options{Accepted: true, SysFlag: wire.SysTranPrepared, storedAt: new(string)}
	err := p.ensureKnown(ctx, m, Options{Accepted: true}, func(attempt context.Context, topic string) {
		if route, ok := p.rt.CachedRoute(topic); ok && route.GRPC {
			o.byLink = true
			_ = p.requestChecksByLink(attempt, route) // the send fails, too, or it is repeated in the background
		} else if ok {
			o.byLink = p.halfByLink(ctx, route, m) // waiting is better than a commit that takes a minute
		}
		if !o.byLink {
			p.rt.EnsureKnownToMasters(attempt, topic)
		}
	})
	if err != nil {
		return Half{}, err
	}
	var room [256]byte
	props := wire.AppendProperty(room[:0], wire.PropTranMsg, "true")
	props = wire.AppendProperty(props, wire.PropProducerGroup, p.encoder.group)
	if immunity > 0 {
		props = wire.AppendProperty(props, wire.PropCheckImmunitySeconds, strconv.FormatInt(int64((immunity+time.Second-1)/time.Second), 10))
	}
	o.Extra = props
	res, err := p.Send(ctx, m, o)
	if res.Status == rocketmq.SendUnknown {
		return Half{}, err
	}
	if p.rt.IsLink(*o.storedAt) { // only that proxy knows where the message is
		return Half{SendResult: res, Message: m, ShardingKey: m.ShardingKey, Addr: *o.storedAt}, err
	}
	addr, offset, perr := wire.ParseOffsetMsgID(res.OffsetID)
	if perr != nil {
		return Half{}, fmt.Errorf("half message %s is stored, but can be neither committed nor rolled back, because the broker's answer does not say where it is: %w", res.MessageID, errors.Join(err, perr))
	}
	half := Half{SendResult: res, Message: m, ShardingKey: m.ShardingKey, Addr: addr.String(), Broker: res.Queue.Broker, LogOffset: offset}
	if rt, ok := p.rt.CachedRoute(p.rt.Wrap(m.Topic)); ok {
		half.Broker = rt.Host(half.Broker, int32(res.Queue.ID))
	}
	return half, err
}

// ensureKnown makes this producer known to the brokers that f contacts.
func (p *Pipeline) ensureKnown(ctx context.Context, m *rocketmq.Message, o Options, f func(ctx context.Context, topic string)) error {
	if !p.admit(&o) {
		return rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	r := p.newRecord(ctx, m, &o)
	defer p.recycle(r)
	s := p.newOperation(r.start, r)
	defer s.recycle()
	s.setDeadline()
	if err := s.route(ctx); err != nil {
		return s.sendError(r, err)
	}
	p.announce()
	ctx, cancel := context.WithDeadline(ctx, s.until())
	defer cancel()
	f(ctx, s.tb.route.Topic)
	return nil
}

// Decision tells the broker of a half message what to do with it.
type Decision struct {
	Outcome    int32  // wire.SysTranCommit, wire.SysTranRollback, or 0 if it is not known
	ID         string // of the message, and of the transaction
	ProxyID    string // the name of the transaction at a gRPC proxy
	Topic      string
	Broker     string // name; "" if not known
	Addr       string // where the half message was stored, or the check came from
	HalfOffset int64  // in the queue of half messages
	LogOffset  int64
	FromCheck  bool // it answers a check

	// For traces.
	Tag    string
	Keys   []string
	Region string // "": not known
}

// Decision returns the decision about h. It stays valid if the message is changed.
func (h *Half) Decision(outcome int32) *Decision {
	return &Decision{
		Outcome: outcome, ID: h.MessageID, ProxyID: h.TransactionID, Topic: h.Queue.Topic, Broker: h.Broker, Addr: h.Addr, HalfOffset: h.Offset, LogOffset: h.LogOffset,
		Tag: h.Message.Tag, Keys: slices.Clone(KeysOf(h.Message)),
	}
}

// ErrProxied is the error of a decision that Apache's proxy has taken. It answers with success in any
// case, but only forwards the answers to checks.
var ErrProxied = fmt.Errorf("%w: the remoting port of Apache's proxy confirms no outcome of a transaction, it takes effect with the broker's next check; package grpcmq says which transactions can avoid that", rocketmq.ErrUnsupported)

// Decide sends a decision and waits until the broker has carried it out. It does not
// wait if the outcome is not known: the broker does not answer that. It works as long
// as the client is open, also after [Pipeline.Close].
//
// A rollback is retried within the total timeout. A commit is only retried if the
// broker cannot have carried it out, because Apache's broker would deliver the message
// twice.
//
// Through Apache's proxy the error is [ErrProxied], unless the decision answers a check.
func (p *Pipeline) Decide(ctx context.Context, d *Decision) error {
	topic := p.rt.Wrap(d.Topic)
	if p.cfg.ObserveDecision != nil {
		addr, _ := p.holder(topic, d)
		p.cfg.ObserveDecision(d, addr)
	}
	r := masterRequest{p, topic, p.deadline(ctx)}
	if addr, _ := p.holder(topic, d); d.FromCheck && addr != d.Addr && p.rt.Replicated(topic, d.Broker) {
		// A replica that asks has taken over. Without a new route the known one is tried.
		fetch, cancel := context.WithTimeout(ctx, p.attemptTimeout(0))
		_, _ = p.rt.FetchRoute(fetch, topic)
		cancel()
	}
	return r.run(ctx, func(attempt context.Context, by time.Time) result {
		if d.Outcome == wire.SysTranCommit && p.cfg.Extendable { // no retry would follow, so it can outlast a pause
			var cancel context.CancelFunc
			attempt, cancel = context.WithDeadline(ctx, r.deadline)
			defer cancel()
		}
		ignored, err := r.decide(attempt, d, by)
		return result{err: err, ignored: ignored, final: !ignored && d.Outcome == wire.SysTranCommit}
	})
}

// decide makes one attempt. After an error, ignored reports whether the broker has certainly
// not carried out the decision.
func (r *masterRequest) decide(ctx context.Context, d *Decision, by time.Time) (ignored bool, err error) {
	p := r.p
	addr, err := p.holder(r.topic, d)
	if err != nil {
		return true, err
	}
	c, err := r.connect(ctx, addr, by)
	if err != nil {
		return true, err
	}
	id, byLink := d.ID, p.rt.IsLink(addr)
	if byLink {
		id = d.ProxyID
	}
	cmd := &wire.Command{Code: wire.ReqEndTransaction, Ext: &wire.EndTransactionRequest{
		Group: string(p.encoder.group), TranStateOffset: d.HalfOffset, CommitLogOffset: d.LogOffset, CommitOrRollback: d.Outcome, FromCheck: d.FromCheck,
		MsgID: d.ID, TransactionID: id, Topic: r.topic, BrokerName: d.Broker,
	}}
	if d.Outcome == 0 {
		return true, c.CallOneway(cmd)
	}
	f, err := c.Call(ctx, cmd)
	if err != nil {
		return errors.Is(err, remoting.ErrGoAway), err
	}
	switch {
	case f.Code == wire.RespSuccess && !d.FromCheck && !byLink && p.rt.IsProxy(addr):
		return false, ErrProxied
	case f.Code == wire.RespSuccess:
		return false, nil
	}
	refused := &rocketmq.BrokerError{Op: wire.RequestName(wire.ReqEndTransaction), Addr: addr, Code: rocketmq.Code(f.Code), Remark: string(f.Remark)}
	switch f.Code {
	case wire.RespServiceNotAvailable:
		p.rt.NotServing(addr)
	case wire.RespSlaveNotAvailable:
		p.rt.NotServing(addr)
		// In the answer to a send this code means that the message is stored.
		return true, fmt.Errorf("%w: the broker is a replica: %v", rocketmq.ErrUnavailable, refused)
	case wire.RespFlushDiskTimeout, wire.RespFlushSlaveTimeout:
		return false, nil
	}
	return true, refused
}

// holder returns the address of the broker that holds a half message: its master in the
// route. The address that the half message or the check came from is only used if the
// route does not say, because the topic is new or this producer does not send to it:
// another broker may have taken over the address of one that is gone.
func (p *Pipeline) holder(topic string, d *Decision) (string, error) {
	if p.rt.IsLink(d.Addr) {
		return d.Addr, nil
	}
	rt, known := p.rt.CachedRoute(topic)
	if known {
		if addr := rt.MasterOf(d.Broker); addr != "" {
			return addr, nil
		}
	}
	if known && !d.FromCheck {
		return "", fmt.Errorf("%w: broker %q, which holds the half message, has no master", rocketmq.ErrUnavailable, d.Broker)
	}
	return d.Addr, nil
}
