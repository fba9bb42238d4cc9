// Package producer has the producers and their options. Package rocketmq documents their methods.
package producer

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

type holder = engine.Holder

type defaultProducer struct {
	holder
	user      *engine.User
	opts      *producerOptions
	common    []sdk.Option          // of all producers of the engine
	intercept primitive.Interceptor // nil: none
	order     engine.Order          // "": that of the replaced version
	orders    sync.Map              // engine.Order by topic, from the first send on
	routed    sync.Map              // topics that were found to exist

	running atomic.Bool
	tasks   sync.WaitGroup // goroutines for callbacks

	mu      sync.Mutex // guards all below
	ended   bool
	engines map[variant]*sdk.Producer
}

// variant says what an engine's producer is set up for. Most programs need only the zero value.
type variant struct {
	order engine.Order // "" for messages that may go to any queue
	large bool         // for bodies that only compression brings below the brokers' limit
}

// engines are shared if the required release lets producers share a group. Some such programs make a producer
// for each message, and never shut it down.
var engines engine.Registry[engineKey, *sdk.Producer]

type engineKey struct {
	clientGroup
	sendSettings
	variant
	owner *defaultProducer // nil if it is shared
}

type clientGroup struct {
	client *rocketmq.Client
	group  string
}

func (p *defaultProducer) group() clientGroup { return clientGroup{p.user.Client, p.opts.Group} }

func (p *defaultProducer) keyOf(v variant) engineKey {
	key := engineKey{p.group(), p.opts.sendSettings, v, p}
	if replaced.Before(replaced.ExclusiveProducers) {
		key.owner = nil
	}
	return key
}

// NewDefaultProducer returns a producer that is not started yet.
//
//revive:disable-next-line:unexported-return the official signature
func NewDefaultProducer(opts ...Option) (*defaultProducer, error) {
	p := new(defaultProducer)
	if err := p.open(opts); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *defaultProducer) open(opts []Option) (err error) {
	p.user, p.opts, p.engines = engine.UserOf(p), newOptions(opts), map[variant]*sdk.Producer{}
	p.intercept = primitive.ChainInterceptors(p.opts.Interceptors...)
	if p.order, err = engine.ChosenOrder(); err != nil {
		return err
	}
	err = p.user.Open(&p.opts.Settings)
	p.common = p.opts.forEngine()
	return err
}

func (p *defaultProducer) Start() error {
	_, err := p.engine(variant{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running.Store(err == nil && !p.ended)
	return err
}

func (p *defaultProducer) engine(v variant) (*sdk.Producer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return nil, mqerrors.ErrNotRunning
	}
	if e := p.engines[v]; e != nil {
		return e, nil
	}
	opts := append(p.common, sdk.WithWeakAck())
	if v.order != "" {
		opts = append(opts, sdk.WithSelector(inOrder(v.order, selector.RoundRobin())))
	}
	if v.large {
		opts = append(opts, sdk.WithMaxBody(engine.MaxBody))
	}
	e, err := engines.Acquire(p.keyOf(v), func() (*sdk.Producer, error) { return sdk.New(p.user.Client, opts...) })
	if err == nil {
		p.engines[v] = e
	}
	return e, err
}

func (p *defaultProducer) Shutdown() error {
	p.shutdown(nil)
	return nil
}

// shutdown also calls first, if that is not nil.
func (p *defaultProducer) shutdown(first func() error) {
	p.mu.Lock()
	again := p.ended
	p.ended = true
	p.running.Store(false)
	p.mu.Unlock()
	if again {
		return
	}
	if first != nil {
		engine.Unfinished(first())
	}
	ctx, cancel := context.WithTimeout(context.Background(), engine.ShutdownWait)
	defer cancel()
	idle := make(chan struct{})
	go func() { // it ends with the last callback
		p.tasks.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-ctx.Done():
		engine.Unfinished(errors.New("asynchronous sends or their callbacks are still running"))
	}
	for v, e := range p.engines {
		if engines.Release(p.keyOf(v)) {
			engine.Unfinished(e.Close(ctx))
		}
	}
	p.user.Release(ctx)
}

// begin counts a task that Shutdown waits for, unless that has begun.
func (p *defaultProducer) begin() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return mqerrors.ErrNotRunning
	}
	p.tasks.Add(1)
	return nil
}

