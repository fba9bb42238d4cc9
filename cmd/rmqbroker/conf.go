package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/acl"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/properties"
	"github.com/gorocketmq/rocketmq/internal/servertls"
	"github.com/gorocketmq/rocketmq/internal/suggest"
)

// unsupported lists settings that would change what a broker guarantees. Ignoring
// one would break that guarantee, so rmqbroker does not start. Other unknown keys
// only cause a warning.
var unsupported = map[string]struct {
	accept []string // accepted values (case-insensitive), which match what this broker does
	why    string
}{
	"enableControllerMode": {[]string{"false"}, "the controller is not implemented"},
	"storeType":            {[]string{"default"}, "only the default store is implemented"},

	"migrateAuthFromV1Enabled":       {[]string{"false"}, "set aclEnable=true instead; ACL 1.0 and 2.0 work together"},
	"authenticationProvider":         {[]string{"", apacheAuth + "authentication.provider.DefaultAuthenticationProvider"}, noPlugins},
	"authenticationMetadataProvider": {[]string{"", apacheAuth + "authentication.provider.LocalAuthenticationMetadataProvider"}, noPlugins},
	"authorizationProvider":          {[]string{"", apacheAuth + "authorization.provider.DefaultAuthorizationProvider"}, noPlugins},
	"authorizationMetadataProvider":  {[]string{"", apacheAuth + "authorization.provider.LocalAuthorizationMetadataProvider"}, noPlugins},
}

const (
	apacheAuth = "org.apache.rocketmq.auth."
	noPlugins  = "Java classes cannot be loaded; remove the key to use the built-in access control"
)

// Keys handled by rmqbroker itself.
const (
	tlsFileKey   = "tls.config.file"    // a file with more TLS settings
	commitLogKey = "storePathCommitLog" // accepted if it is the default location
)

// knownKeys returns all supported keys, sorted.
func knownKeys() []string {
	return slices.Sorted(slices.Values(slices.Concat(broker.Keys(), servertls.Keys(), acl.Keys(), []string{tlsFileKey})))
}

// loadConf applies a broker.conf. It adds warnings for the user to o.warnings.
func (o *options) loadConf(path string) error {
	cfg := &o.broker
	props, err := properties.ReadFile(path)
	if err != nil {
		return err
	}
	var commitLog properties.Entry
	bound := false
	for _, p := range props { // it decides which other keys count
		if p.Key == "enableDLegerCommitLog" {
			_, _ = cfg.Set(p.Key, p.Value) // the next loop reports errors
		}
	}
	member := cfg.Election.Enabled
	for _, p := range props {
		if why := whyIgnored(p.Key, member); why != "" {
			o.warnings = append(o.warnings, fmt.Sprintf("%s: line %d: %s has no effect%s", path, p.Line, p.Key, why))
			continue
		}
		if p.Key == commitLogKey {
			commitLog = p
			continue
		}
		o.haPortSet = o.haPortSet || p.Key == "haListenPort"
		bound = bound || p.Key == "bindAddress"
		known, err := o.setKey(p)
		if err != nil {
			return fmt.Errorf("%s: line %d: %w", path, p.Line, err)
		}
		if !known {
			o.warnings = append(o.warnings, unknownKey(path, p))
		}
	}
	if err := o.settleAccess(filepath.Dir(path)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if member {
		cfg.Election.Self = cmp.Or(o.member, cfg.Election.Self)
		memberDefaults(cfg, props)
	}
	// The commit log is always below the store's directory, which may be set after this
	// key, or by a flag.
	if v := commitLog.Value; v != "" && filepath.Clean(v) != filepath.Join(cfg.Store.Dir, "commitlog") {
		return fmt.Errorf("%s: line %d: storePathCommitLog=%s: the commit log is always in storePathRootDir/commitlog",
			path, commitLog.Line, v)
	}
	if !bound && cfg.AdvertiseAddr != "" {
		// As in Apache, a broker with an explicit address listens on all interfaces.
		if _, err := cfg.Set("bindAddress", "0.0.0.0"); err != nil {
			return err
		}
	}
	return nil
}

// settleAccess completes and checks the settings of access control. dir has the configuration file.
func (o *options) settleAccess(dir string) error {
	a := &o.access
	if !filepath.IsAbs(a.PlainPath) {
		a.PlainPath = filepath.Join(dir, cmp.Or(a.PlainPath, "plain_acl.yml"))
	}
	if why := a.Loophole(); why != "" {
		o.warnings = append(o.warnings, why)
	}
	if more, _ := filepath.Glob(filepath.Join(dir, "acl", "*.y*ml")); a.Plain && len(more) > 0 && !slices.Equal(more, []string{a.PlainPath}) {
		o.warnings = append(o.warnings, "accounts are only read from "+a.PlainPath+", not from the other files in "+filepath.Join(dir, "acl"))
	}
	return a.Validate()
}

// defaultHAPort opens the port for slaves if broker.conf does not mention it. That port asks for no
// password, so with access control it stays closed.
func (o *options) defaultHAPort() error {
	switch {
	case o.haPortSet:
	case !o.access.Enabled():
		o.broker.HAListen = haListen(o.broker.Listen)
	case o.broker.Role != broker.AsyncMaster && !o.broker.Election.Enabled:
		return errors.New("with access control, set haListenPort for the master and its slaves, " +
			"and protect it with a firewall: it gives all messages to anybody")
	}
	return nil
}

// unknownKey returns the warning for a key without effect.
func unknownKey(path string, p properties.Entry) string {
	text := fmt.Sprintf("%s: line %d: %s has no effect", path, p.Line, p.Key)
	known := slices.AppendSeq(append(knownKeys(), commitLogKey), maps.Keys(unsupported))
	if s := suggest.Closest(p.Key, known); s != "" {
		text += "; did you mean " + s + "?"
	}
	return text
}

// loadTLS applies a file with TLS settings (Apache's tls.properties).
func (o *options) loadTLS(path string) error {
	props, err := properties.ReadFile(path)
	for _, p := range props {
		known, err := o.tls.Set(p.Key, p.Value)
		if err != nil {
			return fmt.Errorf("%s: line %d: %w", path, p.Line, err)
		}
		if !known {
			o.warnings = append(o.warnings, unknownKey(path, p))
		}
	}
	return err
}

// setKey applies one setting. Invalid booleans are an error; Apache treats them as
// false.
func (o *options) setKey(p properties.Entry) (known bool, err error) {
	if p.Key == tlsFileKey {
		return true, o.loadTLS(p.Value)
	}
	if known, err := o.tls.Set(p.Key, p.Value); known {
		return true, err
	}
	if known, err := o.access.Set(p.Key, p.Value); known {
		return true, err
	}
	if u, ok := unsupported[p.Key]; ok {
		for _, v := range u.accept {
			if strings.EqualFold(v, p.Value) {
				return true, nil
			}
		}
		return true, fmt.Errorf("%s=%s: %s", p.Key, p.Value, u.why)
	}
	return o.broker.Set(p.Key, p.Value)
}
