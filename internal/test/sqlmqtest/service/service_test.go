// Package service has the code of docs/SERVICES.md.
package service

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/consumer/servicehttp"
	"github.com/gorocketmq/rocketmq/contrib/otelrmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

type order struct {
	ID    string `json:"id"`
	Cents int    `json:"cents"`
}

func orderID(o *order) string { return o.ID }

var (
	placed   = event.Type[order]{Topic: "orders", Tag: "placed"}
	paid     = event.Type[order]{Topic: "payments", Tag: "paid", ShardingKey: orderID}
	refunded = event.Type[order]{Topic: "payments", Tag: "refunded", ShardingKey: orderID}
)

var plan = topology.Plan{
	Topics: []topology.Topic{{Name: "orders"}, {Name: "payments", Type: topology.FIFO}},
	Groups: []topology.Group{{Name: "billing"}, {Name: "ledger", Ordered: true}, {Name: "mails"}},
}

type shop struct {
	dialect sqlmq.Dialect
	store   *sqlmq.Store
	charge  func(ctx context.Context, o *order) error       // calls the payment provider
	mail    func(ctx context.Context, texts []string) error // sends many mails in one request
}

func (s *shop) bill(ctx context.Context, tx *sql.Tx, o *order, _ *rocketmq.MessageView) error {
	if o.Cents <= 0 {
		return consumer.DeadLetter(errors.New("the order has no amount"))
	}
	if err := s.charge(ctx, o); err != nil {
		return consumer.Postpone(10*time.Second, err)
	}
	return paid.Add(ctx, s.store, tx, o)
}

func book(ctx context.Context, tx *sql.Tx, o *order, m *rocketmq.MessageView) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO ledger VALUES ($1, $2, $3)", o.ID, m.Tag, o.Cents)
	return err
}

func (s *shop) publish(ctx context.Context, e event.Type[order], o *order) error {
	return s.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		return e.Add(ctx, s.store, tx, o) // beside the statements that change the order
	})
}

func (s *shop) open(ctx context.Context, client *rocketmq.Client, db *sql.DB) (_ *consumer.Combined, err error) {
	if s.store, err = sqlmq.New(client, db, s.dialect); err != nil {
		return nil, err
	}
	inbox, err := sqlmq.NewInbox(s.store, sqlmq.PerGroup)
	if err != nil {
		return nil, err
	}
	limit := consumer.WithHandlerTimeout(20 * time.Second) // so that a call that hangs frees its connection

	service := consumer.Combine()
	service.Add(sqlmq.NewRelay(s.store))
	service.Add(consumer.NewPush(client, "billing", limit, event.Router{placed.HandleOnce(inbox, s.bill)}.Subscribe()))
	service.Add(consumer.NewOrdered(client, "ledger", limit, event.Router{
		paid.HandleOnce(inbox, book),
		refunded.HandleOnce(inbox, book),
		event.OneTransaction(),
	}.Subscribe()))
	service.Add(consumer.NewPush(client, "mails", limit, s.mails()))
	return service, errors.Join(service.Err(), plan.Covers(service, placed, paid, refunded), s.store.CreateTables(ctx))
}

type tenantKey struct{}

func middleware() (rocketmq.Option, error) {
	tracing, err := otelrmq.New(otelrmq.WithChildSpans()) // uses the global provider of OpenTelemetry
	if err != nil {
		return nil, err
	}
	return rocketmq.WithMiddleware(tracing, rocketmq.ContextProperty("tenant", tenantKey{})), nil
}

func (s *shop) mails() consumer.HandlerOption {
	router := event.Router{event.Batch(s.notify, paid, refunded)}
	return router.Subscribe(consumer.Batch(100), consumer.BatchWait(time.Second))
}

func (s *shop) notify(ctx context.Context, events []event.Event[order]) error {
	var texts []string
	for _, e := range events {
		tenant, _ := e.Context.Value(tenantKey{}).(string)
		texts = append(texts, fmt.Sprintf("%s: order %s is %s", tenant, e.Value.ID, e.Message.Tag))
	}
	return s.mail(ctx, texts)
}

