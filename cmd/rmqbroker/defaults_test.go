package main

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/producer"
)

// Tests that the default settings lose no message.

// quickCleaner runs the cleaner all the time, also for expired files.
const quickCleaner = "cleanResourceInterval=1\ndeleteCommitLogFilesInterval=1\n"

// fakeDisk reports a usage in percent, and counts how often it is asked.
type fakeDisk struct{ percent, checks atomic.Int64 }

func (d *fakeDisk) usage(string) (float64, error) {
	d.checks.Add(1)
	return float64(d.percent.Load()) / 100, nil
}

// awaitCleaner waits until the cleaner has completed a run with the present usage.
func (d *fakeDisk) awaitCleaner(t *testing.T) {
	const checksOfTwoRuns = 8
	before := d.checks.Load()
	eventually.Require(t, "the cleaner has run", func() bool { return d.checks.Load() > before+checksOfTwoRuns })
}

func TestFullDiskDeletesNothing(t *testing.T) {
	for conf, deletes := range map[string]bool{"": false, "cleanFileForciblyEnable=true": true} {
		var disk fakeDisk
		o := serverOptions(t, t.TempDir(), quickCleaner+conf)
		o.broker.Store.DiskUsage = disk.usage
		n := startWith(t, o)
		sendAll(t, n, 20, 10_000)
		disk.percent.Store(87)
		disk.awaitCleaner(t)
		require.Equal(t, deletes, n.Broker.Store().LogRange().Begin > 0, conf)

		disk.percent.Store(91)
		require.NoError(t, n.Broker.Store().CheckDisk(t.Context()))
		p, err := producer.New(clientOf(t, n), producer.WithRetries(0))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
		require.ErrorContains(t, err, "91% full")
	}
}

func TestConfirmedMessagesSurviveAPowerFailure(t *testing.T) {
	disk, dir := mfile.NewCrash(), t.TempDir()
	options := func(fs mfile.FS) *options {
		o := serverOptions(t, dir, "")
		o.broker.Store.FS, o.broker.TimerSlots = fs, 3600
		return o
	}
	sendAll(t, startWith(t, options(disk)), 20, 500)
	for seed := range uint64(3) {
		n := startWith(t, options(disk.PowerLoss(seed)))
		require.EqualValues(t, 20, n.Broker.Store().MaxOffset("orders", 0))
		require.NoError(t, n.close(context.Background()))
	}
}

func TestNewSlaveGetsTheWholeLog(t *testing.T) {
	haAddr := freeport.Addr(t)
	_, port, _ := net.SplitHostPort(haAddr)
	master := startServers(t, t.TempDir(), "haListenPort="+port)
	sendAll(t, master, 20, 10_000)
	require.Positive(t, master.Broker.Store().LogRange().LastFile)

	slave := startServers(t, t.TempDir(), "brokerRole=SLAVE\nbrokerId=1", "-n", master.NameServer.Addr())
	awaitCopy(t, master, slave)
	require.Zero(t, slave.Broker.Store().LogRange().Begin)

	// An empty slave of Apache's reports the position 0, and accepts any beginning.
	conn, err := net.Dial("tcp", haAddr)
	require.NoError(t, err)
	defer conn.Close()
	position := make([]byte, 8)
	_, err = conn.Write(position)
	require.NoError(t, err)
	_, err = io.ReadFull(conn, position)
	require.NoError(t, err)
	require.Zero(t, binary.BigEndian.Uint64(position))
}
