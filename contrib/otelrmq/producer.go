package otelrmq

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
)

// Producer returns middleware that records a span for each message and sends a copy of the
// message with the context of that span in its properties.
func (t *Telemetry) Producer() producer.Middleware { return t.sender(false) }

// WrapSend implements rocketmq.Middleware, as [Telemetry.Producer] does for one producer.
func (t *Telemetry) WrapSend(next func(context.Context, *rocketmq.Message) (rocketmq.SendResult, error)) func(context.Context, *rocketmq.Message) (rocketmq.SendResult, error) {
	return t.Producer()(next)
}

// TxnProducer is like [Telemetry.Producer], for use with txn.WithProducer. The span covers
// the send, not the local transaction.
func (t *Telemetry) TxnProducer() producer.Middleware { return t.sender(true) }

func (t *Telemetry) sender(transactional bool) producer.Middleware {
	return func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (res rocketmq.SendResult, err error) {
			if m == nil {
				return next(ctx, m) // which rejects it
			}
			ctx, reports := withReports(ctx)
			attrs := t.operationAttrs("send", "send", m.Topic)
			spanCtx, span := t.tracer.Start(ctx, "send "+validText(m.Topic), trace.WithSpanKind(trace.SpanKindProducer),
				trace.WithAttributes(attrs...), trace.WithAttributes(sentAttrs(m, transactional)...))
			err = t.send.measure(spanCtx, attrs, func() error {
				// Not spanCtx: the calls for a batch are nested, but their spans are siblings.
				res, err = next(ctx, t.inject(spanCtx, m))
				reports.describe(span, res.MessageID, err)
				return err
			})
			return res, err
		}
	}
}

// inject returns a copy of m that carries ctx in place of any earlier context.
func (t *Telemetry) inject(ctx context.Context, m *rocketmq.Message) *rocketmq.Message {
	props := propagation.MapCarrier{}
	t.propagator.Inject(ctx, props)
	maps.DeleteFunc(props, func(_, v string) bool { return v == "" }) // producers reject empty values
	if len(props) == 0 {
		return m
	}
	fields := t.propagator.Fields()
	for k, v := range m.Properties {
		if props[k] == "" && !slices.Contains(fields, k) {
			props[k] = v
		}
	}
	c := *m
	c.Properties = props
	shed(trace.SpanFromContext(ctx), &c, fields)
	return &c
}

// shed removes fields from m, the longest first, while its properties are too large.
// Telemetry must not make a send fail.
func shed(span trace.Span, m *rocketmq.Message, fields []string) {
	probe := *m                               // shares the properties
	probe.Body = m.Body[:min(len(m.Body), 1)] // Validate does not know the producer's limit for the body
	for range fields {
		longest := slices.MaxFunc(fields, func(a, b string) int { return len(m.Properties[a]) - len(m.Properties[b]) })
		if m.Properties[longest] == "" || !errors.Is(probe.Validate(), rocketmq.ErrTooLarge) {
			return
		}
		delete(m.Properties, longest)
		span.AddEvent("no room for the property " + longest)
	}
}

// OnSend implements [rocketmq.HookSend]. It adds the broker and the number of attempts to
// the send span.
func (t *Telemetry) OnSend(ctx context.Context, s rocketmq.SendInfo) {
	if r, ok := ctx.Value(reportsKey{}).(*sendReports); ok {
		r.add(&s)
	}
}

// sendReports takes what the hook learns to the middleware. The messages of a batch share it.
type sendReports struct {
	mu     sync.Mutex
	count  int
	last   *rocketmq.SendInfo
	byID   map[string]*rocketmq.SendInfo // nil until there is a second report
	failed []*rocketmq.SendInfo          // one for each failed request
}

func (r *sendReports) add(s *rocketmq.SendInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count++; r.count == 2 {
		r.byID = map[string]*rocketmq.SendInfo{r.last.MessageID: r.last}
	}
	if r.byID != nil {
		r.byID[s.MessageID] = s
	}
	if s.Err != nil && (r.last == nil || !errors.Is(s.Err, r.last.Err)) {
		r.failed = append(r.failed, s)
	}
	r.last = s
}

// find returns the report of a message, or nil, and its id. The results of failed and one-way
// sends have no id.
func (r *sendReports) find(id string, err error) (*rocketmq.SendInfo, string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == 1 {
		return r.last, r.last.MessageID
	}
	if s := r.byID[id]; s != nil && id != "" {
		return s, id
	}
	for _, s := range r.failed {
		if errors.Is(err, s.Err) {
			return s, id
		}
	}
	return nil, id
}

type reportsKey struct{}

func withReports(ctx context.Context) (context.Context, *sendReports) {
	if r, ok := ctx.Value(reportsKey{}).(*sendReports); ok {
		return ctx, r
	}
	r := new(sendReports)
	return context.WithValue(ctx, reportsKey{}, r), r
}

// describe adds the report of a message to its span.
func (r *sendReports) describe(span trace.Span, id string, err error) {
	if !span.IsRecording() {
		return
	}
	s, id := r.find(id, err)
	if s != nil {
		span.SetAttributes(append(serverAttrs(s.Addr), attribute.Int("rocketmq.send.attempts", s.Attempts))...)
	}
	if id != "" {
		span.SetAttributes(keyID.String(id))
	}
}
