//go:build unix

package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// process is the program as a separate process.
type process struct {
	*proc.Process
	namesrv, broker string       // addresses
	stderr          bytes.Buffer // can be read after the end
}

// startProcess returns when the program is ready.
func startProcess(t *testing.T, args ...string) *process {
	t.Helper()
	exe, err := os.Executable()
	require.NoError(t, err)
	p, cmd := &process{}, exec.Command(exe, args...)
	cmd.Env = append(os.Environ(), "RMQBROKER_TEST_MAIN=1")
	cmd.Stderr = &p.stderr
	p.Process = proc.Serve(t, cmd, "")
	p.namesrv, p.broker, _ = awaitReady(t, strings.NewReader(p.Output()))
	return p
}

// TestProcess stops the program like timeout(1), with two signals at once. It does so twice, and
// the second run finds the data of the first.
func TestProcess(t *testing.T) {
	dir := t.TempDir()
	for _, sigs := range [][2]syscall.Signal{{syscall.SIGTERM, syscall.SIGINT}, {syscall.SIGINT, syscall.SIGTERM}} {
		p := startProcess(t, "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", dir)
		require.NoError(t, p.Signal(sigs[0]))
		_ = p.Signal(sigs[1]) // Two of a kind could merge. The first may already have ended the process.
		require.NoError(t, p.Wait(), "%s: %s", sigs, &p.stderr)
		require.Empty(t, p.stderr.String())
		require.NoFileExists(t, filepath.Join(dir, "abort"), "the stop was clean")
	}
}
