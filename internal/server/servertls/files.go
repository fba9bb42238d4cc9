package servertls

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// renewable is a certificate or a list of issuers that is read again when its files change, so
// that it can be renewed without a restart.
type renewable[T any] struct {
	paths   []string
	read    func() (T, error)
	log     *slog.Logger
	current atomic.Pointer[loaded[T]]
}

// loaded is a value and when the files changed that it was read from.
type loaded[T any] struct {
	value   T
	changed []time.Time
}

func newRenewable[T any](log *slog.Logger, read func() (T, error), paths ...string) (*renewable[T], error) {
	r := &renewable[T]{paths: paths, read: read, log: log.With("file", paths[0])}
	return r, r.load(r.changed())
}

func (r *renewable[T]) changed() []time.Time {
	times := make([]time.Time, len(r.paths))
	for i, path := range r.paths {
		if info, err := os.Stat(path); err == nil {
			times[i] = info.ModTime()
		}
	}
	return times
}

func (r *renewable[T]) load(changed []time.Time) error {
	value, err := r.read()
	if err == nil {
		r.current.Store(&loaded[T]{value, changed})
	}
	return err
}

// get returns the value for a handshake. The old one stays if the files have
// changed and cannot be used, until they change again.
func (r *renewable[T]) get() T {
	old := r.current.Load()
	if changed := r.changed(); !slices.EqualFunc(changed, old.changed, time.Time.Equal) {
		if err := r.load(changed); err != nil {
			r.log.Warn("the new TLS certificate cannot be used, keeping the old one", "err", err)
			r.current.Store(&loaded[T]{old.value, changed})
		} else {
			r.log.Info("the TLS certificate was renewed")
		}
	}
	return r.current.Load().value
}

// ownCertificate reads a certificate that the server shows. It accepts one that has expired, because
// peers need not check that.
func ownCertificate(log *slog.Logger, certPath, keyPath string) (*renewable[*tls.Certificate], error) {
	return newRenewable(log, func() (*tls.Certificate, error) {
		cert, err := KeyPair(certPath, keyPath)
		if err == nil && cert.Leaf != nil && clock.Real().Now().After(cert.Leaf.NotAfter) {
			log.Warn("the TLS certificate has expired, replace its files", "file", certPath, "expired", cert.Leaf.NotAfter)
		}
		return cert, err
	}, certPath, keyPath)
}

// KeyPair reads a certificate and its key from PEM files.
func KeyPair(certPath, keyPath string) (*tls.Certificate, error) {
	if certPath == "" || keyPath == "" {
		return nil, fmt.Errorf("TLS certificate %q, key %q: both files are needed", certPath, keyPath)
	}
	cert, err := textfile.ReadPEM(certPath)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate: %w", err)
	}
	key, err := textfile.ReadPEM(keyPath)
	if err != nil {
		return nil, fmt.Errorf("TLS key: %w", err)
	}
	if encrypted(key) {
		return nil, fmt.Errorf("TLS key %s has a password, which is not supported: remove it with openssl pkey -in %s -out NEWFILE", keyPath, keyPath)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %s, key %s: %w", certPath, keyPath, err)
	}
	return &pair, nil
}

// encrypted reports whether a PEM file has a key with a password.
func encrypted(file []byte) bool {
	for {
		block, rest := pem.Decode(file)
		if block == nil {
			return false
		}
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED") {
			return true
		}
		file = rest
	}
}

// issuers reads the certificates that are trusted to issue others. An empty path
// means those of the system.
func issuers(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	file, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, fmt.Errorf("trusted TLS certificates: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(file) {
		return nil, fmt.Errorf("trusted TLS certificates: there are none in %s, a PEM file is needed", path)
	}
	return pool, nil
}
