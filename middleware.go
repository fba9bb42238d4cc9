package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// Middleware wraps each message that is sent or handled through a client, for example to carry a trace or a tenant from the
// sender to the handler. Pass it to [WithMiddleware]. Its methods may be called again for each message, so keep state, such as a
// limiter, in the value itself. The functions that they return are called concurrently, and must not change their message.
type Middleware interface {
	// WrapSend wraps each send, as a producer.Middleware does.
	WrapSend(next func(context.Context, *Message) (SendResult, error)) func(context.Context, *Message) (SendResult, error)
	// WrapHandle wraps the handling of each message by a consumer of the group, as consumer.PerMessage does.
	WrapHandle(group string, next func(context.Context, *MessageView) error) func(context.Context, *MessageView) error
}

// WithMiddleware adds middleware to all that is built on the client: producers, also in packages txn and sqlmq, the
// outbox, and the consumers that call handlers. The first middleware is the outermost, and all are outside of the middleware of
// a producer, store or consumer. For a message of the outbox, it runs when the message is added, not when the relay sends it.
//
// Middleware that implements a Hook interface is a hook, too.
func WithMiddleware(m ...Middleware) Option {
	return func(c *config) { c.middleware = append(c.middleware, m...) }
}

// checkMiddleware returns why a middleware cannot be used, or nil.
func checkMiddleware(m Middleware) error {
	switch m := m.(type) {
	case nil:
		return errors.New("a middleware is nil")
	case contextProperty:
		return m.check()
	}
	return nil
}

// hookMiddleware adds the middleware that is a hook to the hooks, unless WithHooks has added it.
func (c *config) hookMiddleware() {
	for _, m := range c.middleware {
		added := reflect.ValueOf(m).Comparable() && slices.Contains(c.hooks, Hook(m))
		if isHook(m) && !added {
			c.hooks = append(c.hooks, m)
		}
	}
}

// ContextProperty returns middleware that carries a string, such as the name of a tenant, from the context of a send to the
// context of the handler. key is the key of [context.WithValue], and name is the property that holds the string meanwhile.
//
// A message that has the property keeps it. A send whose context has another type than string fails as [ErrInvalidMessage].
// Whoever may send to the topic can set the property.
func ContextProperty(name string, key any) Middleware { return contextProperty{name, key} }

type contextProperty struct {
	name string
	key  any
}

func (p contextProperty) check() error {
	if p.key == nil || !reflect.ValueOf(p.key).Comparable() {
		return fmt.Errorf("ContextProperty %q: the key is nil or not comparable", p.name)
	}
	probe := Message{Properties: map[string]string{p.name: "value"}}
	if err := probe.checkProperties(); err != nil {
		return fmt.Errorf("ContextProperty: %w", err)
	}
	return nil
}

// WrapSend implements [Middleware].
func (p contextProperty) WrapSend(next func(context.Context, *Message) (SendResult, error)) func(context.Context, *Message) (SendResult, error) {
	return func(ctx context.Context, m *Message) (SendResult, error) {
		found := ctx.Value(p.key)
		value, isString := found.(string)
		if found != nil && !isString {
			return SendResult{}, fmt.Errorf("%w: the context has a %T for the property %q, which needs a string", ErrInvalidMessage, found, p.name)
		}
		if value == "" || m == nil || m.Properties[p.name] != "" {
			return next(ctx, m)
		}
		marked := *m
		marked.Properties = make(map[string]string, len(m.Properties)+1)
		maps.Copy(marked.Properties, m.Properties)
		marked.Properties[p.name] = value
		return next(ctx, &marked)
	}
}

// WrapHandle implements [Middleware].
func (p contextProperty) WrapHandle(_ string, next func(context.Context, *MessageView) error) func(context.Context, *MessageView) error {
	return func(ctx context.Context, m *MessageView) error {
		if value := m.Properties.Get(p.name); value != "" {
			ctx = context.WithValue(ctx, p.key, value)
		}
		return next(ctx, m)
	}
}
