package remoting

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	mathbig "math/big"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// certificate creates a self-signed certificate for 127.0.0.1.
func certificate(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	tpl := &x509.Certificate{
		SerialNumber: mathbig.NewInt(1),
		NotBefore:    time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:        true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, tpl, tpl, &key.PublicKey, key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(cert)
	server = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	return server, &tls.Config{RootCAs: roots}
}

func TestTLSAndPlainShareAPort(t *testing.T) {
	server, client := certificate(t)
	_, addr := serveTCP(t, ServerConfig{Handler: echo, TLS: server})
	for _, cfg := range []*tls.Config{client, nil} {
		p := newPool(t, PoolConfig{TLS: cfg})
		c := get(t, p, addr)
		assert.Equal(t, cfg == nil && partialWrites, c.resumable)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 20 {
					body := make([]byte, 30_000)
					f, err := c.Call(context.Background(), &wire.Command{Code: codeEcho, Body: body})
					if assert.NoError(t, err) {
						assert.Len(t, f.Body, len(body))
					}
				}
			})
		}
		wg.Wait()
	}
}

func TestTLSOnlyRefusesPlain(t *testing.T) {
	server, client := certificate(t)
	_, addr := serveTCP(t, ServerConfig{Handler: echo, TLS: server, TLSOnly: true})
	_, err := newPool(t, PoolConfig{}).Call(t.Context(), addr, &wire.Command{Code: codeEcho})
	assert.ErrorIs(t, err, ErrConnection)
	_, err = newPool(t, PoolConfig{TLS: client}).Call(t.Context(), addr, &wire.Command{Code: codeEcho})
	assert.NoError(t, err)
}

// The certificate is verified for the host of the address, or for ServerName if it is set.
func TestTLSVerifiesTheServer(t *testing.T) {
	server, client := certificate(t)
	_, addr := serveTCP(t, ServerConfig{Handler: echo, TLS: server})
	var unknown x509.UnknownAuthorityError
	_, err := newPool(t, PoolConfig{TLS: &tls.Config{}}).Get(t.Context(), addr)
	assert.ErrorAs(t, err, &unknown)
	other := client.Clone()
	other.ServerName = "broker.example"
	var host x509.HostnameError
	_, err = newPool(t, PoolConfig{TLS: other}).Get(t.Context(), addr)
	assert.ErrorAs(t, err, &host)
	assert.ErrorContains(t, err, addr)
}

func TestTLSClientOnPlainServer(t *testing.T) {
	_, client := certificate(t)
	_, addr := serveTCP(t, ServerConfig{Handler: echo})
	_, err := newPool(t, PoolConfig{TLS: client}).Get(t.Context(), addr)
	assert.ErrorIs(t, err, ErrConnection)
	assert.ErrorContains(t, err, "tls handshake")
}

// Close does not wait for sockets that have not sent their first byte.
func TestCloseDoesNotWaitForUndecidedSockets(t *testing.T) {
	server, _ := certificate(t)
	s, addr := serveTCP(t, ServerConfig{Handler: echo, TLS: server})
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer nc.Close()
	_, err = newPool(t, PoolConfig{}).Call(t.Context(), addr, &wire.Command{Code: codeEcho})
	require.NoError(t, err, "accepted after the silent one")
	assert.NoError(t, s.Close(t.Context()))
}

func TestTLSMismatchIsExplainedOnBothSides(t *testing.T) {
	server, client := certificate(t)
	mutual := server.Clone()
	mutual.ClientAuth = tls.RequireAnyClientCert
	for name, tc := range map[string]struct {
		server, client *tls.Config
		hint, warning  string
	}{
		"plain client":          {server, nil, "if the server requires TLS, use WithTLS", "client without TLS refused"},
		"plain server":          {nil, client, "if the server does not use TLS, remove WithTLS", "client with TLS refused"},
		"unknown issuer":        {server, &tls.Config{RootCAs: x509.NewCertPool()}, "RootCAs and ServerName in WithTLS", "TLS handshake failed"},
		"no client certificate": {mutual, client, "Certificates in WithTLS", "TLS handshake failed"},
	} {
		t.Run(name, func(t *testing.T) {
			var log logtest.Log
			_, addr := serveTCP(t, ServerConfig{Handler: echo, Logger: log.Logger(slog.LevelInfo), TLS: tc.server, TLSOnly: true})
			_, err := newPool(t, PoolConfig{TLS: tc.client, TLSOption: "WithTLS"}).Call(t.Context(), addr, &wire.Command{Code: codeEcho})
			require.ErrorIs(t, err, ErrConnection)
			require.ErrorContains(t, err, tc.hint)
			log.Await(t, time.Minute)
			require.Contains(t, log.Lines()[0], `WARN msg="`+tc.warning)
		})
	}
}

func TestGRPCClientAtTheWrongPortIsLogged(t *testing.T) {
	server, _ := certificate(t)
	for _, cfg := range []*tls.Config{server, nil} {
		var log logtest.Log
		_, addr := serveTCP(t, ServerConfig{Handler: echo, Logger: log.Logger(slog.LevelInfo), TLS: cfg})
		nc, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = nc.Close() })
		_, err = io.WriteString(nc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
		require.NoError(t, err)
		log.Await(t, time.Minute)
		require.Contains(t, log.Lines()[0], "gRPC client refused")
	}
}

func TestProbesCauseNoTLSWarning(t *testing.T) {
	server, _ := certificate(t)
	for _, cfg := range []*tls.Config{server, nil} {
		var log logtest.Log
		s, addr := serveTCP(t, ServerConfig{Handler: echo, Logger: log.Logger(slog.LevelInfo), TLS: cfg, TLSOnly: true})
		for _, probe := range []string{"", "GET / HTTP/1.0\r\n\r\n"} {
			nc, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			_, _ = io.WriteString(nc, probe)
			_ = nc.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, nc) // until the server hangs up
			_ = nc.Close()
		}
		require.NoError(t, s.Close(t.Context()))
		require.Empty(t, log.String())
	}
}

func TestNoTLSHintForAServerThatHasAnswered(t *testing.T) {
	_, addr := serveTCP(t, ServerConfig{Handler: func(r *Request) {
		if len(r.Frame().Body) > 0 {
			r.c.Close(nil)
		}
		echo(r)
	}})
	p := newPool(t, PoolConfig{TLSOption: "WithTLS"})
	_, err := p.Call(t.Context(), addr, &wire.Command{Code: codeEcho})
	require.NoError(t, err)
	for range 2 { // on that connection, and on a new one
		_, err = p.Call(t.Context(), addr, &wire.Command{Code: codeEcho, Body: []byte("hang up")})
		require.ErrorIs(t, err, ErrConnection)
		require.NotContains(t, err.Error(), "TLS")
	}
}

func TestGRPCServerThatGreetsFirstIsNamed(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var server sync.WaitGroup
	defer server.Wait()
	defer ln.Close()
	server.Go(func() {
		if nc, err := ln.Accept(); err == nil {
			_, _ = nc.Write([]byte{0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 3, 0x7f, 0xff, 0xff, 0xff}) // SETTINGS
			_ = nc.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, nc)
			_ = nc.Close()
		}
	})
	pool := NewPool(PoolConfig{})
	defer pool.Close()
	_, err = pool.Call(t.Context(), ln.Addr().String(), &wire.Command{Code: wire.ReqGetBrokerClusterInfo})
	require.ErrorContains(t, err, "this port is for gRPC clients")
}
