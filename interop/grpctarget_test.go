//go:build interop

package interop

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
)

// grpcTimes makes retries and the closing of consumers quick.
var grpcTimes = []string{"--grpc-retry", "100ms", "--grpc-poll", "1s"}

// A grpcTarget is a cluster that serves gRPC clients.
type grpcTarget struct {
	*cluster
	endpoints string
	admin     *admin.Client
	caFile    string
	secured   *grpcTarget // one with access control and the user "operator"
}

// startGRPC starts rmqbroker without and with access control.
func startGRPC(t *testing.T) *grpcTarget {
	cert, key := writeCertificate(t)
	g := startOursWithGRPC(t, "tls.server.certPath="+cert, "tls.server.keyPath="+key, fmt.Sprint("transactionTimeOut=", grpcLeeway.Milliseconds()))
	g.caFile, g.secured = cert, startOursWithGRPC(t, accessSettings["5.3.3"]...)
	return g
}

func startOursWithGRPC(t *testing.T, settings ...string) *grpcTarget {
	addr := freeport.Addr(t)
	return newGRPCTarget(t, startOursWith(t, append([]string{"-grpc", addr, "-grpc-validate-types"}, grpcTimes...), settings), addr)
}

// startProxy starts "rmq proxy" in front of a cluster.
func startProxy(t *testing.T, c *cluster, flags ...string) *grpcTarget {
	addr, home := freeport.Addr(t), newDir(t, "home")
	cmd := exec.Command(goBuild(t, "..", "./cmd/rmq"), slices.Concat([]string{"proxy", "-n", c.namesrv, "--listen", addr, "--timeout", "30s"}, grpcTimes, flags)...)
	cmd.Env = append(os.Environ(), "HOME="+home, "XDG_CONFIG_HOME="+home)
	startServer(t, "rmq-proxy", "gRPC endpoint", cmd)
	return newGRPCTarget(t, c, addr)
}

func newGRPCTarget(t *testing.T, c *cluster, endpoints string) *grpcTarget {
	return &grpcTarget{cluster: c, endpoints: endpoints, admin: admin.New(c.clientAs(t, "operator", "operator-secret"))}
}

// writeCertificate writes a self-signed certificate for the loopback address, and returns the files.
func writeCertificate(t *testing.T) (certFile, keyFile string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	dir := newDir(t, "tls")
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	writeFile(t, certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	writeFile(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	return certFile, keyFile
}
