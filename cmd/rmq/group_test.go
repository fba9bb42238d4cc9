package main

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestGroupInOneCluster(t *testing.T) {
	s, cluster := withCluster(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg := config.Default()
	cfg.Name, cfg.Cluster, cfg.Listener, cfg.NameServers = "eu-a", "eu", l, cluster.NameServers()
	cfg.Store.FS, cfg.Store.Dir, cfg.Store.CommitLogFileSize = mfile.NewMemory(), "eu-a", 8<<20
	cfg.Store.DiskUsage = func(string) (float64, error) { return 0, nil }
	b, err := broker.Start(t.Context(), cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Close(context.Background())) }()
	require.NoError(t, b.PutTopics(t.Context(), wire.NewTopicConfig("registered"))) // waits for the name servers

	s.ok("group create billing --cluster eu")
	s.ok("group update billing --cluster eu --max-retries 3")
	s.fails(exitNotFound, "group update billing --cluster DefaultCluster --max-retries 4", "in cluster DefaultCluster")
	s.fails(exitUsage, "group update billing --cluster eu", "no flag says what to change")
	s.fails(exitUsage, "group update billing --cluster eu --attribute a=b", "cannot be combined")
	got := s.object("group describe billing")
	require.Equal(t, []any{"eu-a"}, got["brokers"])
	require.EqualValues(t, 3, got["maxRetries"])
}
