package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

// The commands and the configuration in the TLS section of docs/broker/ACCESS.md work.
func TestTLSAsDocumented(t *testing.T) {
	slow.Test(t)
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip(err)
	}
	page, err := os.ReadFile("../../docs/broker/ACCESS.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)\n## TLS\n.*?```sh\n(.*?)```.*?```properties\n(.*?)```").FindStringSubmatch(string(page))
	require.NotNil(t, blocks)
	t.Chdir(t.TempDir())
	out, err := exec.Command("sh", "-ec", blocks[1]).CombinedOutput()
	require.NoError(t, err, "%s", out)

	o := mustParse(t, "-c", confFile(t, blocks[2]), "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir())
	require.Empty(t, o.warnings)
	n, err := start(t.Context(), o, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer func() { require.NoError(t, n.close(context.WithoutCancel(t.Context()))) }()
	require.NotEmpty(t, n.NameServer.BrokerAddr(n.Broker.Name(), 0))

	ca, err := os.ReadFile("ca.pem")
	require.NoError(t, err)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(ca))
	pair, err := tls.LoadX509KeyPair("client.pem", "client.key")
	require.NoError(t, err)
	require.True(t, served(t, n.NameServer.Addr(), n.Broker.Addr(), &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}))
	require.False(t, served(t, n.NameServer.Addr(), n.Broker.Addr(), &tls.Config{RootCAs: roots}))
}
