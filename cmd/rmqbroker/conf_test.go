package main

import (
	"encoding/binary"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/namesrv"
)

func inUTF16(text string) string {
	data, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	return string(data)
}

func refusal(t *testing.T, conf string) error {
	_, err := parse([]string{"-c", confFile(t, conf)}, io.Discard)
	return err
}

func TestConfAsEditorsSaveIt(t *testing.T) {
	const clean = "# users\nauthenticationEnabled=true\nauthorizationEnabled=true\n" + `initAuthenticationUser={"username":"ann","password":"x"}` + "\n"
	for name, text := range map[string]string{
		"UTF-16":       inUTF16("\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n")),
		"CR":           strings.ReplaceAll(clean, "\n", "\r"),
		"GBK comment":  "# \xd3\xc3\xbb\xa7\n" + clean,
		"concatenated": "\ufeffbrokerName=a\n\ufeff" + strings.TrimPrefix(clean, "# users\n"),
	} {
		t.Run(name, func(t *testing.T) {
			o := mustParse(t, "-c", confFile(t, text))
			require.True(t, o.access.Authorization)
			require.Empty(t, o.warnings)
		})
	}
	assert.ErrorContains(t, refusal(t, inUTF16(clean)), "UTF-16")
	assert.ErrorContains(t, refusal(t, strings.Replace(clean, `"x"`, "\"p\xe4ss\"", 1)), "line 4: initAuthenticationUser is not UTF-8")
	assert.ErrorContains(t, refusal(t, inUTF16("\ufeffbrokerName=a")+"b"), "line 1: the UTF-16 text is damaged")
	assert.ErrorContains(t, refusal(t, strings.Repeat("#", 16<<20+1)), "16 MiB")
}

func TestOversizedConfIsRefused(t *testing.T) {
	for conf, want := range map[string]string{
		strings.Repeat("\n", 1<<20+1):                  "limit of 1 MiB",
		strings.Repeat("unknown=1\n", 5001):            "line 5001: the settings have more than the limit of 5000 lines",
		"namesrvAddr=" + strings.Repeat("\\\n", 5001):  "limit of 5000 lines",
		"flushDiskType=" + strings.Repeat("x", 16<<10): "line 1: the setting is longer than the limit of 16 KiB",
	} {
		err := refusal(t, conf)
		require.ErrorContains(t, err, want)
		require.Less(t, len(err.Error()), 1000)
	}
}

func TestNearMissOfAGuaranteeStopsTheStart(t *testing.T) {
	for line, meant := range map[string]string{
		"aclEnabled=true": "aclEnable", "ACL_ENABLE=yes": "aclEnable", "enableAcl=true": "aclEnable", "\u00a0aclEnable=true": "aclEnable",
		"aclEnable\uff1dtrue": "aclEnable", "export aclEnable=true": "aclEnable", "authenticationEnable=true": "authenticationEnabled",
		"flushDiskTyp=ASYNC_FLUSH": "flushDiskType", "tls.server.mod=enforcing": "tls.server.mode",
		"enableDLedgerCommitLog=true": "enableDLegerCommitLog", "fileReserveTime=720": "fileReservedTime",
	} {
		assert.ErrorContains(t, refusal(t, line), "did you mean "+meant+"?", line)
	}
	assert.ErrorContains(t, refusal(t, "tls.config.file="+filepath.ToSlash(confFile(t, "tls.server.mod=enforcing"))), "did you mean")
	for _, harmless := range []string{
		"aclEnabled=false", "flushDiskTyp=SYNC_FLUSH\nflushDiskType=SYNC_FLUSH", ";aclEnable=true", "//aclEnable=true", "[broker]",
		"storePathIndex=/x", "totalReplicas=3", "authenticationWhitelist=1", "flushCommitLogTimed=true", "fileReserveTime=72",
	} {
		assert.Len(t, mustParse(t, "-c", confFile(t, harmless)).warnings, 1, harmless)
	}
}

