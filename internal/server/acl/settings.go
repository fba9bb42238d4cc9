package acl

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/release"
)

// Keys of broker.conf.
const (
	plainKey          = "aclEnable"
	plainPathKey      = "rocketmq.acl.plain.file" // a system property in Apache
	authenticationKey = "authenticationEnabled"
	authorizationKey  = "authorizationEnabled"
	initialKey        = "initAuthenticationUser"
	innerKey          = "innerClientAuthenticationCredentials"
)

// Keys returns the keys that [Settings.Set] knows.
func Keys() []string {
	return []string{plainKey, plainPathKey, authenticationKey, authorizationKey, initialKey, innerKey}
}

// Settings configure access control. In the zero value it is off.
type Settings struct {
	Plain          bool        // aclEnable: ACL 1.0
	PlainPath      string      // rocketmq.acl.plain.file
	PlainFormat    PlainFormat // reads that file; it has no key
	Authentication bool        // authenticationEnabled: ACL 2.0
	Authorization  bool        // authorizationEnabled; without it, users of ACL 2.0 have every permission that can be granted
	Initial        Credentials // initAuthenticationUser: a super user
	Inner          Credentials // innerClientAuthenticationCredentials: the super user of the brokers

	// LikeApache makes requests need the permissions that Apache 5.3.3 demands, too, and rejects them in
	// its words. It is for testbroker and has no key.
	LikeApache bool
	// Release adds what that release refuses.
	Release release.Release
}

// Set sets a key of broker.conf, if it is known. Errors do not contain the value.
func (s *Settings) Set(key, value string) (known bool, err error) {
	switch value = strings.TrimSpace(value); key {
	case plainKey:
		s.Plain, err = parseBool(value)
	case plainPathKey:
		s.PlainPath = value
	case authenticationKey:
		s.Authentication, err = parseBool(value)
	case authorizationKey:
		s.Authorization, err = parseBool(value)
	case initialKey:
		s.Initial, err = parseCredentials(value, "username", "password")
	case innerKey:
		s.Inner, err = parseCredentials(value, "accessKey", "secretKey")
	default:
		return false, nil
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", key, err)
	}
	return true, err
}

func parseBool(value string) (bool, error) {
	text, err := oneOf(value, "true", "false")
	if err != nil {
		return false, errors.New("it must be true or false")
	}
	return text == "true", nil
}

func parseCredentials(value, name, password string) (Credentials, error) {
	var m map[string]string
	if value != "" && (json.Unmarshal([]byte(value), &m) != nil || m[name] == "" || m[password] == "") {
		return Credentials{}, fmt.Errorf(`it must have the form {%q:"...",%q:"..."}`, name, password)
	}
	return Credentials{m[name], m[password]}, nil
}

// Validate returns an error for settings that contradict each other.
func (s *Settings) Validate() error {
	switch {
	case s.Authorization && !s.Authentication:
		return fmt.Errorf("%s=true needs %s=true; otherwise clients could claim any name", authorizationKey, authenticationKey)
	case s.Authentication && !s.Plain && s.Initial.Name == "" && s.Inner.Name == "":
		return fmt.Errorf(`%s=true needs a first user: set %s={"username":"...","password":"..."}`, authenticationKey, initialKey)
	case s.Initial.Name == s.Inner.Name && s.Initial != s.Inner:
		return fmt.Errorf("%s and %s have different passwords for user %s", initialKey, innerKey, s.Inner.Name)
	}
	return nil
}

// Loophole describes settings that protect less than they seem to, or returns "".
func (s *Settings) Loophole() string {
	switch {
	case s.unrestricted():
		return "users may use all topics and groups, because " + authorizationKey + " is not true"
	case s.Initial.Name != "" && !s.Enabled():
		return "access control is off: " + initialKey + " needs " + authenticationKey + "=true"
	}
	return ""
}

// Enabled reports whether requests are checked.
func (s *Settings) Enabled() bool { return s.Plain || s.Authentication }

func (s *Settings) unrestricted() bool { return s.Authentication && !s.Authorization }

// AppendSwitches appends the settings without secrets, as lines of broker.conf.
func (e *Engine) AppendSwitches(dst []byte) []byte {
	s := &e.settings
	return fmt.Appendf(dst, "%s=%t\n%s=%t\n%s=%t\n", plainKey, s.Plain, authenticationKey, s.Authentication, authorizationKey, s.Authorization)
}
