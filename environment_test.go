package rocketmq_test

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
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

// Secrets that are made from files, as in Kubernetes, often end with a line end.
func TestFromEnvironmentIgnoresLineEnds(t *testing.T) {
	ann := testbroker.User{Name: "ann", Password: "ann-secret", Super: true}
	cluster := testbroker.New(t, testbroker.Users(ann), testbroker.Topic("staging%orders", 1))
	variables := map[string]string{
		"NAMESRV_ADDR": cluster.NameServers()[0], "RMQ_NAMESPACE": "staging", "RMQ_TLS": "false",
		"RMQ_ACCESS_KEY": ann.Name, "RMQ_SECRET_KEY": ann.Password,
	}
	for name, value := range variables {
		t.Setenv(name, value)
	}
	for name, value := range variables {
		t.Run(name, func(t *testing.T) {
			for _, text := range []string{value + "\n", "\ufeff" + value + "\r\n"} {
				t.Setenv(name, text)
				client, err := rocketmq.NewClient(rocketmq.FromEnvironment(), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
				require.NoError(t, err)
				defer client.Close(t.Context())
				require.NoError(t, sendOrder(t.Context(), client))
			}
		})
	}
}

func TestFromEnvironmentNamesVariableWithSeveralLines(t *testing.T) {
	for _, name := range []string{"RMQ_ACCESS_KEY", "RMQ_SECRET_KEY", "RMQ_NAMESPACE"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("RMQ_ACCESS_KEY", "ann")
			t.Setenv("RMQ_SECRET_KEY", "hidden")
			t.Setenv(name, "hidden\nhidden\n")
			_, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"), rocketmq.FromEnvironment())
			require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
			require.ErrorContains(t, err, name+" has more than one line")
			require.NotContains(t, err.Error(), "hidden")
		})
	}
}

// A program may pass on what it has read from a file itself.
func TestLineEndsInOptionsAreReported(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 1))
	servers := rocketmq.WithNameServers(cluster.NameServers()...)
	_, err := rocketmq.NewClient(servers, rocketmq.WithNamespace("staging\n"))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "WithNamespace")

	var log logtest.Log
	client := must(rocketmq.NewClient(servers, rocketmq.WithLogger(log.Logger(slog.LevelInfo)),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("ann", "hidden\n"))))
	require.NoError(t, sendOrder(t.Context(), client))
	require.NoError(t, client.Close(t.Context()))
	require.Contains(t, log.String(), "the secret key starts or ends with a line end")
	require.NotContains(t, log.String(), "hidden")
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

	// The file has a byte order mark, and the line ends of another system.
	text := append([]byte("\ufeff"), must(os.ReadFile(file))...)
	require.NoError(t, os.WriteFile(file, bytes.ReplaceAll(text, []byte("\n"), []byte("\r")), 0o600))
	t.Setenv("RMQ_TLS_CA", file+"\n")
	require.NoError(t, send())

	// A good certificate does not hide a bad one.
	lines := slices.Collect(bytes.Lines(text))
	for name, bad := range map[string][]byte{
		"indented":      bytes.Join(lines, []byte("  ")),
		"cut off":       text[:len(text)/2],
		"no first line": bytes.Join(lines[1:], nil),
		"a lost line":   bytes.Join(slices.Concat(lines[:2], lines[3:]), nil),
	} {
		require.NoError(t, os.WriteFile(file, slices.Concat(text, bad), 0o600))
		_, err := rocketmq.NewClient(rocketmq.FromEnvironment())
		require.ErrorContains(t, err, "damaged or cut off, is indented", name)
	}
}
