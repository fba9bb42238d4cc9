package primitive

import (
	"context"
	"math"
	"slices"
)

// Invoker makes a call: req is a *Message and reply a *SendResult or nil, or req is a []*MessageExt and
// reply a *consumer.ConsumeResultHolder or nil.
type Invoker func(ctx context.Context, req, reply any) error

// Interceptor wraps sends, or the calls of a consumer.
type Interceptor func(ctx context.Context, req, reply any, next Invoker) error

// ChainInterceptors returns an interceptor in which the first is the outermost, or nil if there are none.
func ChainInterceptors(interceptors ...Interceptor) Interceptor {
	switch len(interceptors) {
	case 0:
		return nil
	case 1:
		return interceptors[0]
	}
	outer, inner := interceptors[0], ChainInterceptors(interceptors[1:]...)
	return func(ctx context.Context, req, reply any, next Invoker) error {
		return outer(ctx, req, reply, func(ctx context.Context, req, reply any) error { return inner(ctx, req, reply, next) })
	}
}

// CommunicationMode is the way in which a message is sent or received.
type CommunicationMode string

// The modes.
const (
	SendSync     CommunicationMode = "SendSync"
	SendAsync    CommunicationMode = "SendAsync"
	SendOneway   CommunicationMode = "SendOneway"
	ConsumerPush                   = "ConsumerPush"
	ConsumerPull                   = "ConsumerPull"
)

// ConsumeReturnType says how a call of a consumer has ended.
type ConsumeReturnType string

// The values of PropCtxType in the Properties of a [ConsumeMessageContext].
const (
	PropCtxType                       = "ConsumeContextType"
	SuccessReturn   ConsumeReturnType = "SUCCESS"
	TimeoutReturn   ConsumeReturnType = "TIMEOUT"
	ExceptionReturn ConsumeReturnType = "EXCEPTION"
	NullReturn      ConsumeReturnType = "RETURNNULL"
	FailedReturn    ConsumeReturnType = "FAILED"
)

// Ordinal returns the number that traces have for c.
func (c ConsumeReturnType) Ordinal() int {
	return max(0, slices.Index([]ConsumeReturnType{SuccessReturn, TimeoutReturn, ExceptionReturn, NullReturn, FailedReturn}, c))
}

// ProducerCtx describes a synchronous send to interceptors. MQ and BrokerAddr are set when it has succeeded.
type ProducerCtx struct {
	ProducerGroup     string
	Message           Message
	MQ                MessageQueue
	BrokerAddr        string
	BornHost          string
	CommunicationMode CommunicationMode
	SendResult        *SendResult
	Props             map[string]string
	MsgType           MessageType
	Namespace         string
}

// ConsumeMessageContext describes a call of a consumer. Interceptors find its outcome there afterwards.
type ConsumeMessageContext struct {
	ConsumerGroup string
	Msgs          []*MessageExt
	MQ            *MessageQueue
	Success       bool
	Status        string
	Properties    map[string]string
}

// ConsumeConcurrentlyContext belongs to a call of a concurrent consumer.
type ConsumeConcurrentlyContext struct {
	MQ MessageQueue
	// DelayLevelWhenNextConsume can be set for a retry: 0 leaves it to the broker, and -1 makes a dead letter.
	DelayLevelWhenNextConsume int
	AckIndex                  int32 // has no effect, as in the official client
}

// NewConsumeConcurrentlyContext returns one with the defaults.
func NewConsumeConcurrentlyContext() *ConsumeConcurrentlyContext {
	return &ConsumeConcurrentlyContext{AckIndex: math.MaxInt32}
}

// ConsumeOrderlyContext belongs to a call of an ordered consumer.
type ConsumeOrderlyContext struct {
	MQ         MessageQueue
	AutoCommit bool // has no effect, as in the official client
	// SuspendCurrentQueueTimeMillis can be set to the pause before a retry. With -1 the consumer's option applies.
	SuspendCurrentQueueTimeMillis int
}

// NewConsumeOrderlyContext returns one with the defaults.
func NewConsumeOrderlyContext() *ConsumeOrderlyContext {
	return &ConsumeOrderlyContext{AutoCommit: true, SuspendCurrentQueueTimeMillis: -1}
}

// key is that of the value of type T in a context.
type key[T any] struct{}

func with[T any](ctx context.Context, v T) context.Context {
	return context.WithValue(ctx, key[T]{}, v)
}

func from[T any](ctx context.Context) (T, bool) {
	v, ok := ctx.Value(key[T]{}).(T)
	return v, ok
}

// WithMethod returns a context that has m.
func WithMethod(ctx context.Context, m CommunicationMode) context.Context { return with(ctx, m) }

// GetMethod returns the mode in the context of an interceptor or a consumer's call, or "".
func GetMethod(ctx context.Context) CommunicationMode {
	m, _ := from[CommunicationMode](ctx)
	return m
}

// WithProducerCtx returns a context that has c.
func WithProducerCtx(ctx context.Context, c *ProducerCtx) context.Context { return with(ctx, c) }

// WithConsumerCtx returns a context that has c.
func WithConsumerCtx(ctx context.Context, c *ConsumeMessageContext) context.Context {
	return with(ctx, c)
}

// GetConsumerCtx returns what [WithConsumerCtx] has added.
func GetConsumerCtx(ctx context.Context) (*ConsumeMessageContext, bool) {
	return from[*ConsumeMessageContext](ctx)
}

// WithConcurrentlyCtx returns a context that has c.
func WithConcurrentlyCtx(ctx context.Context, c *ConsumeConcurrentlyContext) context.Context {
	return with(ctx, c)
}

// GetConcurrentlyCtx returns what [WithConcurrentlyCtx] has added.
func GetConcurrentlyCtx(ctx context.Context) (*ConsumeConcurrentlyContext, bool) {
	return from[*ConsumeConcurrentlyContext](ctx)
}

// WithOrderlyCtx returns a context that has c.
func WithOrderlyCtx(ctx context.Context, c *ConsumeOrderlyContext) context.Context {
	return with(ctx, c)
}

// GetOrderlyCtx returns what [WithOrderlyCtx] has added.
func GetOrderlyCtx(ctx context.Context) (*ConsumeOrderlyContext, bool) {
	return from[*ConsumeOrderlyContext](ctx)
}

// PanicHandler gets the panics of consumers' functions, checks and callbacks.
var PanicHandler func(any)

// DefaultPanicHandler is its name after release 2.1.2. It applies if PanicHandler is nil.
var DefaultPanicHandler func(any)

// WithRecover calls fn. If there is a [PanicHandler], it gets a panic instead of the caller.
func WithRecover(fn func()) {
	handle := PanicHandler
	if handle == nil {
		handle = DefaultPanicHandler
	}
	if handle != nil {
		defer func() {
			if v := recover(); v != nil {
				handle(v)
			}
		}()
	}
	fn()
}
