package docs_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

var publicPackages = []string{"", "admin", "consumer", "consumer/servicehttp", "event", "grpcmq", "producer", "rebalance", "selector", "sqlmq", "sqlmq/outboxhttp", "testbroker", "topology", "txn"}

// TestClientsDoNotLinkTheBroker checks that only testbroker needs the libraries of the broker, and only grpcmq those of gRPC.
func TestClientsDoNotLinkTheBroker(t *testing.T) {
	args := []string{"list", "-deps"}
	for _, dir := range publicPackages {
		if dir != "testbroker" && dir != "grpcmq" && dir != "sqlmq/outboxhttp" && dir != "consumer/servicehttp" {
			args = append(args, "../"+dir)
		}
	}
	out, err := exec.Command("go", args...).Output()
	require.NoError(t, err)
	const others = "raft|internal/grpc/proxy|internal/grpc/gateway|mmap-go|yaml|urfave|opentelemetry|prometheus|watermill|cloudevents"
	require.NotRegexp(t, others+"|connectrpc|protobuf|(?m:^net/http$)", string(out))
	for dir, more := range map[string]string{"grpcmq": "", "consumer/servicehttp": "|connectrpc|protobuf", "sqlmq/outboxhttp": "|connectrpc|protobuf"} {
		out, err = exec.Command("go", "list", "-deps", "../"+dir).Output()
		require.NoError(t, err)
		require.NotRegexp(t, others+more, string(out))
	}
}

// TestTestbrokerLinksNoYAML keeps the reader of plain_acl.yml in rmqbroker, the only program that has that file.
func TestTestbrokerLinksNoYAML(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "../testbroker").Output()
	require.NoError(t, err)
	require.NotContains(t, string(out), "yaml")
}
