package consumer

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// Info describes a consumer that calls handlers. Names have no namespace.
type Info struct {
	Group     string
	Topics    []string // that are subscribed, and their overflow topics; must not be changed
	Ordered   bool     // true for an [Ordered], a [Streams], or a [Pop] with [InOrder]
	Broadcast bool
}

// The keys of the values that a consumer gives to its handlers.
const (
	infoKey     dispatch.ContextKey = iota // *Info
	contextsKey                            // *messageContexts
)

// InfoOf returns the consumer that has called a handler or middleware with ctx. Its Group is empty if there is none.
func InfoOf(ctx context.Context) Info {
	if info, ok := ctx.Value(infoKey).(*Info); ok {
		return *info
	}
	return Info{}
}

// NewContext returns a context for which [InfoOf] returns i. Use it to call a handler yourself, in a test or for the
// messages of a [Simple] or [LitePull] consumer.
func (i Info) NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, infoKey, &i)
}

// Info describes the consumer. It does no I/O.
func (m *member) Info() Info { return *m.info.Load() }

// Info describes the consumer. It does no I/O.
func (s *Streams) Info() Info { return s.m.Info() }

// noteTopics updates the Info after a change of the subscriptions.
func (m *member) noteTopics() {
	for {
		old := m.info.Load()
		info := *old
		info.Topics = slices.Clip(m.c.SubscribedTopics())
		if m.info.CompareAndSwap(old, &info) {
			return
		}
	}
}

// memberContext is the parent of all contexts that a member gives to its handlers.
type memberContext struct {
	context.Context
	m *member
}

// Value implements [context.Context].
func (c memberContext) Value(key any) any {
	switch key {
	case infoKey:
		return c.m.info.Load()
	case contextsKey:
		return nil // Each looks for it in every call, so the search ends here.
	}
	return c.Context.Value(key)
}

// attachHandlers lets the handlers of all subscriptions refuse their consumer; see [Handler].
func (c *config) attachHandlers(m *member) {
	for _, s := range c.subs {
		h, ok := s.handler.(interface{ Attach(Info) error })
		if !ok {
			continue
		}
		info := m.Info()
		info.Topics = []string{m.plainName(s.topic)}
		if err := h.Attach(info); err != nil {
			c.fault("Subscribe", "topic %q: %w", s.topic, err)
		}
	}
}

// plainName returns the name of a topic or group without the client's namespace.
func (m *member) plainName(name string) string {
	return m.handle.Runtime.Unwrap(m.handle.Runtime.Wrap(name))
}
