package servertls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
)

// Settings are the TLS settings of Apache's servers. Each field is the value of
// the key that it names. The zero value accepts TLS with a self-signed certificate,
// and plain connections, as Apache does by default.
type Settings struct {
	Mode string // tls.server.mode: "disabled", "permissive", "enforcing"; empty: permissive

	// The server's certificate chain and its key, PEM.
	CertPath string // tls.server.certPath
	KeyPath  string // tls.server.keyPath

	ClientAuth   string // tls.server.need.client.auth: "none", "optional", "require"; empty: none
	CheckClients bool   // tls.server.authClient: accept only client certificates that ClientCAPath issued
	ClientCAPath string // tls.server.trustCertPath

	// What a broker uses to connect to its name servers. If ClientAuth is "require"
	// its certificate is by default that of the server.
	Dial         bool   // tls.enable; Mode "enforcing" implies it
	DialCertPath string // tls.client.certPath
	DialKeyPath  string // tls.client.keyPath
	CheckServers bool   // tls.client.authServer: accept only server certificates that ServerCAPath issued
	ServerCAPath string // tls.client.trustCertPath; empty: the system's certificates

	// SelfSigned uses a new self-signed certificate whatever the keys above say
	// (tls.test.mode.enable, which Apache has on by default).
	SelfSigned bool

	// MinVersion is the oldest version in tls.protocols. Those before TLS 1.2 are never used.
	MinVersion uint16
}

// Values of settings.
const (
	modeDisabled, modePermissive, modeEnforcing = "disabled", "permissive", "enforcing"
	authNone, authOptional, authRequire         = "none", "optional", "require"
)

// Keys lists the keys that [Settings.Set] understands.
func Keys() []string {
	return []string{
		"tls.server.mode", "tls.server.certPath", "tls.server.keyPath", "tls.server.keyPassword",
		"tls.server.need.client.auth", "tls.server.authClient", "tls.server.trustCertPath",
		"tls.enable", "tls.client.certPath", "tls.client.keyPath", "tls.client.keyPassword",
		"tls.client.authServer", "tls.client.trustCertPath", "tls.test.mode.enable", "tls.protocols",
	}
}

// Set changes the setting that a key of Apache's names. known is false for other
// keys.
func (s *Settings) Set(key, value string) (known bool, err error) {
	value = strings.TrimSpace(value)
	oneOf := func(field *string, allowed ...string) error {
		for _, v := range allowed {
			if strings.EqualFold(v, value) {
				*field = v
				return nil
			}
		}
		return fmt.Errorf("%s are possible", strings.Join(allowed, ", "))
	}
	boolean := func(field *bool) error {
		on, err := strconv.ParseBool(strings.ToLower(value))
		if err != nil {
			return errors.New("true or false is needed")
		}
		*field = on
		return nil
	}
	switch key {
	case "tls.server.mode":
		err = oneOf(&s.Mode, modeDisabled, modePermissive, modeEnforcing)
	case "tls.server.certPath":
		s.CertPath = value
	case "tls.server.keyPath":
		s.KeyPath = value
	case "tls.server.need.client.auth":
		err = oneOf(&s.ClientAuth, authNone, authOptional, authRequire)
	case "tls.server.authClient":
		err = boolean(&s.CheckClients)
	case "tls.server.trustCertPath":
		s.ClientCAPath = value
	case "tls.enable":
		err = boolean(&s.Dial)
	case "tls.client.certPath":
		s.DialCertPath = value
	case "tls.client.keyPath":
		s.DialKeyPath = value
	case "tls.client.authServer":
		err = boolean(&s.CheckServers)
	case "tls.client.trustCertPath":
		s.ServerCAPath = value
	case "tls.test.mode.enable":
		err = boolean(&s.SelfSigned)
	case "tls.protocols":
		if s.MinVersion = 0; strings.Contains(value, "TLSv1.3") && !strings.Contains(value, "TLSv1.2") {
			s.MinVersion = tls.VersionTLS13
		}
	case "tls.server.keyPassword", "tls.client.keyPassword":
		// A key that needs its password is refused when it is read.
	default:
		return false, nil
	}
	if err != nil {
		err = fmt.Errorf("%s=%s: %w", key, value, err)
	}
	return true, err
}

