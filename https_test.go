package rocketmq_test

import (
	"context"
	"crypto/tls"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/namesrv"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// The server accepts plain connections, too, so a client only fails if it checks the certificate.
func TestHTTPSMeansTLS(t *testing.T) {
	certificate, err := servertls.SelfSigned()
	require.NoError(t, err)
	server, err := namesrv.Start(t.Context(), namesrv.Config{Addr: "127.0.0.1:0", TLS: certificate})
	require.NoError(t, err)
	defer func() { require.NoError(t, server.Close(context.Background())) }()
	ping := func(opts ...rocketmq.Option) error {
		c, err := rocketmq.NewClient(append(opts, rocketmq.WithLogger(slog.New(slog.DiscardHandler)))...)
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close(t.Context())) }()
		return c.Ping(t.Context())
	}
	url := "https://" + server.Addr()
	t.Setenv("NAMESRV_ADDR", url)
	t.Setenv("RMQ_TLS", "false")
	for name, opts := range map[string][]rocketmq.Option{
		"option":      {rocketmq.WithNameServers(url)},
		"one of two":  {rocketmq.WithNameServers(server.Addr() + ";" + url)},
		"variable":    nil,
		"environment": {rocketmq.FromEnvironment()},
		"gRPC":        {grpcmq.Only()},
	} {
		require.ErrorAs(t, ping(opts...), new(*tls.CertificateVerificationError), name)
	}
	require.NoError(t, ping(rocketmq.WithTLS(certificate.Dial)))
	require.NoError(t, ping(rocketmq.WithNameServers("http://"+server.Addr())))

	resolver := rocketmq.WithResolver(rocketmq.ResolverFunc(func(context.Context) ([]string, error) { return []string{url}, nil }))
	require.ErrorIs(t, ping(resolver), rocketmq.ErrNameServer)
	require.NoError(t, ping(resolver, rocketmq.WithTLS(certificate.Dial)))
}
