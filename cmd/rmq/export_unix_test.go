//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// process returns a command that runs rmq in a process of its own, with the settings of the shell.
func (s shell) process(line string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(s.t, err)
	cmd := exec.CommandContext(s.t.Context(), self, split(line)...)
	cmd.Env = []string{"RMQ_TEST_MAIN=1", "GORACE=atexit_sleep_ms=0"}
	for name, value := range s.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}

// killAfterCheckpoint kills a command that a rule keeps from ending, once it has saved some progress.
func (s shell) killAfterCheckpoint(line string) {
	cmd := s.process(line + " --timeout 1m")
	require.NoError(s.t, cmd.Start())
	defer func() {
		require.NoError(s.t, cmd.Process.Kill())
		require.Error(s.t, cmd.Wait())
	}()
	require.Eventually(s.t, func() bool {
		var k checkpoint
		names, _ := filepath.Glob(filepath.Join(filepath.Dir(s.env["RMQ_CONFIG"]), "rmq-resume", "*.json"))
		for _, name := range names {
			text, _ := os.ReadFile(name)
			_ = json.Unmarshal(text, &k)
		}
		return k.total() > 0
	}, patience, time.Millisecond)
	s.fails(exitFailure, line+" --resume", "running already")
}

func TestResumeAfterKill(t *testing.T) {
	slow.Test(t)
	const n = 2 * chunkMessages * chunksPerCheckpoint
	s, cluster := withCluster(t, testbroker.Topic("to", 3))
	in, out := tempFile(t, numbered(n)), tempFile(t, "")

	held := cluster.On(testbroker.SendBatch).Skip(4).Optional().Hold()
	s.killAfterCheckpoint("topic import to " + in)
	held.Remove()
	stdout, stderr := s.run(exitOK, "topic import to --resume "+in)
	require.Contains(t, stdout, fmt.Sprint("Imported ", n))
	require.Contains(t, stderr, "Up to 4096 messages may have been stored")
	require.LessOrEqual(t, requireNumbered(t, cluster, "to", n), msgfile.RoundMessages)

	s.ok("topic import orders " + in)
	held = cluster.On(testbroker.PullMessage).Where(func(c *testbroker.Call) bool {
		field, _ := c.Field("queueOffset")
		offset, _ := strconv.Atoi(field)
		return offset > n*3/4
	}).Optional().Hold()
	s.killAfterCheckpoint("topic export orders " + out)
	held.Remove()
	require.NoFileExists(t, out)
	s.ok("topic export orders --resume "+out, fmt.Sprint("Exported ", n))
	require.True(t, s.ok("topic export orders") == fileText(t, out), "the file differs from one that was written at once")
}

// What one broker has stored is saved while the other still holds up the round.
func TestKillWhileATargetBrokerHangs(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Brokers(2))
	line := "topic import orders " + tempFile(t, numbered(100))
	lost := cluster.On(testbroker.SendMessage, testbroker.SendBatch).Server("broker-b").Drop()
	s.killAfterCheckpoint(line)
	lost.Remove()
	s.ok(line+" --resume", "Imported 100 messages")
	require.Zero(t, requireNumbered(t, cluster, "orders", 100))
}
