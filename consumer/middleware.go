package consumer

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// Middleware wraps a [Handler]. It can inspect the messages, replace the context,
// change the returned error, or skip the handler. It is called once for each
// subscription, by the constructor or by [Push.Subscribe].
type Middleware func(next Handler) Handler

// WithMiddleware wraps the handlers of all subscriptions. The first middleware is the
// outermost, also if the option is given several times. The consumer treats the wrapped
// handler like any other: [WithHandlerTimeout] includes the middleware, a panic in it
// fails the messages, and the error it returns is the outcome. Middleware gets the
// messages of a call together, even if the handler was made by [Each]; for single messages, use [PerMessage].
func WithMiddleware(m ...Middleware) HandlerOption {
	return option(func(c *config) {
		for i, f := range m {
			if f == nil {
				c.fault("WithMiddleware", "number %d is nil", i)
			}
		}
		c.middleware = append(c.middleware, m...)
	})
}

// wrapping is what wraps the handlers of all subscriptions.
type wrapping struct {
	middleware []Middleware
	ofClient   Middleware // outside of middleware; nil if the client has none
	traceCalls Middleware // outside of the others; nil without traces
	// injected is between ofClient and traceCalls. It is nil except under testbroker.Explore.
	injected func(next Handler, batch int) Handler
}

// middlewareOfClient returns the client's middleware as one, or nil.
func middlewareOfClient(h *bridge.Handle, group string) Middleware {
	all := bridge.HooksOf[rocketmq.Middleware](h.Middleware)
	if len(all) == 0 {
		return nil
	}
	wrap := func(inner messageFunc) messageFunc {
		for _, m := range slices.Backward(all) {
			inner = m.WrapHandle(group, inner)
		}
		return inner
	}
	return func(next Handler) Handler { return newPerMessage(next, wrap) }
}

// injectedMiddleware returns the middleware of testbroker.Explore, or nil.
func injectedMiddleware(h *bridge.Handle, info Info) func(next Handler, batch int) Handler {
	injector := inject.Of(h)
	if injector == nil {
		return nil
	}
	return func(next Handler, batch int) Handler {
		c := inject.Consumer{Group: info.Group, Ordered: info.Ordered, Broadcast: info.Broadcast, Batch: batch}
		return HandlerFunc(injector.InjectCalls(c, next.Handle))
	}
}

// keepReceived lets an inbox find the properties that a message had before middleware added its own.
func keepReceived(next Handler) Handler {
	return HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		return next.Handle(dispatch.WithReceived(ctx, msgs), msgs)
	})
}

// wrapHandlers wraps the handlers of all subscriptions in the middleware.
func (c *config) wrapHandlers() {
	for i := range c.subs {
		s := &c.subs[i]
		for k, v := range slices.Backward(c.middleware) {
			if s.handler = v(s.handler); s.handler == nil {
				c.fault("WithMiddleware", "topic %q: number %d returned no handler", s.topic, k)
				return
			}
		}
		if len(c.middleware) > 0 {
			s.handler = keepReceived(s.handler)
		}
		if c.ofClient != nil {
			s.handler = c.ofClient(s.handler)
		}
		if c.injected != nil {
			s.handler = c.injected(s.handler, s.set.Batch)
		}
		if c.traceCalls != nil {
			s.handler = c.traceCalls(s.handler)
		}
	}
}
