// Package servertls configures TLS for name servers and brokers.
package servertls

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"time"
)

// Config is the TLS configuration of a server. One value fits all name servers
// and brokers of a cluster. The zero value means plain connections only.
type Config struct {
	// Accept serves clients that use TLS. Plain connections are served on the
	// same port; the first byte of a connection tells them apart. Nil refuses
	// TLS.
	Accept *tls.Config
	// Required refuses plain connections. It has no effect without Accept.
	Required bool
	// Mutual says that Accept admits only clients with a certificate. Replication then uses
	// Accept and Dial, too, or its port would be a way around that. Apache's brokers cannot do that.
	Mutual bool
	// Dial encrypts the connections that a broker makes to its name servers.
	// Nil means plain connections, which name servers refuse if they require
	// TLS.
	Dial *tls.Config
}

// localhost is the name in self-signed certificates.
const localhost = "localhost"

// SelfSigned returns a configuration with a new self-signed certificate. Its
// Dial trusts this certificate only, at any address, and is what clients need.
func SelfSigned() (Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Config{}, fmt.Errorf("self-signed certificate: %w", err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: localhost},
		// Fixed dates, because virtual time begins in the year 2000.
		NotBefore:             time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		DNSNames:              []string{localhost},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return Config{}, fmt.Errorf("self-signed certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return Config{}, fmt.Errorf("self-signed certificate: %w", err)
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(cert)
	return Config{
		Accept: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key, Leaf: cert}}},
		Dial:   &tls.Config{RootCAs: trusted, ServerName: localhost},
	}, nil
}
