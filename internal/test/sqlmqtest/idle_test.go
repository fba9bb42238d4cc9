package sqlmqtest

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/sqlmq"
)

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// A slow machine only lowers the rate.
func TestIdleRelayMakesFewRequests(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		var requests atomic.Int64
		config, err := pgx.ParseConfig(e.dsn)
		require.NoError(t, err)
		config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return countedConn{conn, &requests}, err
		}
		db := stdlib.OpenDB(*config)
		db.SetMaxOpenConns(1)
		t.Cleanup(func() { db.Close() })
		store, err := sqlmq.New(e.client, db, e.dialect)
		require.NoError(t, err)
		r := e.relay(store, sqlmq.WithPollInterval(250*time.Millisecond)) // the default
		e.add(message("k", "first"))
		e.untilSent()
		e.counted(r, 4)

		began := time.Now()
		requests.Store(0)
		e.counted(r, 4)
		rate := float64(requests.Load()) / time.Since(began).Seconds()
		t.Logf("%.1f requests a second", rate)
		require.Less(t, rate, 10.0)

		e.add(message("k", "from another process"))
		e.untilSent()
	})
}