func TestMisreadHostsAndPathsAreRefused(t *testing.T) {
	for conf, want := range map[string]string{
		"brokerIP1=10.0.0.1 # public":                      "comments need a line of their own",
		"brokerIP1=10.0.0.1:10911":                         "not a host",
		`brokerIP2="10.0.0.1"`:                             "not a host",
		"namesrvAddr=a:9876;#b:9876":                       "host:port",
		"haMasterAddress=10.0.0.1":                         "host:port",
		`storePathRootDir=data\rocketmq\store`:             `write / or \\`,
		`storePathRootDir=C:\users\mq`:                     `write / or \\`,
		`tls.server.certPath=certs\mq.pem`:                 `write / or \\`,
		"storePathRootDir=D:\\\nflushDiskType=SYNC_FLUSH":  "line 1: it ends with a backslash, so line 2",
		"storePathIndex=D:\\mq\\\naclEnable = true":        "line 1: it ends with a backslash, so line 2",
		"storePathRootDir=/data # large disk":              "comments need a line of their own",
		`storePathRootDir="/data"`:                         "quotes",
		"storePathRootDir=${user.home}/store":              "not expanded",
		"storePathRootDir=~/store":                         "not expanded",
		"messageStorePlugIn=org.example.TieredStorePlugin": "Java classes",
	} {
		assert.ErrorContains(t, refusal(t, conf), want, conf)
	}
	for _, conf := range []string{
		`storePathRootDir=D\:\\my\ data\\\u4e2d`, "storePathRootDir=/long/\\\n  path#1", "namesrvAddr=a:1;\\\n  b_c:2;[::1]:3",
		"brokerIP1=fe80::1%eth0", "brokerIP1=", "haMasterAddress=",
	} {
		assert.NoError(t, refusal(t, conf), conf)
	}
	mustParse(t, "-c", confFile(t, "brokerIP1=${IP}\nstorePathRootDir=${DIR}"), "-listen", "127.0.0.1:0", "-store", "x")

	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("$HOME", 0o700))
	assert.NoError(t, refusal(t, "storePathRootDir=$HOME"), "an existing store must open")
}

func TestEmptyFlagsDoNotOpenTheBroker(t *testing.T) {
	for _, args := range [][]string{{"-c", ""}, {"-tls-client-ca", "", "-tls-cert", "a", "-tls-key", "b"}} {
		_, err := parse(args, io.Discard)
		assert.ErrorContains(t, err, args[0]+" is empty")
	}
	_, err := parseGroup([]string{"handover", "broker-a", ""})
	assert.Error(t, err)
}

func TestNameServersFromTheEnvironment(t *testing.T) {
	t.Setenv("NAMESRV_ADDR", "ns1:9876;ns2:9876\n")
	both := []string{"ns1:9876", "ns2:9876"}
	o := mustParse(t, "-listen", "0.0.0.0:10911", "-namesrv-listen", "0.0.0.0:9876")
	assert.Equal(t, both, o.broker.NameServers)
	assert.NotEmpty(t, o.namesrvListen)
	assert.Equal(t, both, mustParse(t, "-c", confFile(t, "brokerIP1=10.0.0.1")).broker.NameServers)
	assert.Equal(t, []string{"a:1"}, mustParse(t, "-n", "a:1").broker.NameServers)
	assert.Equal(t, []string{"a:1"}, mustParse(t, "-c", confFile(t, "namesrvAddr=a:1")).broker.NameServers)

	o = mustParse(t)
	assert.Empty(t, o.broker.NameServers, "a local broker must not join the cluster that rmq is pointed at")
	assert.Contains(t, strings.Join(o.warnings, ""), "NAMESRV_ADDR")
	assert.Equal(t, both, mustParse(t, "-namesrv-listen", "none").broker.NameServers)

	t.Setenv("NAMESRV_ADDR", "localhost:9876")
	assert.Equal(t, defaultNamesrvListen, mustParse(t).namesrvListen)
	assert.Empty(t, mustParse(t, "-namesrv-listen", "127.0.0.1:0").broker.NameServers)
}

func TestNameServerOfTheEnvironmentMayHaveThePort(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	ns, err := namesrv.Start(t.Context(), namesrv.Config{Addr: "127.0.0.1:0", Logger: quiet})
	require.NoError(t, err)
	defer func() { require.NoError(t, ns.Close(t.Context())) }()
	t.Setenv("NAMESRV_ADDR", ns.Addr())
	o := mustParse(t, "-listen", "127.0.0.1:0", "-store", t.TempDir())
	o.namesrvListen = ns.Addr()
	n, err := start(t.Context(), o, quiet)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.close(t.Context())) }()
	require.Equal(t, ns.Addr(), n.nameServers())
	require.Equal(t, exitOK, run([]string{"replicas", o.broker.Name}, io.Discard, io.Discard, nil))
}

func TestHintsForUsersOfApache(t *testing.T) {
	_, err := parse([]string{"--enable-proxy"}, io.Discard)
	assert.ErrorContains(t, err, "-grpc :8081")
	for conf, want := range map[string]string{
		"brokerRole=SYNC_MASTER\ninSyncReplicas=2\nminInSyncReplicas=2": "enableAutoInSyncReplicas",
		"brokerRole=SYNC_MASTER\nenableAutoInSyncReplicas=true":         "without inSyncReplicas",
		"":                 "has no settings",
		"inSyncReplicas=2": "SYNC_MASTER",
		"flushDiskType=SYNC_FLUSH\nflushDiskType=ASYNC_FLUSH": "line 2: flushDiskType replaces the value of line 1",
	} {
		assert.Contains(t, strings.Join(mustParse(t, "-c", confFile(t, conf)).warnings, "\n"), want)
	}
}
