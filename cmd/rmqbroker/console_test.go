package main

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// consolePage returns the list of topics, or the text of an error.
func consolePage(t *testing.T, client *tls.Config, args ...string) string {
	o := mustParse(t, append([]string{"-console", "127.0.0.1:0", "-topic", "bills:1", "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir()}, args...)...)
	n, err := start(t.Context(), o, slog.New(slog.DiscardHandler))
	if err != nil {
		return err.Error() + advice(err)
	}
	defer func() { require.NoError(t, n.close(context.Background())) }()
	browser := http.Client{Transport: &http.Transport{TLSClientConfig: client, DisableKeepAlives: true}}
	resp, err := browser.Get(n.Console.URL() + "/topics")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(page)
}

func TestConsole(t *testing.T) {
	require.Contains(t, consolePage(t, nil), "Read-only")
	require.Contains(t, consolePage(t, nil, "-console-write"), "Create topic")
	_, err := parse([]string{"-console-write"}, io.Discard)
	require.ErrorContains(t, err, "need -console")
}

const trustingLoopback = `
globalWhiteRemoteAddresses: [127.0.0.1]
accounts: [{accessKey: operator, secretKey: long-secret, admin: true}]
`

func TestConsoleIsAsStrictAsTheBroker(t *testing.T) {
	conf := confFile(t, "authenticationEnabled=true\nauthorizationEnabled=true\n"+`initAuthenticationUser={"username":"admin","password":"long-secret"}`)
	require.Contains(t, consolePage(t, nil, "-c", conf), "Log in")

	conf = confFile(t, "aclEnable=true")
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(conf), "plain_acl.yml"), []byte(trustingLoopback), 0o600))
	require.Contains(t, consolePage(t, nil, "-c", conf), "Log in")

	cert, key, client := certificate(t)
	args := []string{"-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert}
	require.Contains(t, consolePage(t, client, args...), "bills")
	client = client.Clone()
	client.Certificates = nil
	require.NotContains(t, consolePage(t, client, args...), "bills")
}

func TestConsoleForOtherMachines(t *testing.T) {
	const everywhere = "-console=0.0.0.0:0"
	require.Contains(t, consolePage(t, nil, everywhere), "add -console-public")
	require.Contains(t, consolePage(t, nil, everywhere, "-console-public"), "bills")

	conf := confFile(t, "authenticationEnabled=true\n"+`initAuthenticationUser={"username":"admin","password":"long-secret"}`)
	require.Contains(t, consolePage(t, nil, everywhere, "-c", conf), "Log in")

	cert, key, client := certificate(t)
	require.Contains(t, consolePage(t, client, everywhere, "-tls-cert", cert, "-tls-key", key, "-tls-client-ca", cert), "bills")
}