func (s *shop) run(ctx context.Context, db *sql.DB, api *http.Server, probesAddr string) error {
	traced, err := middleware()
	if err != nil {
		return err
	}
	client, err := rocketmq.NewClient(rocketmq.FromEnvironment(), grpcmq.Enable(), traced)
	if err != nil {
		return err
	}
	defer client.Close(ctx) // ignores a context that has ended
	report, err := plan.Check(ctx, client)
	if err != nil {
		return err
	}
	slog.Info("topics and groups", "report", report.String())
	service, err := s.open(ctx, client, db)
	if err != nil {
		return err
	}
	service.AddInput(servicehttp.NewServer(api, 10*time.Second))
	probes := &http.Server{Addr: probesAddr, Handler: servicehttp.Probes(service, nil)}
	service.Add(servicehttp.NewServer(probes, time.Second))
	return service.Run(ctx)
}

func TestOrderIsPaidAndRefunded(t *testing.T) {
	testbroker.Explore(t, func(t *testing.T, cluster *testbroker.Cluster) {
		ctx, db := t.Context(), openDatabase(t)
		s := &shop{dialect: sqlmq.SQLite, charge: succeed[*order], mail: succeed[[]string]}
		service, err := s.open(ctx, cluster.Client(t), db)
		require.NoError(t, err)
		cluster.Run(t, service)

		for _, e := range []event.Type[order]{placed, refunded} {
			require.NoError(t, s.publish(ctx, e, &order{ID: "1001", Cents: 4200}))
			require.NoError(t, cluster.WaitFinished(ctx, s.store))
		}
		var booked string
		require.NoError(t, db.QueryRow("SELECT group_concat(kind) FROM ledger").Scan(&booked))
		require.Equal(t, "paid,refunded", booked)
	}, testbroker.Apache("5.3.2"), testbroker.Declare(plan), testbroker.Virtual())
}

func succeed[T any](context.Context, T) error { return nil }

func TestMailsKeepTheirTenants(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Declare(plan))
	var mu sync.Mutex
	var sent []string
	s := &shop{dialect: sqlmq.SQLite, charge: succeed[*order], mail: func(_ context.Context, texts []string) error {
		mu.Lock()
		defer mu.Unlock()
		sent = append(sent, texts...)
		return nil
	}}
	traced, err := middleware()
	require.NoError(t, err)
	service, err := s.open(t.Context(), cluster.Client(t, traced), openDatabase(t))
	require.NoError(t, err)
	cluster.Run(t, service)
	for id, tenant := range map[string]string{"1": "acme", "2": "bolt"} {
		require.NoError(t, s.publish(context.WithValue(t.Context(), tenantKey{}, tenant), placed, &order{ID: id, Cents: 100}))
	}
	require.NoError(t, cluster.WaitSettled(t.Context(), s.store))
	mu.Lock()
	defer mu.Unlock()
	require.ElementsMatch(t, []string{"acme: order 1 is paid", "bolt: order 2 is paid"}, sent)
}

func TestOrderWithoutAnAmount(t *testing.T) {
	outcome, _ := consumer.OutcomeOf(new(shop).bill(t.Context(), nil, &order{ID: "1001"}, nil))
	require.Equal(t, rocketmq.ConsumeDeadLetter, outcome)
}

func openDatabase(t *testing.T) *sql.DB {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "shop.db?_pragma=journal_mode(WAL)&_pragma=busy_timeout(10000)&_txlock=immediate")) // modernc.org/sqlite
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	db.SetMaxOpenConns(1)
	_, err = db.Exec("CREATE TABLE ledger (id TEXT, kind TEXT, cents INTEGER)")
	require.NoError(t, err)
	return db
}

func TestRunsAtEachPort(t *testing.T) {
	for _, port := range []string{"name server", "8080", "8081"} {
		t.Run(port, func(t *testing.T) {
			cluster := testbroker.New(t, testbroker.Apache("5.3.2"), testbroker.Proxy(), testbroker.Declare(plan))
			t.Setenv("NAMESRV_ADDR", map[string]string{"name server": cluster.Addr("namesrv-0"), "8080": cluster.NameServers()[0], "8081": cluster.Endpoints()}[port])
			p, err := producer.New(cluster.Client(t))
			require.NoError(t, err)
			_, err = placed.Send(t.Context(), p, &order{ID: "1001", Cents: 4200})
			require.NoError(t, err)

			s := &shop{dialect: sqlmq.SQLite, charge: succeed[*order], mail: succeed[[]string]}
			ctx, stop := context.WithCancel(t.Context())
			var watcher sync.WaitGroup
			defer watcher.Wait()
			watcher.Go(func() {
				defer stop()
				assert.NoError(t, cluster.WaitConsumed(ctx, "ledger", "payments", 1))
			})
			require.NoError(t, s.run(ctx, openDatabase(t), &http.Server{Addr: "127.0.0.1:0"}, "127.0.0.1:0"))
		})
	}
}
