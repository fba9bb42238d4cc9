package rocketmq_test

import (
	"crypto/tls"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestFromEnvironmentReportsAllMistakes(t *testing.T) {
	t.Setenv("RMQ_ACCESS_KEY", "ann")
	t.Setenv("RMQ_TLS_INSECURE", "yes")
	t.Setenv("RMQ_TLS_CA", "go.mod")
	_, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"), rocketmq.FromEnvironment())
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	for _, want := range []string{"RMQ_SECRET_KEY", `RMQ_TLS_INSECURE is "yes"`, "go.mod has no certificate"} {
		require.ErrorContains(t, err, want)
	}
}

func TestFromEnvironmentConnectsWithTLSAndCredentials(t *testing.T) {
	cluster := testbroker.New(t, testbroker.TLS(), testbroker.Topic("orders", 1), testbroker.Users(testbroker.User{Name: "ann", Password: "ann-secret", Super: true}))
	send := func() error {
		client := must(rocketmq.NewClient(rocketmq.FromEnvironment(), rocketmq.WithLogger(slog.New(slog.DiscardHandler))))
		defer client.Close(t.Context())
		return sendOrder(t.Context(), client)
	}
	t.Setenv("NAMESRV_ADDR", cluster.NameServers()[0])
	t.Setenv("RMQ_ACCESS_KEY", "ann")
	t.Setenv("RMQ_SECRET_KEY", "ann-secret")
	t.Setenv("RMQ_TLS", "true")
	require.ErrorContains(t, send(), "certificate")

	conn := must(tls.Dial("tcp", cluster.NameServers()[0], &tls.Config{InsecureSkipVerify: true}))
	defer conn.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: conn.ConnectionState().PeerCertificates[0].Raw}), 0o600))
	t.Setenv("RMQ_TLS_CA", file)
	require.NoError(t, send())
}
