package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
)

// docs/broker/KEYS.md is generated. The meanings of the broker's keys come from package config. The rest is in
// this file. Flags are only in the help.

var update = flag.Bool("update", false, "rewrite "+referencePage)

const (
	referencePage = "../../docs/broker/KEYS.md"
	updateCommand = "go test ./cmd/rmqbroker -run TestReference -update"
)

func TestReferenceIsCurrent(t *testing.T) {
	want := reference()
	if *update {
		require.NoError(t, os.WriteFile(referencePage, []byte(want), 0o644))
	}
	got, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	require.Equal(t, want, strings.ReplaceAll(string(got), "\r\n", "\n"), "run: "+updateCommand)
}

func TestReferenceExplainsEveryKey(t *testing.T) {
	var keys []string
	for _, d := range descriptions() {
		require.NotEmpty(t, d.Meaning, d.Key)
		keys = append(keys, d.Key)
	}
	require.ElementsMatch(t, knownKeys(), keys)
	require.Subset(t, keys, slices.Collect(maps.Keys(defaults)))
}

func TestHelpExplainsEveryFlag(t *testing.T) {
	o, err := parse(nil, io.Discard)
	require.NoError(t, err)
	defined := []string{"h"}
	o.flags.VisitAll(func(f *flag.Flag) { defined = append(defined, f.Name) })
	_, list, _ := strings.Cut(mainHelp(), "\nFlags:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	var explained []string
	for _, m := range regexp.MustCompile(`(?m)^  -(\w[\w-]*)`).FindAllStringSubmatch(list, -1) {
		explained = append(explained, m[1])
	}
	require.ElementsMatch(t, defined, explained)
}

func TestReferenceExplainsEveryVariable(t *testing.T) {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	read := map[string]bool{}
	for _, name := range slices.DeleteFunc(files, func(s string) bool { return strings.HasSuffix(s, "_test.go") }) {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(`os\.(?:Getenv|LookupEnv)\("?(\w+)`).FindAllSubmatch(text, -1) {
			read[strings.Replace(string(m[1]), "namesrvVariable", namesrvVariable, 1)] = true
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(read)), slices.Collect(maps.Keys(variables)))
}

var variables = map[string]string{
	namesrvVariable:  "name servers, separated by `;`; see `-n` in the help",
	"RMQ_ACCESS_KEY": "user of the commands `replicas`, `promote`, `group` and `health`",
	"RMQ_SECRET_KEY": "password of that user",
	"XDG_STATE_HOME": "if it is an absolute path, the default data directory is `rmqbroker` in it",
}

// otherKeys are the keys that package config does not have, with their meanings, by section.
var otherKeys = map[string][][2]string{
	"Access control": {
		{"authenticationEnabled", "ACL 2.0: clients need a user and a password"},
		{"authorizationEnabled", "users also need permissions; requires `authenticationEnabled`"},
		{"initAuthenticationUser", "a super user, as `{\"username\":\"...\",\"password\":\"...\"}`"},
		{"innerClientAuthenticationCredentials", "the super user as which brokers call each other and name servers, as `{\"accessKey\":\"...\",\"secretKey\":\"...\"}`"},
		{"aclEnable", "ACL 1.0: check requests against the accounts in a file"},
		{"rocketmq.acl.plain.file", "that file; a relative path starts at the directory of the configuration file"},
	},
	"TLS": {
		{"tls.server.mode", "`permissive` accepts TLS and plain connections, `enforcing` only TLS, `disabled` only plain ones"},
		{"tls.server.certPath", "certificate chain of the servers (PEM)"},
		{"tls.server.keyPath", "its private key (PEM)"},
		{"tls.server.keyPassword", "no effect; encrypted keys are refused"},
		{"tls.server.need.client.auth", "whether clients present a certificate: `none`, `optional` or `require`; needs `tls.server.certPath`"},
		{"tls.server.authClient", "verify the certificates of clients"},
		{"tls.server.trustCertPath", "CAs for that (PEM); `require` needs both keys, and the mode `enforcing`"},
		{"tls.enable", "the broker uses TLS to call name servers and other brokers; `enforcing` implies it"},
		{"tls.client.certPath", "certificate chain for these calls (PEM)"},
		{"tls.client.keyPath", "its private key (PEM)"},
		{"tls.client.keyPassword", "no effect; encrypted keys are refused"},
		{"tls.client.authServer", "verify the certificates of the servers that it calls"},
		{"tls.client.trustCertPath", "CAs for that (PEM)"},
		{"tls.protocols", "a list with `TLSv1.3` but not `TLSv1.2` requires TLS 1.3; versions before 1.2 are never used"},
		{"tls.test.mode.enable", "use a self-signed certificate even if one is set, and ask clients for none"},
		{tlsFileKey, "a file with more `tls.` keys"},
	},
}

// defaults has those of otherKeys, and those that depend on the machine or on other settings.
var defaults = map[string]string{
	"brokerName":              "the host name if that is a valid topic name, else `DEFAULT_BROKER`",
	"bindAddress":             "`127.0.0.1`; `0.0.0.0` with `brokerIP1`; else for a member its host in `dLegerPeers`",
	"brokerIP1":               "`bindAddress`; for `0.0.0.0` an address of the machine",
	"brokerIP2":               "`brokerIP1`",
	"namesrvAddr":             "its own name server; with this key, that needs `-namesrv-listen`",
	storeKey:                  "see [above](#configuration-keys)",
	"haListenPort":            "`listenPort` + 1; none with access control",
	"haMasterAddress":         "what the name servers say",
	"dLegerGroup":             "`brokerName`",
	"maxConnections":          "`50000`, or 3/4 of the limit of open files if that is less",
	"maxNetworkMemory":        "1 GiB; half of that on 32-bit systems",
	"maxFrameSize":            "16 MiB, or what `maxMessageSize` needs, up to 1/4 of `maxNetworkMemory`",
	"metricsPromExporterHost": "`bindAddress`",

	"authenticationEnabled": "`false`", "authorizationEnabled": "`false`", "aclEnable": "`false`",
	"rocketmq.acl.plain.file": "`plain_acl.yml`",

	"tls.server.authClient": "`false`", "tls.enable": "`false`", "tls.client.authServer": "`false`", "tls.test.mode.enable": "`false`",
	"tls.server.mode": "`permissive`", "tls.server.certPath": "self-signed", "tls.server.need.client.auth": "`none`",
	"tls.client.trustCertPath": "the system's CAs",
	"tls.client.certPath":      "the servers' certificate if they `require` one",
}

func descriptions() []config.Description {
	all := config.Describe()
	for _, section := range slices.Sorted(maps.Keys(otherKeys)) {
		for _, k := range otherKeys[section] {
			all = append(all, config.Description{Section: section, Key: k[0], Meaning: k[1]})
		}
	}
	return all
}

func mainHelp() string {
	var help strings.Builder
	_, _ = parse([]string{"-h"}, &help)
	return help.String()
}

func quoted(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

func table(rows [][]string, head ...string) string {
	text := "| " + strings.Join(head, " | ") + " |\n" + strings.Repeat("|---", len(head)) + "|\n"
	for _, row := range rows {
		text += "| " + strings.Join(row, " | ") + " |\n"
	}
	return text
}

func keyTables() (text string) {
	cfg := config.Default()
	var sections []string
	rows := map[string][][]string{}
	for _, d := range descriptions() {
		if rows[d.Section] == nil {
			sections = append(sections, d.Section)
		}
		key := quoted(d.Key)
		if d.Live {
			key += " (live)"
		}
		rows[d.Section] = append(rows[d.Section], []string{key, cmp.Or(defaults[d.Key], quoted(cfg.Get(d.Key))), d.Meaning})
	}
	for _, s := range sections {
		text += "\n## " + s + "\n\n" + table(rows[s], "Key", "Default", "Meaning")
	}
	return text
}

func reference() string {
	var environment, refused [][]string
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		environment = append(environment, []string{quoted(name), variables[name]})
	}
	for _, key := range slices.Sorted(maps.Keys(unsupported)) {
		var values []string
		for _, v := range unsupported[key].accept {
			values = append(values, cmp.Or(quoted(v), "empty"))
		}
		refused = append(refused, []string{quoted(key), strings.Join(values, ", "), unsupported[key].why})
	}
	refused = append(refused, []string{quoted(commitLogKey), "`commitlog` in `storePathRootDir`", "the commit log is always there"})
	return fmt.Sprintf(strings.ReplaceAll(referenceText, "''", "`"), updateCommand,
		keyTables(),
		table(refused, "Key", "Accepted", "Why"),
		table(environment, "Variable", "Meaning"))
}

// In referenceText, a pair of apostrophes stands for a backquote.
const referenceText = `<!-- Generated; do not edit. To update: %s -->

# Configuration keys

''rmqbroker -c FILE'' reads lines of ''key=value'', as in Apache's ''broker.conf''. Flags take precedence; ''rmqbroker -h'' lists
them. The name server and the gRPC service have no keys of their own, and share the broker's TLS settings, users,
''maxConnections'' and ''maxNetworkMemory''.

* Numbers have no unit after them. For most sizes and times, 0 selects the default.
* Keys marked "live" can [change while the broker runs](OPERATIONS.md#settings).
* A member is a broker of an [elected group](ELECTED.md). It ignores the keys that set a role.
* The default data directory is ''~/.local/state/rmqbroker''. On macOS it is ''~/Library/Application Support/rmqbroker'', and
  on Windows ''%%AppData%%\rmqbroker''.
%s
## Keys of unsupported features

With any other value, ''rmqbroker'' does not start.

%s
## Environment variables

%s`
