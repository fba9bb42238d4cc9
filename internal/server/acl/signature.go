package acl

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha1" // the protocol has no other signature
	"encoding/base64"
	"errors"
	"hash"
	"net/netip"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Header fields.
const (
	accessKeyField = "AccessKey"
	signatureField = "Signature"
	tokenField     = "SecurityToken"
	uniqueKeyField = "_UNIQUE_KEY_QUERY" // clients up to 4.9.3 do not sign it
)

// maxFields is more than any request has. It limits the work for a stranger's request.
const maxFields = 64

// Credentials are the name and password of a user.
type Credentials struct{ Name, Password string }

// String hides the password.
func (c Credentials) String() string { return c.Name }

// Sign implements [wire.Signer].
func (c Credentials) Sign() (accessKey, securityToken string, signature func(content []byte) string) {
	return c.Name, "", func(content []byte) string {
		v := newVerifier(c.Password)
		v.mac.Write(content)
		return string(v.signature())
	}
}

// Signer returns what a broker signs its own requests with, or nil. e is the engine of the
// settings. A broker without one also signs, so that brokers can turn access control on one by one.
func (s *Settings) Signer(e *Engine) wire.Signer {
	switch {
	case e != nil:
		return Credentials{e.inner.Name, e.inner.Password}
	case s.Inner.Name != "":
		return s.Inner
	}
	return nil
}

// UserOf returns the name of the user that a request claims to come from.
func UserOf(f *wire.Frame) string { return clip(field(f, accessKeyField)) }

// IsCredential reports whether a header field is added by signing.
func IsCredential(key string) bool {
	return key == accessKeyField || key == signatureField || key == tokenField
}

func field(f *wire.Frame, key string) []byte {
	v, _ := f.Lookup(key)
	return v
}

// Why authentication fails. Clients are not told which of the last three it is.
var (
	errUnsigned = errors.New("no credentials")
	errFields   = errors.New("repeated or too many header fields")
	errVoucher  = errors.New("come through a proxy that is not a super user here; check " + innerKey)
	errUnknown  = errors.New("unknown user")
	errPassword = errors.New("wrong password")
	errDisabled = errors.New("disabled user")
)

// authenticate returns who has sent a request.
func (e *Engine) authenticate(f *wire.Frame, from netip.Addr) (Caller, error) {
	from, ok := e.source(f, from)
	if !ok {
		return Caller{}, errVoucher
	}
	name := field(f, accessKeyField)
	login := f.Code == wire.ReqAuthGetUser // this is how a password is checked, so no address replaces it
	if (len(name) == 0 || string(name) == unnamedBroker && !login) && e.trusts(from) {
		return Caller{user: e.inner, from: from, anonymous: len(name) == 0}, nil
	}
	if len(name) == 0 {
		return Caller{}, errUnsigned
	}
	var room [maxFields]uint8
	order, ok := sortFields(room[:0], f)
	if !ok {
		return Caller{}, errFields
	}
	u := cmp.Or(e.lookup(name), e.nobody)
	proven := u.signed(f, order, signatureField) ||
		f.Code == wire.ReqQueryMessage && u.signed(f, order, uniqueKeyField) ||
		!login && contains(u.trusted, from)
	return e.verdict(u, proven, from)
}

// verdict returns the caller if a user exists, has proven who it is, and is enabled.
func (e *Engine) verdict(u *user, proven bool, from netip.Addr) (Caller, error) {
	switch {
	case u == e.nobody:
		return Caller{}, errUnknown
	case !proven:
		return Caller{}, errPassword
	case u.disabled:
		return Caller{}, errDisabled
	}
	return Caller{user: u, from: from}, nil
}

// sortFields appends the indexes of the header fields, sorted by name. It fails if a name is
// repeated, because a rule and a handler might then read different values.
func sortFields(order []uint8, f *wire.Frame) (_ []uint8, ok bool) {
	if f.NumFields() > maxFields {
		return nil, false
	}
	for i := range f.NumFields() {
		at, repeated := slices.BinarySearchFunc(order, f.Field(i).Key, func(j uint8, key []byte) int {
			return bytes.Compare(f.Field(int(j)).Key, key)
		})
		if repeated {
			return nil, false
		}
		order = slices.Insert(order, at, uint8(i))
	}
	return order, true
}

// signed reports whether the user has signed the body and all header fields but one.
func (u *user) signed(f *wire.Frame, order []uint8, except string) bool {
	v := takeVerifier(&u.verifiers, "", u.Password)
	defer u.verifiers.Put(v)
	for _, i := range order {
		if x := f.Field(int(i)); string(x.Key) != signatureField && string(x.Key) != except {
			v.mac.Write(x.Value)
		}
	}
	v.mac.Write(f.Body)
	return hmac.Equal(v.signature(), field(f, signatureField))
}

// verifier computes the signatures of one password without allocating.
type verifier struct {
	mac       hash.Hash
	sum, text []byte
}

func newVerifier(password string) *verifier {
	return &verifier{mac: hmac.New(sha1.New, []byte(password))}
}

// takeVerifier returns an empty verifier from a pool. Its key is the prefix and the password.
func takeVerifier(pool *sync.Pool, prefix, password string) *verifier {
	v, ok := pool.Get().(*verifier)
	if !ok {
		return newVerifier(prefix + password)
	}
	v.mac.Reset()
	return v
}

func (v *verifier) signature() []byte {
	v.sum = v.mac.Sum(v.sum[:0])
	v.text = base64.StdEncoding.AppendEncode(v.text[:0], v.sum)
	return v.text
}
