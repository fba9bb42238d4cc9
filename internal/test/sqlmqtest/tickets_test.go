package sqlmqtest

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/otelrmq"
	"github.com/gorocketmq/rocketmq/internal/test/sqlmqtest/tickets"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestTicketShopKeepsTenantAndTraceOfEachMail(t *testing.T) {
	for _, pop := range []bool{false, true} {
		t.Run(fmt.Sprint("pop=", pop), func(t *testing.T) {
			e := newEnv(t, postgres, postgres.newDSN(t), testbroker.Declare(tickets.Plan), testbroker.ManualClock(time.Now()))
			e.exec(tickets.Tables)
			tracers := sdktrace.NewTracerProvider()
			t.Cleanup(func() { require.NoError(t, tracers.Shutdown(context.Background())) })
			tel, err := otelrmq.New(otelrmq.WithTracerProvider(tracers), otelrmq.WithChildSpans())
			require.NoError(t, err)
			client := e.cluster.Client(t, rocketmq.WithMiddleware(tel, tickets.Tenants))
			shop := &tickets.Shop{DB: e.db}
			service, api, err := shop.Open(e.ctx, client, tracers.Tracer("tickets"), slog.New(slog.DiscardHandler), pop)
			require.NoError(t, err)
			require.NoError(t, tickets.Plan.Covers(service, tickets.HoldEnded, tickets.PayRequested, tickets.Refunded))

			// The mails pile up, so that they come in batches.
			notifier := service.Health()[3].Runner.(interface {
				consumer.Runner
				Pause(topic string) error
				Resume(topic string) error
			})
			require.NoError(t, notifier.Pause(tickets.Confirmed.Topic))
			e.cluster.Run(t, service)
			const orders = 30
			for i := 1; i <= orders; i++ {
				for _, action := range []string{"hold", "pay", "refund"}[:1+i%3] {
					r := httptest.NewRequestWithContext(e.ctx, http.MethodPost, fmt.Sprintf("/%s/%d", action, i), nil)
					r.Header.Set("X-Tenant", fmt.Sprint("tenant-", i))
					r.Header.Set("Traceparent", fmt.Sprintf("00-%032d-%016d-01", i, i))
					w := httptest.NewRecorder()
					api.ServeHTTP(w, r)
					require.Equal(t, http.StatusOK, w.Code, w.Body)
				}
			}
			e.until("all payments are booked", func() bool { return len(e.cluster.Messages(tickets.Confirmed.Topic)) == orders })
			e.cluster.Advance(16 * time.Minute)
			require.NoError(t, notifier.Resume(tickets.Confirmed.Topic))
			require.NoError(t, e.cluster.WaitSettled(e.ctx, shop.Store))

			for kind, n := range map[string]int{"cancelled": orders / 3, "confirmed": 2 * orders / 3, "refunded": orders / 3} {
				require.Equal(t, n, e.count("mails WHERE kind = '"+kind+"'"), kind)
			}
			require.Zero(t, e.count("mails WHERE tenant IS DISTINCT FROM 'tenant-' || order_id OR trace <> lpad(order_id, 32, '0')"))
		})
	}
}
