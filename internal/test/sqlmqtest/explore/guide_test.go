// This file has the example of Explore in docs/TESTING.md and README.md.

package explore_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type shop struct {
	*env
	provider *fakeProvider
}

func (s *shop) bill(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
	if err := s.provider.Charge(ctx, charge{Cents: 4200}); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ($1, 4200)", string(m.Body))
	return err
}

func (s *shop) billOnce(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
	if err := s.provider.Charge(ctx, charge{Cents: 4200, IdempotencyKey: string(m.Body)}); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ($1, 4200)", string(m.Body))
	return err
}

func TestOrder(t *testing.T) {
	testbroker.Explore(t, func(t *testing.T, cluster *testbroker.Cluster) {
		shop := startShop(t, cluster) // with an empty database, a fake provider and cluster.Client(t)
		require.NoError(t, shop.Order(t.Context(), "1001"))
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.Equal(t, shop.Invoiced(), shop.provider.Charged())
	}, testbroker.Apache("5.3.2"), testbroker.Topic("orders", 4), testbroker.Virtual())
}

// startShop starts the shop with its bug in a child process, and otherwise with the repair.
func startShop(t *testing.T, cluster *testbroker.Cluster) *shop {
	s := &shop{newEnv(t, cluster, "push", ""), &fakeProvider{cents: map[string]int64{}}}
	s.setup(`CREATE TABLE invoices (id text, cents bigint)`)
	bill := s.billOnce
	if os.Getenv(childVariable) != "" {
		bill = s.bill
	}
	s.consume("billing", "orders", s.once("billing", bill))
	return s
}

func (s *shop) Order(ctx context.Context, id string) error {
	return s.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		return s.store.Add(ctx, tx, &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte(id)})
	})
}

func (s *shop) Invoiced() int64 { return s.number(`SELECT coalesce(sum(cents), 0) FROM invoices`) }

type charge struct {
	Cents          int64
	IdempotencyKey string
}

type fakeProvider struct {
	mu    sync.Mutex
	cents map[string]int64 // by key
}

func (p *fakeProvider) Charge(ctx context.Context, c charge) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if c.IdempotencyKey == "" {
		c.IdempotencyKey = rand.Text()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cents[c.IdempotencyKey] = c.Cents
	return nil
}

func (p *fakeProvider) Charged() (sum int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, cents := range p.cents {
		sum += cents
	}
	return sum
}

func TestGuideShowsTheRealOutput(t *testing.T) {
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestOrder$/billing/orders/placed-1/commit-fails")
	child.Env = append(os.Environ(), childVariable+"=none")
	out, err := child.CombinedOutput()
	require.Error(t, err, "%s", out)
	time := regexp.MustCompile(`^ *[\d.]+m?s +| \([\d.]+s\)`)
	for _, name := range []string{"README.md", "docs/TESTING.md"} {
		page, err := os.ReadFile("../../../../" + name)
		require.NoError(t, err)
		shown := regexp.MustCompile("(?s)```text\n(--- FAIL: TestOrder.*?)```").FindSubmatch(page)
		require.NotNil(t, shown, "%s should show:\n%s", name, out)
		for line := range strings.Lines(string(shown[1])) {
			require.Contains(t, string(out), strings.TrimSpace(time.ReplaceAllString(line, "")), name)
		}
	}
}
