//go:build unix

package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/test/crashtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// TestKillMaster kills a SYNC_MASTER with SIGKILL while producers send, and makes its slave the
// master. A new slave takes its place, and is the master after the next kill. Every acknowledged
// message must be at its offset, and both logs must be equal.
func TestKillMaster(t *testing.T) {
	slow.Test(t)
	ns, err := namesrv.Start(t.Context(), namesrv.Config{Addr: "127.0.0.1:0"})
	require.NoError(t, err)
	defer func() { require.NoError(t, ns.Close(context.Background())) }()
	args := func(role string, id int) []string {
		conf := killConf + fmt.Sprintf("brokerRole=%s\nbrokerId=%d\n", role, id)
		return []string{"-n", ns.Addr(), "-listen", "127.0.0.1:0", "-fast-port=false", "-store", t.TempDir(), "-c", confFile(t, conf)}
	}
	masterArgs, slaveArgs := args("SYNC_MASTER", 0), args("SLAVE", 1)
	master, slave := startProcess(t, masterArgs...), startProcess(t, slaveArgs...)

	var ledger crashtest.Ledger
	load := startLoad(t, &ledger, ns.Addr())
	for range kills() {
		load.await(1 + rand.IntN(1000))
		master.Kill()
		f := ask(t, slave.broker, &wire.Command{Code: wire.ReqUpdateBrokerConfig, Body: []byte("brokerRole=SYNC_MASTER\n")})
		require.Equal(t, wire.RespSuccess, f.Code, f.Remark)
		// The new master acknowledges nothing before it has a slave.
		require.NoError(t, ledger.Check(readStore(t, masterArgs)), "the old master")
		master, masterArgs, slaveArgs = slave, slaveArgs, args("SLAVE", 1)
		slave = startProcess(t, slaveArgs...)
	}
	load.await(100)
	load.stop() // the last message was acknowledged, so the slave has everything
	master.Kill()
	slave.Kill()

	a, b := reopen(t, masterArgs), reopen(t, slaveArgs)
	defer a.Abandon()
	defer b.Abandon()
	has := readMessages(t, a)
	require.NoError(t, ledger.Check(has))
	requireSameLog(t, a, b)
	require.Equal(t, has, readMessages(t, b))
	t.Logf("%d masters killed, %d messages acknowledged and there, %d more that nobody waited for", kills(), ledger.Acked(), len(has)-ledger.Acked())
}

// requireSameLog compares two commit logs byte for byte.
func requireSameLog(t *testing.T, a, b *store.Store) {
	t.Helper()
	r := a.LogRange()
	require.Equal(t, r, b.LogRange())
	for at := r.Begin; at < r.End; {
		x, err := a.ReadLog(at, math.MaxInt)
		require.NoError(t, err)
		y, err := b.ReadLog(at, math.MaxInt)
		require.NoError(t, err)
		require.True(t, len(x.Data) > 0 && string(x.Data) == string(y.Data), "the logs differ in the file of position %d", at)
		at += int64(len(x.Data))
		x.Release()
		y.Release()
	}
}