// accept checks the messages of a call, and gives them the namespace.
func (p *defaultProducer) accept(msgs []*primitive.Message) error {
	switch {
	case !p.running.Load():
		return mqerrors.ErrNotRunning
	case len(msgs) == 0:
		return mqerrors.ErrMessageEmpty
	}
	for _, m := range msgs {
		switch {
		case m == nil:
			return mqerrors.ErrMessageEmpty
		case m.Topic == "":
			return mqerrors.ErrTopicEmpty
		case p.user.NS.Wrap(m.Topic) != p.user.NS.Wrap(msgs[0].Topic):
			return mqerrors.ErrMultipleTopics
		}
	}
	for _, m := range msgs {
		// A cluster has one reply topic for all namespaces.
		if topic := p.user.NS.Wrap(m.Topic); topic != m.Topic && !strings.HasSuffix(topic, "_REPLY_TOPIC") {
			m.Topic = topic
		}
	}
	return nil
}

// MarshalMessageBatch returns the body of a request with several messages.
func MarshalMessageBatch(msgs ...*primitive.Message) (body []byte) {
	for _, m := range msgs {
		body = append(body, m.Marshal()...)
	}
	return body
}

// through calls send inside the interceptors. reply is nil unless the mode is synchronous.
func (p *defaultProducer) through(ctx context.Context, mode primitive.CommunicationMode, msgs []*primitive.Message, reply *primitive.SendResult,
	send func(context.Context, []*primitive.Message, *primitive.SendResult) error) error {
	if err := p.accept(msgs); err != nil {
		return err
	}
	if ctx == nil {
		ctx = context.Background()
	}
	isEncoded := len(msgs) == 1 && msgs[0].Batch
	if p.intercept == nil && !isEncoded {
		return send(ctx, msgs, reply)
	}
	sendExpanded := func(ctx context.Context, m *primitive.Message, res *primitive.SendResult) error {
		expanded, err := expand(m, msgs)
		if err != nil {
			return err
		}
		return send(ctx, expanded, res)
	}
	req := asOne(msgs)
	if p.intercept == nil {
		return sendExpanded(ctx, req, reply)
	}
	ctx = primitive.WithMethod(ctx, mode)
	if reply == nil { // The official client then sends req, whatever an interceptor passes on.
		return p.intercept(ctx, req, nil, func(ctx context.Context, _, _ any) error { return sendExpanded(ctx, req, nil) })
	}
	host, _, _ := strings.Cut(p.user.Client.ID(), "@")
	pc := &primitive.ProducerCtx{
		ProducerGroup: p.opts.Group, CommunicationMode: mode, BornHost: host, SendResult: reply,
		Message: primitive.Message{Topic: req.Topic, Body: req.Body, Flag: req.Flag, TransactionId: req.TransactionId, Batch: req.Batch, Queue: req.Queue},
	}
	pc.Message.WithProperties(req.GetProperties())
	return p.intercept(primitive.WithProducerCtx(ctx, pc), req, reply, func(ctx context.Context, passed, reply any) error {
		res := reply.(*primitive.SendResult)
		err := sendExpanded(ctx, passed.(*primitive.Message), res)
		first, _, _ := strings.Cut(res.OffsetMsgID, ",")
		if id, err := primitive.UnmarshalMsgID([]byte(first)); err == nil {
			pc.MQ, pc.BrokerAddr = *res.MessageQueue, net.JoinHostPort(id.Addr, strconv.Itoa(id.Port))
		}
		return err
	})
}