// Loophole returns why clients can connect without a certificate although the settings
// require one, or "" if that is not so.
func (s *Settings) Loophole() string {
	switch {
	case s.ClientAuth == "" && s.CheckClients:
		return "tls.server.authClient has no effect without tls.server.need.client.auth=require"
	case s.ClientAuth != authRequire:
	case s.Mode != modeEnforcing:
		return "plain connections are accepted unless the TLS mode is enforcing"
	case s.selfSigned():
		return "none is asked for without tls.server.certPath, or with tls.test.mode.enable"
	case !s.CheckClients:
		return "they can make one themselves, because it is not verified without tls.server.authClient=true"
	case s.ClientCAPath == "":
		return "a certificate of any public CA is accepted without tls.server.trustCertPath"
	}
	return ""
}

func (s *Settings) selfSigned() bool { return s.CertPath == "" && s.KeyPath == "" || s.SelfSigned }

// Load reads the files and makes the configuration. All but ServerCAPath are
// read again when they change; log gets what is wrong then.
func (s *Settings) Load(log *slog.Logger) (Config, error) {
	var cfg Config
	if s.Mode != modeDisabled {
		accept, err := s.accept(log)
		if err != nil {
			return Config{}, err
		}
		cfg.Accept, cfg.Required = accept, s.Mode == modeEnforcing
		cfg.Mutual = cfg.Required && s.ClientAuth == authRequire
	}
	if s.Dial || cfg.Required {
		dial, err := s.dial(log)
		if err != nil {
			return Config{}, err
		}
		cfg.Dial = dial
	}
	return cfg, nil
}

func (s *Settings) accept(log *slog.Logger) (*tls.Config, error) {
	if s.selfSigned() {
		cfg, err := SelfSigned()
		if err == nil {
			cfg.Accept.MinVersion = max(cfg.Accept.MinVersion, s.MinVersion)
		}
		return cfg.Accept, err
	}
	cert, err := ownCertificate(log, s.CertPath, s.KeyPath)
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: s.MinVersion, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert.get(), nil }}
	switch s.ClientAuth {
	case authOptional:
		cfg.ClientAuth = tls.RequestClientCert
		if s.CheckClients {
			cfg.ClientAuth = tls.VerifyClientCertIfGiven
		}
	case authRequire:
		cfg.ClientAuth = tls.RequireAnyClientCert
		if s.CheckClients {
			cfg.ClientAuth = tls.RequireAndVerifyClientCert
		}
	}
	if s.CheckClients {
		return withClientIssuers(cfg, s.ClientCAPath, log)
	}
	return cfg, nil
}

// withClientIssuers returns cfg with the issuers that a file has at the time of each handshake.
func withClientIssuers(cfg *tls.Config, path string, log *slog.Logger) (*tls.Config, error) {
	current, err := newRenewable(log, func() (*x509.CertPool, error) { return issuers(path) }, path)
	if err != nil {
		return nil, err
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := cfg.Clone()
		c.ClientCAs = current.get()
		return c, nil
	}}, nil
}

func (s *Settings) dial(log *slog.Logger) (cfg *tls.Config, err error) {
	cfg = &tls.Config{InsecureSkipVerify: !s.CheckServers, MinVersion: s.MinVersion}
	if s.CheckServers {
		if cfg.RootCAs, err = issuers(s.ServerCAPath); err != nil {
			return nil, err
		}
	}
	certPath, keyPath := s.DialCertPath, s.DialKeyPath
	if certPath == "" && keyPath == "" && s.ClientAuth == authRequire {
		certPath, keyPath = s.CertPath, s.KeyPath
	}
	if certPath != "" || keyPath != "" {
		cert, err := ownCertificate(log, certPath, keyPath)
		if err != nil {
			return nil, err
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert.get(), nil }
	}
	return cfg, nil
}
