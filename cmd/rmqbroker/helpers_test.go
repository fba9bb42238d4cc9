package main

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/producer"
)

// smallStore makes files of the commit log that hold six messages of 10 KB.
const smallStore = "brokerName=shop\nmappedFileSizeCommitLog=65536\nmaxHashSlotNum=50\nmaxIndexNum=100\n"

// serverOptions are for servers on free ports, with the topic orders and a disk that seems empty.
func serverOptions(t *testing.T, dir, conf string, flags ...string) *options {
	args := []string{"-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", dir, "-topic", "orders:1", "-c", confFile(t, smallStore+conf)}
	o := mustParse(t, append(args, flags...)...)
	o.broker.Store.DiskUsage = func(string) (float64, error) { return 0, nil }
	return o
}

// startWith starts servers, which end with the test.
func startWith(t *testing.T, o *options) *servers {
	n, err := start(t.Context(), o, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.close(context.Background()) }) // the test may have stopped them
	return n
}

func startServers(t *testing.T, dir, conf string, flags ...string) *servers {
	return startWith(t, serverOptions(t, dir, conf, flags...))
}

func clientOf(t *testing.T, n *servers, opts ...rocketmq.Option) *rocketmq.Client {
	c, err := rocketmq.NewClient(append(opts, rocketmq.WithNameServers(n.NameServer.Addr()), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(context.Background()) }) // its servers may be gone
	return c
}

// sendAll sends messages to the topic orders. They are not compressed.
func sendAll(t *testing.T, n *servers, count, size int, opts ...rocketmq.Option) {
	p, err := producer.New(clientOf(t, n, opts...), producer.WithCompressionThreshold(1<<20))
	require.NoError(t, err)
	for range count {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: make([]byte, size)})
		require.NoError(t, err)
	}
}

func awaitCopy(t *testing.T, master, slave *servers) {
	eventually.Require(t, "the slave has the end of the log", func() bool {
		return slave.Broker.Replication().End == master.Broker.Replication().End
	})
}
