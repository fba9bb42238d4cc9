package tickets

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/topology"
)

// Plan is what the shop needs from a cluster.
var Plan = topology.Plan{
	Topics: []topology.Topic{HoldEnded.Needs(), PayRequested.Needs(), Confirmed.Needs()},
	Groups: []topology.Group{{Name: "expiry"}, {Name: "payments", Ordered: true, MaxRetries: new(1000000)}, {Name: "notifier"}},
}

type tenantKey struct{}

// Tenants carries the tenant from requests to handlers. Pass it to rocketmq.WithMiddleware, beside the telemetry.
var Tenants = rocketmq.ContextProperty("tenant", tenantKey{})

func traced(tracer trace.Tracer, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header))
		ctx, span := tracer.Start(ctx, r.Method+" "+r.URL.Path, trace.WithSpanKind(trace.SpanKindServer))
		defer span.End()
		next.ServeHTTP(w, r.WithContext(context.WithValue(ctx, tenantKey{}, r.Header.Get("X-Tenant"))))
	})
}

// Open puts the parts together.
func (s *Shop) Open(ctx context.Context, client *rocketmq.Client, tracer trace.Tracer, log *slog.Logger, pop bool) (_ *consumer.Combined, _ http.Handler, err error) {
	if s.Store, err = sqlmq.New(client, s.DB, sqlmq.PostgreSQL); err != nil {
		return nil, nil, err
	}
	inbox, err := sqlmq.NewInbox(s.Store, sqlmq.PerGroup)
	holds := event.Router{HoldEnded.HandleOnce(inbox, s.expire)}.Subscribe(consumer.Concurrency(4))
	money := event.Router{PayRequested.HandleOnce(inbox, s.pay), RefundRequested.HandleOnce(inbox, s.refund)}
	mails := event.Router{event.BatchOnce(inbox, s.notify, Confirmed, Cancelled, Refunded)}.Subscribe(consumer.Batch(32), consumer.Concurrency(2))
	logs := consumer.WithMiddleware(consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error {
		start := time.Now()
		err := next(ctx)
		outcome, _ := consumer.OutcomeOf(err)
		log.DebugContext(ctx, "handled", "group", consumer.InfoOf(ctx).Group, "message", m, "tenant", ctx.Value(tenantKey{}),
			"trace", trace.SpanContextFromContext(ctx).TraceID(), "outcome", outcome, "took", time.Since(start), "err", err)
		return err
	}))

	service := consumer.Combine()
	service.Add(sqlmq.NewRelay(s.Store))
	if pop {
		service.Add(consumer.NewPop(client, "expiry", holds, logs))
		service.Add(consumer.NewPop(client, "payments", money.Subscribe(consumer.Concurrency(8)), consumer.InOrder(), logs))
		service.Add(consumer.NewPop(client, "notifier", mails, logs))
	} else {
		service.Add(consumer.NewPush(client, "expiry", holds, logs))
		service.Add(consumer.NewOrdered(client, "payments", money.Subscribe(consumer.Concurrency(8), consumer.ByKey()), logs))
		service.Add(consumer.NewPush(client, "notifier", mails, logs))
	}
	return service, traced(tracer, s.api()), errors.Join(err, service.Err(), s.Store.CreateTables(ctx))
}
