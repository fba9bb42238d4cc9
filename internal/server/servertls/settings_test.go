package servertls

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

// write puts a new certificate into dir, as the files x.pem and x.key. It returns a
// configuration that trusts only this one.
func write(t *testing.T, dir, name string) *tls.Config {
	t.Helper()
	cfg, err := SelfSigned()
	require.NoError(t, err)
	pair := cfg.Accept.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	require.NoError(t, err)
	for file, b := range map[string]*pem.Block{
		name + ".pem": {Type: "CERTIFICATE", Bytes: pair.Certificate[0]},
		name + ".key": {Type: "PRIVATE KEY", Bytes: key},
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), pem.EncodeToMemory(b), 0o600))
	}
	return cfg.Dial
}

// handshake connects a client with a server and returns the error of either.
func handshake(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	served := make(chan error, 1)
	go func() {
		nc, err := ln.Accept()
		if err == nil {
			defer nc.Close()
			err = tls.Server(nc, server).Handshake() // in TLS 1.3 only the server knows the end
		}
		served <- err
	}()
	nc, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	defer nc.Close()
	client = client.Clone()
	client.ServerName = localhost
	err = tls.Client(nc, client).Handshake()
	if err != nil {
		nc.Close()
	}
	return errors.Join(err, <-served)
}

// load applies keys and values and makes the configuration.
func load(t *testing.T, settings ...string) (Config, error) {
	t.Helper()
	var s Settings
	for i := 0; i < len(settings); i += 2 {
		known, err := s.Set(settings[i], settings[i+1])
		require.True(t, known, settings[i])
		if err != nil {
			return Config{}, err
		}
	}
	return s.Load(slog.New(slog.DiscardHandler))
}

func TestModes(t *testing.T) {
	for mode, want := range map[string]struct{ accept, required, dial bool }{
		"":           {true, false, false},
		"permissive": {true, false, false},
		"ENFORCING":  {true, true, true},
		"disabled":   {false, false, false},
	} {
		var settings []string
		if mode != "" {
			settings = []string{"tls.server.mode", mode}
		}
		cfg, err := load(t, settings...)
		require.NoError(t, err)
		require.Equal(t, want.accept, cfg.Accept != nil, mode)
		require.Equal(t, want.required, cfg.Required, mode)
		require.Equal(t, want.dial, cfg.Dial != nil, mode)
	}
	cfg, err := load(t, "tls.enable", "true")
	require.NoError(t, err)
	require.NotNil(t, cfg.Dial)
	require.NoError(t, handshake(t, cfg.Accept, cfg.Dial), "name servers are not checked unless tls.client.authServer is set")
}

func TestBadSettings(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "x")
	file := func(name string) string { return filepath.Join(dir, name) }
	locked := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")})
	require.NoError(t, os.WriteFile(file("locked.key"), locked, 0o600))
	for _, tc := range []struct {
		want     string
		settings []string
	}{
		{"disabled, permissive, enforcing", []string{"tls.server.mode", "on"}},
		{"none, optional, require", []string{"tls.server.need.client.auth", "yes"}},
		{"true or false", []string{"tls.enable", "yes"}},
		{"both files are needed", []string{"tls.server.certPath", file("x.pem")}},
		{"absent.pem", []string{"tls.server.certPath", file("absent.pem"), "tls.server.keyPath", file("x.key")}},
		{"openssl pkey -in " + file("locked.key"), []string{"tls.server.certPath", file("x.pem"), "tls.server.keyPath", file("locked.key"), "tls.server.keyPassword", "123456"}},
		{"none in " + file("x.key"), []string{"tls.server.certPath", file("x.pem"), "tls.server.keyPath", file("x.key"),
			"tls.server.authClient", "true", "tls.server.trustCertPath", file("x.key")}},
	} {
		_, err := load(t, tc.settings...)
		require.ErrorContains(t, err, tc.want)
	}
	known, err := new(Settings).Set("tls.server.certpath", "x")
	require.False(t, known)
	require.NoError(t, err)
	for _, key := range Keys() {
		known, _ := new(Settings).Set(key, "")
		require.True(t, known, key)
	}
}

