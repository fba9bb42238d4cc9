package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/gorocketmq/rocketmq/cmd/internal/shared"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/conffile"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// Finding lines of a configuration file that are valid, but do not mean what their author thinks.

// entry is a setting and the file that it is in.
type entry struct {
	conffile.Entry
	path string
}

func (e entry) where() string { return fmt.Sprintf("%s: line %d", e.path, e.Line) }

// guardedKeys returns the keys on which security or durability depends.
func guardedKeys() []string {
	return slices.Concat(acl.Keys(), servertls.Keys(), []string{
		tlsFileKey, "bindAddress", "brokerPermission", "configBlackList", storeKey, "flushDiskType", "fileReservedTime",
		"cleanFileForciblyEnable", "brokerRole", "inSyncReplicas", "minInSyncReplicas", "enableDLegerCommitLog", "enableControllerMode",
	})
}

// recognisedKeys also has the keys that are only known in order to refuse them.
func recognisedKeys() []string {
	return slices.Concat(knownKeys(), []string{commitLogKey}, slices.Sorted(maps.Keys(unsupported)))
}

var (
	assignment    = regexp.MustCompile(`^([\w.]+)\s*[=:]\s*(.*)`)
	inlineComment = regexp.MustCompile(`\s(#|//)`)
	// Java needs or writes these escape sequences. It drops other backslashes, or makes control characters of them.
	pathEscape = regexp.MustCompile(`\\([\\:=#! \n]|u[[:xdigit:]]{4}|$)`)
	variable   = regexp.MustCompile(`^~|^\$\w|\$\{|%\w+%`)
)

// checkContinuation returns an error if a backslash, as at the end of a Windows path, hides a setting.
func checkContinuation(e entry) error {
	for i, line := range strings.Split(e.Raw, "\n")[1:] {
		if m := assignment.FindStringSubmatch(line); m != nil && slices.Contains(recognisedKeys(), m[1]) {
			return fmt.Errorf(`it ends with a backslash, so line %d (%s) becomes a part of it; in a path, write / or \\`, e.Line+i+1, m[1])
		}
	}
	return nil
}

func isPath(key string) bool {
	return key == storeKey || strings.HasSuffix(key, "Path") || strings.HasSuffix(key, ".file")
}

// checkValue returns an error if a value of a known key would be misread. It does not quote secrets.
func checkValue(e entry) error {
	if !isPath(e.Key) {
		if !textfile.Valid(e.Value) {
			return fmt.Errorf("%s is not UTF-8; save the file as UTF-8", e.Key)
		}
		return nil
	}
	problem := ""
	switch _, missing := os.Stat(e.Value); {
	case strings.Contains(pathEscape.ReplaceAllString(e.Raw, ""), `\`):
		problem = fmt.Sprintf(`it is read as %q, because a backslash starts an escape sequence; write / or \\`, e.Value)
	case missing == nil: // however odd its name is, it may have data
	case inlineComment.MatchString(e.Value):
		problem = "this is not a path"
	case strings.HasPrefix(e.Value, `"`), strings.HasPrefix(e.Value, "'"):
		problem = "the quotes would be a part of the path; remove them"
	case variable.MatchString(e.Value):
		problem = "~ and variables are not expanded; write the whole path"
	case !textfile.Valid(e.Value):
		problem = "this is not UTF-8; save the file as UTF-8"
	}
	if problem == "" {
		return nil
	}
	return fmt.Errorf("%s=%s: %s", e.Key, e.Raw, problem)
}

// judgeUnknown warns about the keys without effect. It returns an error for a near miss of a guarded
// key, unless the right spelling would change nothing.
func (o *options) judgeUnknown() error {
	var errs []error
	for _, e := range o.unknown {
		text := fmt.Sprintf("%s: %s has no effect", e.where(), e.Key)
		if !isASCII(e.Key) {
			text = fmt.Sprintf("%s: %+q has no effect", e.where(), e.Key) // the difference may be invisible
		}
		meant := guess(e.Entry)
		if meant.Key != "" {
			text += "; did you mean " + meant.Key + "?"
		}
		if slices.Contains(guardedKeys(), meant.Key) && whyIgnored(meant.Key, o.broker.Election.Enabled) == "" && o.changedBy(meant) {
			errs = append(errs, errors.New(text+" Security or durability depends on it, so correct or remove the line"))
		} else {
			o.warnings = append(o.warnings, text)
		}
	}
	return errors.Join(errs...)
}

// changedBy reports whether a setting is invalid, or differs from the one in effect.
func (o *options) changedBy(p conffile.Entry) bool {
	with := *o
	with.warnings, with.unknown = nil, nil
	_, err := with.setKey(p)
	tls := func(s servertls.Settings) servertls.Settings {
		s.Mode, s.ClientAuth = cmp.Or(s.Mode, "permissive"), cmp.Or(s.ClientAuth, "none")
		return s
	}
	return err != nil || tls(with.tls) != tls(o.tls) || with.access != o.access || with.broker.Get(p.Key) != o.broker.Get(p.Key)
}

// guess returns the setting that an unknown key probably stands for, or one without a key.
func guess(p conffile.Entry) conffile.Entry {
	if strings.HasPrefix(p.Key, ";") || strings.HasPrefix(p.Key, "//") { // comments of other formats
		return conffile.Entry{}
	}
	known := recognisedKeys()
	// The key may follow a word such as export, or end with the = or : of a Chinese keyboard.
	for _, line := range []string{p.Value, strings.NewReplacer("\uff1d", "=", "\uff1a", ":", "\u3000", " ", "\u00a0", " ").Replace(p.Key + "=" + p.Value)} {
		if m := assignment.FindStringSubmatch(strings.TrimSpace(line)); m != nil && slices.Contains(known, m[1]) {
			return conffile.Entry{Key: m[1], Value: strings.Trim(m[2], "= ")}
		}
	}
	want := stem(p.Key)
	if i := slices.IndexFunc(known, func(k string) bool { return stem(k) == want }); i >= 0 {
		return conffile.Entry{Key: known[i], Value: p.Value}
	}
	return conffile.Entry{Key: shared.Closest(p.Key, known), Value: p.Value}
}

// stem is the same for aclEnable, ACL_ENABLED and enableAcl.
func stem(key string) string {
	letters := strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, key)
	if short := strings.ReplaceAll(strings.ReplaceAll(letters, "enabled", ""), "enable", ""); short != letters {
		return short + " enable"
	}
	return letters
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}
