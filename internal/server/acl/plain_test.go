package acl

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/server/plainyaml"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const plainDoc = `globalWhiteRemoteAddresses: [10.9.*.*]
accounts:
  - accessKey: ann
    secretKey: 01234567
    whiteRemoteAddress: 10.8.0.1
    defaultTopicPerm: SUB
    groupPerms: [g=SUB]
    topicPerms:
      - a=PUB
      - b=DENY
`

func plainEngine(t *testing.T) (e *Engine, write func(string)) {
	path := filepath.Join(t.TempDir(), "plain_acl.yml")
	write = func(doc string) { require.NoError(t, os.WriteFile(path, []byte(doc), 0o600)) }
	write(plainDoc)
	e, err := New(Settings{Plain: true, PlainPath: path, PlainFormat: plainyaml.Format{}}, "C")
	require.NoError(t, err)
	return e, write
}

func TestPlainPermissions(t *testing.T) {
	e, _ := plainEngine(t)
	for resource, want := range map[string]Action{"Topic:a": Pub, "Topic:b": 0, "Topic:c": Sub, "Group:g": Sub, "Group:h": 0, "Cluster:C": Get} {
		for a := Pub; a <= Super; a <<= 1 {
			assert.Equal(t, a == want, may(e, a, resource), "%s %s", a, resource)
		}
	}
	assert.ErrorContains(t, e.Table().Delete(ann.Name), "plain_acl.yml")
}

func TestTrustedAddresses(t *testing.T) {
	e, _ := plainEngine(t)
	right, wrong := Credentials{"ann", "01234567"}, ann
	for i, c := range []struct {
		signer wire.Signer
		code   int32
		from   string
		super  bool
		err    error
	}{
		{nil, 10, "10.9.1.1", true, nil},
		{Credentials{unnamedBroker, "its own"}, 103, "10.9.1.1", true, nil},
		{Credentials{unnamedBroker, "a login"}, wire.ReqAuthGetUser, "10.9.1.1", false, errPassword},
		{right, 10, "10.9.1.1", false, nil},
		{wrong, 10, "10.9.1.1", false, errPassword},
		{nil, 10, "10.8.0.1", false, errUnsigned},
		{wrong, 10, "10.8.0.1", false, nil},
		{wrong, wire.ReqAuthGetUser, "10.8.0.1", false, errPassword},
	} {
		caller, err := e.authenticate(frame(t, c.signer, c.code, "", ""), netip.MustParseAddr(c.from))
		assert.Equal(t, c.err, err, i)
		assert.Equal(t, c.super, err == nil && caller.Super(), i)
	}
}

func TestAddressPatterns(t *testing.T) {
	for pattern, addrs := range map[string][2]string{
		"10.0.0.*": {"::ffff:10.0.0.9", "10.0.1.0"}, "10.0.1-3.*": {"10.0.3.9", "10.0.4.0"}, "10.0.0.1-10": {"10.0.0.10", "10.0.0.100"},
		"10.0.0.{1,5}": {"10.0.0.5", "10.0.0.3"}, "10.0.0.1, ::1": {"::1", "::2"}, "fe80::/16": {"fe80::1%eth0", "10.0.0.1"},
	} {
		networks, _ := parseAddresses(pattern)
		assert.True(t, contains(networks, netip.MustParseAddr(addrs[0])), pattern)
		assert.False(t, contains(networks, netip.MustParseAddr(addrs[1])), pattern)
	}
	for _, pattern := range []string{"10.*", "10.*.0.1", "10.0.0.9-1", "10.0.0.1-256", "host", "{"} {
		_, ok := parseAddresses(pattern)
		assert.False(t, ok, pattern)
	}
}

func TestReload(t *testing.T) {
	e, write := plainEngine(t)
	idle := func() {
		loaded, err := e.file.poll()
		require.NoError(t, err)
		require.False(t, loaded)
	}
	for _, broken := range []string{
		"", "accounts: hunter2", "accounts: [{secretKey: *hunter2}]", "accounts: [{secretKey:hunter2}]", "accounts: [{accessKey: a secretKey:hunter2}]",
		plainDoc + "      - hunter2", plainDoc + "    admin: hunter2", plainDoc + "  - {accessKey: ann, secretKey: hunter2}",
	} {
		write(broken)
		idle()
		_, err := e.file.poll()
		require.ErrorContains(t, err, "plain_acl.yml", broken)
		require.NotContains(t, err.Error(), "hunter")
		idle() // it is reported once
		require.True(t, may(e, Pub, "Topic:a"))
	}
	write(strings.Replace(plainDoc, "a=PUB", "a=SUB", 1))
	idle()
	loaded, _ := e.file.poll()
	require.True(t, loaded)
	require.False(t, may(e, Pub, "Topic:a"))
}

func TestAccountsAsEditorsSaveThem(t *testing.T) {
	e, write := plainEngine(t)
	open := func(doc string) (*Engine, error) {
		write(doc)
		return New(e.settings, "C")
	}
	for _, doc := range []string{"# \xd5\xcb\xc2\x85 x\n" + plainDoc, "\ufeff\ufeff" + strings.ReplaceAll(plainDoc, "\n", "\r"), "---\n" + plainDoc + "---\n"} {
		again, err := open(doc)
		require.NoError(t, err, doc)
		require.Equal(t, e.file.Config(), again.file.Config())
	}
	_, err := open(strings.Replace(plainDoc, "01234567", "p\xe4ss", 1))
	require.ErrorContains(t, err, "line 4 is not UTF-8")
	_, err = open(strings.Replace(plainDoc, "01234567", "p\ufffdss", 1)) // what an editor leaves of another encoding
	require.ErrorContains(t, err, "line 4 is not UTF-8")
	_, err = open(plainDoc + "---\n" + plainDoc)
	require.ErrorContains(t, err, "second YAML document")
}

func TestOversizedFileIsRefused(t *testing.T) {
	e, write := plainEngine(t)
	write("globalWhiteRemoteAddresses: [" + strings.Repeat("a,", 500_001) + "]")
	_, err := New(e.settings, "C")
	require.ErrorContains(t, err, "limit of 500000 lines and commas")
}

func TestHalfWrittenFileLocksNobodyOut(t *testing.T) {
	e, write := plainEngine(t)
	poll := func(times int) (loaded bool) {
		for range times {
			now, _ := e.file.poll()
			loaded = loaded || now
		}
		return loaded
	}
	const whole = plainDoc + "  - accessKey: bob\n    secretKey: hunter2\n"
	write(whole)
	require.True(t, poll(2))
	for n := range len(whole) - 1 {
		write(whole[:n])
		require.False(t, poll(4), whole[:n])
	}
	for _, cut := range []string{"accounts:\n", whole[:len(whole)-3]} {
		write(cut)
		require.False(t, poll(30), cut)
		require.ErrorContains(t, e.file.Edit(time.Time{}, func(*PlainConfig) error { return nil }), "half-written")
	}
	write(plainDoc)
	require.True(t, poll(30), "the last account can be removed")

	next := e.file.path + ".new"
	require.NoError(t, os.WriteFile(next, []byte("accounts: []\n"), 0o600))
	require.NoError(t, os.Rename(next, e.file.path))
	require.True(t, poll(2))
	require.Empty(t, e.file.Config().Accounts)
}

func TestEdit(t *testing.T) {
	e, _ := plainEngine(t)
	setDefault := func(perm string) error {
		return e.file.Edit(time.UnixMilli(7), func(c *PlainConfig) error {
			c.Accounts[0].DefaultTopic = perm
			return nil
		})
	}
	require.NoError(t, setDefault("PUB"))
	require.Error(t, setDefault("ALL"))
	require.True(t, may(e, Pub, "Topic:c"))
	restarted, err := New(e.settings, "C")
	require.NoError(t, err)
	require.Equal(t, e.file.Config(), restarted.file.Config())
	require.Equal(t, "01234567", e.file.Config().Accounts[0].Password)
	require.Equal(t, wire.DataVersion{Counter: 1, Timestamp: 7}, e.file.Config().Version())
}

func FuzzPlain(f *testing.F) {
	f.Add([]byte(plainDoc))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := parsePlain(plainyaml.Format{}, data); err == nil {
			require.Len(t, p.users, len(p.config.Accounts))
		}
	})
}
