package rocketmq

import (
	"context"
	"crypto/hmac"
	"crypto/sha1" // the protocol's signature; nothing else is to be had
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"unique"

	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// Credentials authenticate requests to servers with access control. With the zero value, requests are
// not signed, so a configuration can leave the keys empty. One key without the other is [ErrUnauthorized].
//
// Package fmt, slog and encoders such as JSON show only the access key. fmt calls no methods of a value in an
// unexported field, so keep the result of [StaticCredentials] there.
type Credentials struct {
	AccessKey, SecretKey string
	SecurityToken        string // of temporary credentials, else ""
}

// String returns the access key and hides the secrets.
func (c Credentials) String() string { return "credentials of " + c.AccessKey }

// GoString hides the secrets from the verb %#v.
func (c Credentials) GoString() string { return c.String() }

// MarshalText hides the secrets from JSON and other encoders. Decoding its result fails, so that
// nobody stores credentials and reads them back without their secrets.
func (c Credentials) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// LogValue implements [slog.LogValuer]. It hides the secrets.
func (c Credentials) LogValue() slog.Value { return slog.StringValue(c.String()) }

// CredentialsProvider returns the credentials for the next request, so that keys can be
// rotated. It is called before every request, on the goroutine that makes it, and
// concurrently. It must not do I/O, or call runtime.Goexit as t.Fatal does. A panic fails the request.
type CredentialsProvider interface {
	Credentials(ctx context.Context) (Credentials, error)
}

// StaticCredentials returns a provider whose credentials never change. It does not show the secret key
// when it is printed, logged or encoded.
func StaticCredentials(accessKey, secretKey string) CredentialsProvider {
	return staticCredentials{accessKey, unique.Make(secretKey)}
}

type staticCredentials struct {
	accessKey string
	// A handle prints as an address. A String method would not do, because fmt ignores it
	// if the provider is in an unexported field of the user's struct.
	secretKey unique.Handle[string]
}

func (s staticCredentials) Credentials(context.Context) (Credentials, error) {
	return Credentials{AccessKey: s.accessKey, SecretKey: s.secretKey.Value()}, nil
}

// signer implements wire.Signer. Frames are signed under a connection's lock,
// where the user's code must not run: refresh asks the provider before, Sign
// takes what it left.
type signer struct {
	provider CredentialsProvider
	log      *slog.Logger
	now      atomic.Pointer[Credentials]
}

func (s *signer) refresh(ctx context.Context) error {
	var c Credentials
	err := guard.Inline[PanicError](func() (err error) {
		c, err = s.provider.Credentials(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: credentials provider: %w", ErrUnauthorized, err)
	}
	if c != (Credentials{}) && (c.AccessKey == "" || c.SecretKey == "") {
		return fmt.Errorf("%w: credentials provider: %w", ErrUnauthorized, errors.New("access key or secret key is empty"))
	}
	if old := s.now.Load(); old == nil || *old != c {
		s.now.Store(&c)
		s.warnOfSpace("access key", c.AccessKey)
		s.warnOfSpace("secret key", c.SecretKey)
		s.warnOfSpace("security token", c.SecurityToken)
	}
	return nil
}

// warnOfSpace explains a rejection that is likely to follow. The value is used as it is, because the server may have the same.
func (s *signer) warnOfSpace(name, value string) {
	if value != strings.TrimSpace(value) {
		s.log.Warn("the " + name + " starts or ends with a line end or blank, which counts as a part of it; check the file or variable that it comes from")
	}
}

// Sign implements wire.Signer: base64 of HMAC-SHA1.
func (s *signer) Sign() (accessKey, securityToken string, signature func(content []byte) string) {
	c := s.now.Load()
	if c == nil || c.AccessKey == "" {
		return "", "", nil
	}
	return c.AccessKey, c.SecurityToken, func(content []byte) string {
		h := hmac.New(sha1.New, []byte(c.SecretKey))
		_, _ = h.Write(content)
		return base64.StdEncoding.EncodeToString(h.Sum(nil))
	}
}
