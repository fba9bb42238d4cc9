package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const freePorts = " --port 0 --broker-port 0 --console-port 0 --grpc-port 0"

func (s shell) startDev(flags string) (d devCluster, stop func()) {
	next, stop := s.start("dev -o json " + flags)
	require.NoError(s.t, json.Unmarshal([]byte(next()), &d))
	s.env["NAMESRV_ADDR"] = d.NameServer
	return d, stop
}

func page(t *testing.T, url string) string {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return string(text)
}

func TestDevAvoidsTakenPortsAndCleansUp(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:10911", "127.0.0.1:8080", "127.0.0.1:8081"} {
		if l, err := net.Listen("tcp", addr); err == nil { // otherwise it is taken already
			defer l.Close()
		}
	}
	s := newShell(t)
	d, stop := s.startDev("--port 0")
	require.Contains(t, page(t, d.Console), "broker-a")
	_, port, _ := strings.Cut(d.NameServer, ":")
	s.fails(exitFailure, "dev --port "+port, "another port with --port")
	s.fails(exitFailure, "dev --port 0 --broker-port "+port, "another port with --broker-port")
	require.DirExists(t, d.Dir)
	stop()
	require.NoDirExists(t, d.Dir)
}

func TestDevKeepsData(t *testing.T) {
	slow.Test(t)
	s, dir := newShell(t), "'"+t.TempDir()+"'"
	_, stop := s.startDev("--dir " + dir + freePorts)
	s.ok("topic create orders -q 1")
	s.ok("send orders kept --no-trace")
	s.fails(exitFailure, "dev --dir "+dir+freePorts, "another one with --dir")
	stop()

	s.ok("store stats "+dir, "closed cleanly")
	s.ok("store dump --topic orders "+dir, `body="kept"`)
	s.startDev("--dir " + dir + freePorts)
	s.ok("msg list orders", "kept")
}

func TestStoreCheck(t *testing.T) {
	dir := t.TempDir()
	s, cluster := withCluster(t, testbroker.Dir(dir), knob.SegmentSize(1<<20))
	s.ok("send orders intact --no-trace")
	require.NoError(t, cluster.Close(t.Context()))
	check := "store check '" + filepath.Join(dir, "broker-a") + "'"
	s.ok(check, "1 messages, 0 problems")

	log := filepath.Join(dir, "broker-a", "commitlog", strings.Repeat("0", 20))
	data, err := os.ReadFile(log)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(log, bytes.Replace(data, []byte("intact"), []byte("broken"), 1), 0o600))
	out, _ := s.run(exitFailure, check)
	require.Contains(t, out, "damage: ")
}

func TestConsole(t *testing.T) {
	s, _ := withCluster(t)
	next, _ := s.start("console --listen 127.0.0.1:0")
	_, url, _ := strings.Cut(next(), " is at ")
	require.Contains(t, page(t, url), "broker-a")
}

func TestDevFiltersBySQL(t *testing.T) {
	s := newShell(t)
	s.startDev(freePorts)
	s.ok("topic create orders -q 1")
	s.ok("send orders small -p total=1")
	s.ok("send orders large -p total=9")
	s.ok("consume orders -g billing -c 1 --raw --sql 'total > 5'", "^large\n$")
}

func TestDevLikeApache(t *testing.T) {
	slow.Test(t)
	s := newShell(t)
	s.fails(exitUsage, "dev --apache 5"+freePorts, "such as 5.3.2")
	s.fails(exitUsage, "dev --conf missing.conf"+freePorts, "missing.conf")
	d, stop := s.startDev("--apache 4.9.0 --topic orders" + freePorts)
	require.Empty(t, d.GRPC)
	s.fails(exitFailure, "send orders tea --delay 7s", "older than 5.0")
	stop()

	conf := filepath.Join(t.TempDir(), "broker.conf")
	require.NoError(t, os.WriteFile(conf, []byte("enableMixedMessageType=true\n"), 0o644))
	s.startDev("--apache 5.3.2 --conf '" + conf + "'" + freePorts)
	s.ok("topic create all --type mixed")
	s.fails(exitFailure, "topic create jobs --type priority", "5.4.0")
}

func TestConsoleForOtherMachines(t *testing.T) {
	s, _ := withCluster(t)
	s.fails(exitUsage, "console --listen 0.0.0.0:0", "or add --public")
	next, _ := s.start("console --listen 0.0.0.0:0 --public")
	_, url, _ := strings.Cut(next(), " is at ")
	require.Contains(t, page(t, url), "broker-a")
}

// A directory that is kept must survive a power failure. A temporary one need not wait for the disk.
func TestDevFlushesKeptData(t *testing.T) {
	slow.Test(t)
	for flags, want := range map[string]string{"": "ASYNC_FLUSH", "--dir '" + t.TempDir() + "'": "SYNC_FLUSH"} {
		s := newShell(t)
		_, stop := s.startDev(flags + freePorts)
		s.ok("cluster config get broker-a flushDiskType", `\b`+want)
		stop()
	}
}
