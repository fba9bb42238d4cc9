// Package environment reads the connection settings that the SDK and rmq share.
package environment

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/base/textfile"
)

// Settings has the values of the variables. An empty variable counts as unset.
type Settings struct {
	NameServers, Namespace string
	AccessKey, SecretKey   string
	TLS, TLSInsecure       bool
	verifies               bool   // RMQ_TLS_INSECURE is false, or there is a CA to verify with
	NoTLS                  bool   // RMQ_TLS is false, not just unset
	TLSCA, TLSCert, TLSKey string // paths
}

// Read returns the settings in an environment. Each variable for TLS turns that on. For line ends, see [textfile.Value].
func Read(lookup func(string) string) (Settings, error) {
	getenv := func(name string) string { return textfile.Value(lookup(name)) }
	s := Settings{
		NameServers: getenv("NAMESRV_ADDR"),
		TLSCA:       getenv("RMQ_TLS_CA"),
		TLSCert:     getenv("RMQ_TLS_CERT"),
		TLSKey:      getenv("RMQ_TLS_KEY"),
	}
	var errNamespace, errKeys, errInsecure, errTLS error
	s.Namespace, errNamespace = oneLine("RMQ_NAMESPACE", lookup("RMQ_NAMESPACE"))
	s.AccessKey, s.SecretKey, errKeys = Keys(lookup("RMQ_ACCESS_KEY"), lookup("RMQ_SECRET_KEY"))
	s.TLSInsecure, errInsecure = readBool(getenv, "RMQ_TLS_INSECURE", false)
	s.verifies = !s.TLSInsecure && (getenv("RMQ_TLS_INSECURE") != "" || s.TLSCA != "")
	s.TLS, errTLS = readBool(getenv, "RMQ_TLS", s.TLSInsecure || cmp.Or(s.TLSCA, s.TLSCert, s.TLSKey) != "")
	s.NoTLS = !s.TLS && getenv("RMQ_TLS") != ""
	return s, errors.Join(errNamespace, errKeys, errTLS, errInsecure)
}

// Keys returns the credentials, given the text of RMQ_ACCESS_KEY and RMQ_SECRET_KEY.
func Keys(accessText, secretText string) (accessKey, secretKey string, err error) {
	accessKey, errAccess := oneLine("RMQ_ACCESS_KEY", accessText)
	secretKey, errSecret := oneLine("RMQ_SECRET_KEY", secretText)
	return accessKey, secretKey, errors.Join(errAccess, errSecret)
}

// oneLine returns the value of a variable. With an error it returns the first line, so that the variable does not
// look unset. The error does not quote the text, which may have a secret.
func oneLine(name, text string) (string, error) {
	value := textfile.Value(text)
	if end := strings.IndexAny(value, "\r\n"); end >= 0 {
		return value[:end], fmt.Errorf("%s has more than one line", name)
	}
	return value, nil
}

// SkipsVerification reports whether to accept any certificate. byDefault applies if no variable decides that.
func (s Settings) SkipsVerification(byDefault bool) bool {
	if s.verifies {
		return false
	}
	return s.TLSInsecure || byDefault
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

// TLSConfig returns a copy of base, which may be nil, with the variables that are set.
// The client's certificate is read again for each connection, so it can be renewed.
func (s Settings) TLSConfig(base *tls.Config) (*tls.Config, error) {
	cfg := cmp.Or(base.Clone(), new(tls.Config))
	cfg.InsecureSkipVerify = s.SkipsVerification(cfg.InsecureSkipVerify)
	if s.TLSCA != "" {
		text, err := textfile.ReadPEM(s.TLSCA)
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
	certificate, errCertificate := textfile.ReadPEM(s.TLSCert)
	key, errKey := textfile.ReadPEM(s.TLSKey)
	if err := errors.Join(errCertificate, errKey); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	return &pair, err
}
