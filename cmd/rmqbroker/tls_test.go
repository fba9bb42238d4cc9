package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// certificate writes a new certificate and its key. client trusts it, and shows it.
func certificate(t *testing.T) (cert, key string, client *tls.Config) {
	t.Helper()
	cfg, err := servertls.SelfSigned()
	require.NoError(t, err)
	pair := cfg.Accept.Certificates[0]
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key")
	require.NoError(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}), 0o600))
	require.NoError(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	cfg.Dial.Certificates = cfg.Accept.Certificates
	return cert, key, cfg.Dial
}

// served reports whether name server and broker respond to a client.
func served(t *testing.T, namesrv, broker string, client *tls.Config) bool {
	t.Helper()
	pool := remoting.NewPool(remoting.PoolConfig{TLS: client})
	defer pool.Close()
	var answers int
	for addr, code := range map[string]int32{namesrv: wire.ReqGetBrokerClusterInfo, broker: wire.ReqGetAllTopicConfig} {
		f, err := pool.Call(t.Context(), addr, &wire.Command{Code: code})
		if err != nil {
			require.ErrorIs(t, err, remoting.ErrConnection)
			continue
		}
		require.Equal(t, wire.RespSuccess, f.Code)
		answers++
	}
	require.NotEqual(t, 1, answers, "both servers are the same")
	return answers == 2
}

func TestTLS(t *testing.T) {
	slow.Test(t)
	cert, key, trusting := certificate(t)
	anonymous := trusting.Clone()
	anonymous.Certificates = nil
	careless := &tls.Config{InsecureSkipVerify: true}
	properties := confFile(t, "tls.config.file="+confFile(t, "tls.test.mode.enable=false\ntls.server.certPath="+cert+"\ntls.server.keyPath="+key+"\n")+"\n")
	for name, tc := range map[string]struct {
		args                                 []string
		plain, careless, anonymous, trusting bool // who is served
	}{
		"default":             {nil, true, true, false, false},
		"certificate":         {[]string{"-tls-cert", cert, "-tls-key", key}, true, true, true, true},
		"Apache's file":       {[]string{"-c", properties}, true, true, true, true},
		"enforcing":           {[]string{"-tls", "enforcing"}, false, true, false, false},
		"client certificates": {[]string{"-tls", "enforcing", "-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert}, false, false, false, true},
		"client CA, no mode":  {[]string{"-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert}, false, false, false, true},
		"disabled":            {[]string{"-tls", "disabled"}, true, false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			o := mustParse(t, append(tc.args, "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir())...)
			n, err := start(t.Context(), o, slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			defer func() { require.NoError(t, n.close(context.WithoutCancel(t.Context()))) }()
			require.NoError(t, n.NameServer.WaitBroker(t.Context(), n.Broker.Name(), 0), "the broker uses TLS itself if it must")
			for client, want := range map[*tls.Config]bool{nil: tc.plain, careless: tc.careless, anonymous: tc.anonymous, trusting: tc.trusting} {
				require.Equal(t, want, served(t, n.NameServer.Addr(), n.Broker.Addr(), client))
			}
			code := run([]string{"replicas", n.Broker.Name(), "-n", n.NameServer.Addr(), "-tls-ca", cert, "-tls-cert", cert, "-tls-key", key}, io.Discard, t.Output(), nil)
			require.Equal(t, tc.trusting, code == exitOK)
		})
	}
	_, err := parse([]string{"-tls", "on"}, io.Discard)
	require.ErrorContains(t, err, "disabled, permissive, enforcing")
}

func TestClientCertificatesThatAreNotEnforced(t *testing.T) {
	files := []string{"-tls-cert", "s.pem", "-tls-key", "s.key"}
	require.Empty(t, mustParse(t, append(files, "-tls-client-ca", "ca.pem")...).warnings)
	for _, args := range [][]string{
		{"-tls-client-ca", "ca.pem", "-tls", "permissive"},
		{"-tls", "disabled", "-tls-client-ca", "ca.pem"},
		{"-tls-client-ca", "ca.pem", "-c", confFile(t, "tls.server.mode=permissive")},
		{"-c", confFile(t, "tls.server.need.client.auth=require")},
		{"-tls", "enforcing", "-c", confFile(t, "tls.server.need.client.auth=require")},
		{"-tls", "enforcing", "-c", confFile(t, "tls.server.authClient=true\ntls.server.trustCertPath=ca.pem")},
		{"-tls", "enforcing", "-c", confFile(t, "tls.server.need.client.auth=require\ntls.test.mode.enable=true")},
		{"-tls", "enforcing", "-c", confFile(t, "tls.server.need.client.auth=require\ntls.server.authClient=true")},
	} {
		_, err := parse(append(args, files...), io.Discard)
		require.ErrorIs(t, err, errUsage, args)
		require.ErrorContains(t, err, "clients without a certificate of your CA would be admitted")
	}
	_, err := parse([]string{"-tls-client-ca", "ca.pem"}, io.Discard)
	require.ErrorIs(t, err, errUsage)
	require.ErrorContains(t, err, "-tls-cert")
}

// answers reports whether a port sends a part of its log to an empty slave.
func answers(t *testing.T, addr string, client *tls.Config) bool {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer conn.Close()
	if client != nil {
		conn = tls.Client(conn, client)
	}
	if _, err := conn.Write(make([]byte, 8)); err != nil {
		return false
	}
	const frameHeader = 12 // longer than the alert of TLS
	_, err = io.ReadFull(conn, make([]byte, frameHeader))
	return err == nil
}

// The log must reach a slave with a certificate, and nobody else.
func TestReplicationNeedsAClientCertificate(t *testing.T) {
	cert, key, trusted := certificate(t)
	anonymous := trusted.Clone()
	anonymous.Certificates = nil
	flags := []string{"-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert}
	const verifying = "tls.client.authServer=true\ntls.client.trustCertPath="
	haAddr := freeport.Addr(t)
	_, port, _ := net.SplitHostPort(haAddr)
	master := startServers(t, t.TempDir(), "haListenPort="+port+"\n"+verifying+cert, flags...)
	sendAll(t, master, 1, 10, rocketmq.WithTLS(trusted))

	require.False(t, answers(t, haAddr, nil))
	require.False(t, answers(t, haAddr, anonymous))
	require.True(t, answers(t, haAddr, trusted))

	slave := startServers(t, t.TempDir(), "brokerRole=SLAVE\nbrokerId=1\n"+verifying+cert, append(flags, "-n", master.NameServer.Addr())...)
	awaitCopy(t, master, slave)
}

// The other ports that carry messages refuse a client without a certificate in the handshake.
func TestAllPortsNeedAClientCertificate(t *testing.T) {
	cert, key, trusted := certificate(t)
	anonymous := trusted.Clone()
	anonymous.Certificates = nil
	peer := freeport.Addr(t)
	conf := fmt.Sprintf("enableDLegerCommitLog=true\ndLegerSelfId=n0\ndLegerPeers=n0-%s;n1-%s;n2-%s", peer, freeport.Addr(t), freeport.Addr(t))
	n := startServers(t, t.TempDir(), conf, "-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert, "-grpc", "127.0.0.1:0")
	for _, addr := range []string{n.NameServer.Addr(), n.Broker.Addr(), n.GRPC.Addr(), peer} {
		conn, err := tls.Dial("tcp", addr, anonymous)
		require.NoError(t, err)
		_, err = conn.Read(make([]byte, 1))
		require.ErrorContains(t, err, "certificate required", addr)
		_ = conn.Close() // the server has closed it
	}
}
