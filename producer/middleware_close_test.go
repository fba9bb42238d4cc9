package producer_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// slowMiddleware takes a millisecond before it passes a message on.
func slowMiddleware(next producer.SendFunc) producer.SendFunc {
	return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		time.Sleep(time.Millisecond)
		return next(ctx, m)
	}
}

// A message that is in the middleware when Close begins is sent and traced.
func TestCloseWaitsForMiddleware(t *testing.T) {
	ctx, m := context.Background(), message("orders")
	for name, send := range map[string]func(p *producer.Producer) error{
		"Send": func(p *producer.Producer) error {
			_, err := p.Send(ctx, m)
			return err
		},
		"SendBatch": func(p *producer.Producer) error {
			_, err := p.SendBatch(ctx, []*rocketmq.Message{m})
			return err
		},
		"SendOneway": func(p *producer.Producer) error { return p.SendOneway(ctx, m) },
		"SendAsync": func(p *producer.Producer) error {
			done := make(chan error, 1)
			p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) { done <- err })
			return <-done
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1), testbroker.Topic("traces", 1))
				p := must(producer.New(c.Client(t, rocketmq.WithTrace("traces")), producer.WithTimeout(time.Minute), producer.WithMiddleware(slowMiddleware)))
				sent := make(chan error, 1)
				go func() { sent <- send(p) }()
				synctest.Wait()
				require.NoError(t, p.Close(ctx))
				require.NoError(t, <-sent)
				require.ErrorIs(t, send(p), rocketmq.ErrClosed)
				synctest.Wait()
				require.Len(t, c.Messages("orders"), 1)
				require.Len(t, c.Messages("traces"), 1)
			})
		})
	}
}

// Middleware that keeps next cannot send with a closed producer.
func TestMiddlewareCannotSendAfterClose(t *testing.T) {
	var kept producer.SendFunc
	p := newCluster(t).producer(producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		kept = next
		return next
	}))
	_, err := p.Send(t.Context(), nil)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	require.NoError(t, p.Close(t.Context()))
	_, err = kept(t.Context(), message("orders"))
	require.ErrorIs(t, err, rocketmq.ErrClosed)
}
