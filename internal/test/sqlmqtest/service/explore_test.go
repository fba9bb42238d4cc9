package service

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/sqlserver"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The mails wait for their batch for a second, which at a database server is real time.
var exhaustive = flag.Bool("exhaustive", false, "explore all faults at PostgreSQL, which takes minutes")

// This is the test of the guide with the other kinds of consumer, and with PostgreSQL.
func TestExploreRaisesNoAlarm(t *testing.T) {
	for _, database := range []string{"sqlite", "postgresql"} {
		for _, protocol := range []string{"push", "pop", "grpc"} {
			t.Run(database+"-"+protocol, func(t *testing.T) {
				t.Parallel()
				opts := []testbroker.Option{testbroker.Apache("5.3.2"), testbroker.Declare(plan), testbroker.Virtual()}
				dialect, newDatabase := sqlmq.SQLite, openDatabase
				if database == "postgresql" {
					opts[2] = testbroker.ManualClock(time.Time{})
					dialect, newDatabase = sqlmq.PostgreSQL, startPostgreSQL(t)
				}
				if database == "postgresql" && !*exhaustive {
					opts = append(opts, testbroker.MaxRuns(6))
				}
				var clientOpts []rocketmq.Option
				if protocol == "grpc" {
					opts = append(opts, testbroker.Proxy())
					clientOpts = append(clientOpts, grpcmq.Only())
				}
				testbroker.Explore(t, func(t *testing.T, cluster *testbroker.Cluster) {
					ctx, db := t.Context(), newDatabase(t)
					s := &shop{dialect: dialect, charge: succeed[*order], mail: succeed[[]string]}
					open := s.open
					if protocol == "pop" {
						open = s.openWithPop
					}
					service, err := open(ctx, cluster.Client(t, clientOpts...), db)
					require.NoError(t, err)
					cluster.Run(t, service)

					for _, e := range []event.Type[order]{placed, refunded} {
						require.NoError(t, s.publish(ctx, e, &order{ID: "1001", Cents: 4200}))
						require.NoError(t, cluster.WaitFinished(ctx))
					}
					var booked string
					require.NoError(t, db.QueryRow("SELECT string_agg(kind, ',') FROM ledger").Scan(&booked))
					require.Equal(t, "paid,refunded", booked)
				}, opts...)
			})
		}
	}
}

func (s *shop) openWithPop(ctx context.Context, client *rocketmq.Client, db *sql.DB) (_ *consumer.Combined, err error) {
	if s.store, err = sqlmq.New(client, db, s.dialect); err != nil {
		return nil, err
	}
	inbox, err := sqlmq.NewInbox(s.store, sqlmq.PerGroup)
	if err != nil {
		return nil, err
	}
	ledger := event.Router{paid.HandleOnce(inbox, book), refunded.HandleOnce(inbox, book), event.OneTransaction()}
	service := consumer.Combine()
	service.Add(sqlmq.NewRelay(s.store))
	service.Add(consumer.NewPop(client, "billing", event.Router{placed.HandleOnce(inbox, s.bill)}.Subscribe()))
	service.Add(consumer.NewPop(client, "ledger", ledger.Subscribe(), consumer.InOrder()))
	service.Add(consumer.NewPop(client, "mails", s.mails()))
	return service, errors.Join(service.Err(), s.store.CreateTables(ctx))
}

// startPostgreSQL starts a server, and returns a function that opens an empty schema with the table of the ledger.
func startPostgreSQL(t *testing.T) func(t *testing.T) *sql.DB {
	server, err := sqlserver.Start(t.Context(), sqlserver.PostgreSQL)
	if errors.Is(err, sqlserver.ErrNotInstalled) && !sqlserver.Required() {
		t.Skip(err)
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	return func(t *testing.T) *sql.DB {
		schema := "run_" + strings.ToLower(rand.Text())
		db, err := sql.Open("pgx", server.DSN()+"&synchronous_commit=off&search_path="+schema)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		_, err = db.Exec("CREATE SCHEMA " + schema + "; CREATE TABLE ledger (id TEXT, kind TEXT, cents INTEGER)")
		require.NoError(t, err)
		return db
	}
}
