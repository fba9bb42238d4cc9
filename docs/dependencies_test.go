package docs_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

var publicPackages = []string{"", "admin", "consumer", "producer", "rebalance", "selector", "sqlmq", "sqlmq/outboxhttp", "testbroker", "txn"}

// TestClientsDoNotLinkTheBroker checks that only testbroker needs the libraries of the broker.
func TestClientsDoNotLinkTheBroker(t *testing.T) {
	args := []string{"list", "-deps"}
	for _, dir := range publicPackages {
		if dir != "testbroker" {
			args = append(args, "../"+dir)
		}
	}
	out, err := exec.Command("go", args...).Output()
	require.NoError(t, err)
	require.NotRegexp(t, "raft|(?m:^golang.org/x/net)|connectrpc|internal/grpc/proxy|internal/grpc/gateway|protobuf|mmap-go|yaml|urfave|opentelemetry|prometheus|watermill|cloudevents", string(out))
}
