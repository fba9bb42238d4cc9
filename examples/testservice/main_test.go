package main

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestExample(t *testing.T) {
	var out, diag bytes.Buffer
	require.Zero(t, demo.Run(t.Context(), nil, &out, &diag, example), &diag)
	require.Contains(t, out.String(), "writes the invoice for order 1001")
}

// start runs a biller on a cluster whose clock stands still.
func start(t *testing.T, write func(ctx context.Context, order string) error) (*testbroker.Cluster, *producer.Producer) {
	t.Helper()
	c := testbroker.New(t, testbroker.Apache("5.3.2"),
		testbroker.Topic("Orders", 2), testbroker.Topic("Invoices", 2), testbroker.ManualClock(time.Time{}), testbroker.Strict())
	cl := c.Client(t)
	p, err := producer.New(cl)
	require.NoError(t, err)
	b := &biller{orders: "Orders", invoices: "Invoices", group: "billing", write: write, send: p}
	ended := make(chan error, 1)
	go func() { ended <- b.run(t.Context(), cl) }() // until the test ends
	t.Cleanup(func() { require.NoError(t, errors.Join(<-ended, p.Close(context.Background()))) })
	return c, p
}

func place(t *testing.T, p *producer.Producer, order string) {
	t.Helper()
	_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "Orders", Tag: "placed", Body: []byte(order)})
	require.NoError(t, err)
}

// The broker has what the service has sent.
func TestInvoiceIsAnnounced(t *testing.T) {
	c, p := start(t, func(context.Context, string) error { return nil })
	place(t, p, "order 1")
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "Orders", 1))
	got := c.Messages("Invoices")
	require.Len(t, got, 1)
	require.Equal(t, "invoice for order 1", string(got[0].Body))
}

// A retry after ten seconds takes no time when the test moves the broker's clock.
func TestRetry(t *testing.T) {
	var calls atomic.Int32
	c, p := start(t, func(context.Context, string) error {
		if calls.Add(1) < 3 {
			return errors.New("database is down")
		}
		return nil
	})
	place(t, p, "order 2")
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "Orders", 1))
	c.Advance(time.Minute)
	require.EqualValues(t, 3, calls.Load())
	require.Len(t, c.Messages("Invoices"), 1)
	require.Empty(t, c.DeadLetters("billing"))
}

func TestPoison(t *testing.T) {
	c, p := start(t, func(context.Context, string) error { return errNoSuchOrder })
	place(t, p, "order 3")
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "Orders", 1))
	require.Len(t, c.DeadLetters("billing"), 1)
	require.Empty(t, c.Messages("Invoices"))
}

// The broker stores the announcement of an invoice, but its answer is lost, so the
// service sends it again. Consumers of invoices must expect duplicates.
func TestLostAnswer(t *testing.T) {
	slow.Test(t)
	c, p := start(t, func(context.Context, string) error { return nil })
	lost := c.On(testbroker.SendMessage).Topic("Invoices").Times(1).AfterApply().Disconnect()
	place(t, p, "order 4")
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "Orders", 1))
	require.Equal(t, 1, lost.Hits())
	got := c.Messages("Invoices")
	require.Len(t, got, 2)
	require.Equal(t, got[0].ID, got[1].ID, "duplicates have the same id")
}
