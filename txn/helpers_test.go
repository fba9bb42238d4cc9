package txn_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// newCluster returns a cluster with a manual clock.
func newCluster(t *testing.T, opts ...testbroker.Option) *testbroker.Cluster {
	t.Helper()
	return testbroker.New(t, append([]testbroker.Option{testbroker.Topic("orders", 2), testbroker.ManualClock(start)}, opts...)...)
}

func newProducer(t *testing.T, cl *rocketmq.Client, check txn.Checker, opts ...txn.Option) *txn.Producer {
	t.Helper()
	p, err := txn.NewProducer(cl, "shop", check, opts...)
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // short if the test has failed
		defer cancel()
		_ = p.Close(ctx)
	})
	return p
}

// always returns a checker that returns s.
func always(s txn.State) txn.Checker {
	return func(context.Context, *rocketmq.MessageView) (txn.State, error) { return s, nil }
}

// neverCalled returns a checker that must not be called.
func neverCalled(t *testing.T) txn.Checker {
	return func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		t.Errorf("check of %s", half.ID)
		return txn.Unknown, nil
	}
}

// local returns a local transaction that returns s and err.
func local(s txn.State, err error) func(context.Context, txn.Tx) (txn.State, error) {
	return func(context.Context, txn.Tx) (txn.State, error) { return s, err }
}

// sendUndecided sends m in a transaction whose outcome stays unknown.
func sendUndecided(t *testing.T, p *txn.Producer, m *rocketmq.Message) {
	t.Helper()
	_, err := p.Send(t.Context(), m, local(txn.Unknown, nil))
	require.ErrorIs(t, err, txn.ErrUnknown)
}

func order(body string) *rocketmq.Message {
	return &rocketmq.Message{Topic: "orders", Tag: "paid", Keys: []string{"k-" + body}, Body: []byte(body)}
}

func bodies(c *testbroker.Cluster, topic string) []string {
	out := []string{}
	for _, m := range c.Messages(topic) {
		out = append(out, string(m.Body))
	}
	return out
}

// process is a client process that can die: its connections close, and it cannot open
// new ones.
type process struct {
	mu    sync.Mutex // guards all below
	dead  bool
	conns []net.Conn
}

var errDead = errors.New("the process is dead")

func (p *process) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead {
		return nil, errDead
	}
	c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
	if err == nil {
		p.conns = append(p.conns, c)
	}
	return c, err
}

func (p *process) die() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	for _, c := range p.conns {
		_ = c.Close()
	}
}

func sorted(s []string) []string {
	slices.Sort(s)
	return s
}