func TestClientCertificates(t *testing.T) {
	dir := t.TempDir()
	trustServer := write(t, dir, "server")
	write(t, dir, "client")
	write(t, dir, "stranger")
	file := func(name string) string { return filepath.Join(dir, name) }
	with := func(name string) *tls.Config {
		pair, err := tls.LoadX509KeyPair(file(name+".pem"), file(name+".key"))
		require.NoError(t, err)
		cfg := trustServer.Clone()
		// whatever issuers the server asks for
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		return cfg
	}
	for _, tc := range []struct {
		auth, check              string
		nobody, client, stranger bool // accepted
	}{
		{"none", "true", true, true, true},
		{"optional", "false", true, true, true},
		{"optional", "true", true, true, false},
		{"require", "false", false, true, true},
		{"require", "true", false, true, false},
	} {
		cfg, err := load(t, "tls.server.certPath", file("server.pem"), "tls.server.keyPath", file("server.key"),
			"tls.server.need.client.auth", tc.auth, "tls.server.authClient", tc.check, "tls.server.trustCertPath", file("client.pem"),
			"tls.enable", "true", "tls.client.certPath", file("client.pem"), "tls.client.keyPath", file("client.key"),
			"tls.client.authServer", "true", "tls.client.trustCertPath", file("server.pem"))
		require.NoError(t, err)
		require.Equal(t, tc.nobody, handshake(t, cfg.Accept, trustServer) == nil, "%+v", tc)
		require.Equal(t, tc.client, handshake(t, cfg.Accept, with("client")) == nil, "%+v", tc)
		require.Equal(t, tc.stranger, handshake(t, cfg.Accept, with("stranger")) == nil, "%+v", tc)
		require.NoError(t, handshake(t, cfg.Accept, cfg.Dial), "a broker and its name server")
	}
}

func TestRenewedCertificate(t *testing.T) {
	dir := t.TempDir()
	old := write(t, dir, "x")
	var log logtest.Log
	s := Settings{CertPath: filepath.Join(dir, "x.pem"), KeyPath: filepath.Join(dir, "x.key")}
	cfg, err := s.Load(log.Logger(slog.LevelInfo))
	require.NoError(t, err)
	require.NoError(t, handshake(t, cfg.Accept, old))

	later := time.Now()
	change := func(path string, text []byte) {
		require.NoError(t, os.WriteFile(path, text, 0o600))
		later = later.Add(time.Minute) // file systems may not tell one write from the next
		require.NoError(t, os.Chtimes(path, later, later))
	}
	change(s.CertPath, []byte("half of a certif"))
	for range 3 {
		require.NoError(t, handshake(t, cfg.Accept, old))
	}
	require.Equal(t, 1, strings.Count(log.String(), "keeping the old one"))

	next := write(t, dir, "x")
	for _, path := range []string{s.CertPath, s.KeyPath} {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		change(path, text)
	}
	require.NoError(t, handshake(t, cfg.Accept, next))
	require.Error(t, handshake(t, cfg.Accept, old))
}

func TestRenewedClientCertificateAndIssuer(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "x")
	cert, key := filepath.Join(dir, "x.pem"), filepath.Join(dir, "x.key")
	s := Settings{Mode: modeEnforcing, CertPath: cert, KeyPath: key, ClientAuth: authRequire, CheckClients: true, ClientCAPath: cert}
	cfg, err := s.Load(slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	pair, err := KeyPair(cert, key)
	require.NoError(t, err)
	old := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*pair}}
	require.NoError(t, handshake(t, cfg.Accept, old))

	write(t, dir, "x")
	require.NoError(t, os.Chtimes(cert, time.Time{}, time.Now().Add(time.Minute)))
	require.NoError(t, handshake(t, cfg.Accept, cfg.Dial))
	require.ErrorContains(t, handshake(t, cfg.Accept, old), "unknown authority")
}

func TestPEMAsEditorsSaveIt(t *testing.T) {
	dir := t.TempDir()
	var certs []string
	for _, name := range []string{"a", "b"} {
		write(t, dir, name)
		text, err := os.ReadFile(filepath.Join(dir, name+".pem"))
		require.NoError(t, err)
		certs = append(certs, string(text))
	}
	read := func(text string) (*x509.CertPool, error) {
		path := filepath.Join(dir, "ca.pem")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return issuers(path)
	}
	a, b := certs[0], certs[1]
	want, err := read(a + b)
	require.NoError(t, err)
	for name, text := range map[string]string{
		"marks": "\ufeff" + a + "\ufeff" + b, "CR": strings.ReplaceAll(a+b, "\n", "\r"),
	} {
		got, err := read(text)
		require.NoError(t, err, name)
		require.True(t, want.Equal(got), name)
	}
	for name, text := range map[string]string{
		"cut off": a + b[:len(b)/2], "indented": a + strings.ReplaceAll("\n"+b, "\n", "\n  "), "joined": strings.TrimSpace(a) + b,
	} {
		_, err = read(text)
		require.ErrorContains(t, err, "damaged or cut off", name)
	}
}

func TestProtocolsExcludeOlderVersions(t *testing.T) {
	for protocols, refused := range map[string]bool{"TLSv1.3": true, "TLSv1.2,TLSv1.3": false} {
		var s Settings
		_, err := s.Set("tls.protocols", protocols)
		require.NoError(t, err)
		cfg, err := s.Load(slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		err = handshake(t, cfg.Accept, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
		require.Equal(t, refused, err != nil, protocols)
	}
}
