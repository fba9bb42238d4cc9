// Package environment reads the connection settings that the SDK and rmq share.
package environment

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strconv"
)

// Settings has the values of the variables. An empty variable counts as unset.
type Settings struct {
	NameServers, Namespace string
	AccessKey, SecretKey   string
	TLS, TLSInsecure       bool
	TLSCA, TLSCert, TLSKey string // paths
}

// Read returns the settings in an environment. Each variable for TLS turns that on.
func Read(getenv func(string) string) (Settings, error) {
	s := Settings{
		NameServers: getenv("NAMESRV_ADDR"),
		Namespace:   getenv("RMQ_NAMESPACE"),
		AccessKey:   getenv("RMQ_ACCESS_KEY"),
		SecretKey:   getenv("RMQ_SECRET_KEY"),
		TLSCA:       getenv("RMQ_TLS_CA"),
		TLSCert:     getenv("RMQ_TLS_CERT"),
		TLSKey:      getenv("RMQ_TLS_KEY"),
	}
	var errInsecure, errTLS error
	s.TLSInsecure, errInsecure = readBool(getenv, "RMQ_TLS_INSECURE", false)
	s.TLS, errTLS = readBool(getenv, "RMQ_TLS", s.TLSInsecure || cmp.Or(s.TLSCA, s.TLSCert, s.TLSKey) != "")
	return s, errors.Join(errTLS, errInsecure)
}

func readBool(getenv func(string) string, name string, unset bool) (bool, error) {
	text := getenv(name)
	if text == "" {
		return unset, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("%s is %q; it must be true or false", name, text)
	}
	return value, nil
}

// TLSConfig reads the files for TLS. The client's certificate is read again for each connection, so it can be renewed.
func (s Settings) TLSConfig() (*tls.Config, error) {
	cfg := &tls.Config{InsecureSkipVerify: s.TLSInsecure}
	if s.TLSCA != "" {
		text, err := readPEM(s.TLSCA)
		if err != nil {
			return nil, fmt.Errorf("RMQ_TLS_CA: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("RMQ_TLS_CA: %s has no certificate in the format PEM", s.TLSCA)
		}
	}
	if s.TLSCert == "" && s.TLSKey == "" {
		return cfg, nil
	}
	if _, err := s.certificate(nil); err != nil {
		return nil, fmt.Errorf("RMQ_TLS_CERT and RMQ_TLS_KEY: %w", err)
	}
	cfg.GetClientCertificate = s.certificate
	return cfg, nil
}

func (s Settings) certificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if s.TLSCert == "" || s.TLSKey == "" {
		return nil, errors.New("set both or neither")
	}
	certificate, errCertificate := readPEM(s.TLSCert)
	key, errKey := readPEM(s.TLSKey)
	if err := errors.Join(errCertificate, errKey); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	return &pair, err
}

// readPEM drops a byte order mark, which would hide the first block.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	return bytes.TrimPrefix(text, []byte("\ufeff")), err
}
