//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompletionInBash(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	s, _ := withCluster(t)
	self, err := os.Executable()
	require.NoError(t, err)
	install(t, self)
	script := s.ok("completion bash") + `
COMP_LINE=$1 COMP_POINT=${#1}
"$(complete -p rmq | sed 's/.*-F //; s/ .*//')" rmq "${1##*[ =]}"
echo "${COMPREPLY[*]}"`
	for line, want := range map[string]string{
		"rmq -n '" + s.env["NAMESRV_ADDR"] + "' tail ": "orders",

		"rmq tail a --fr":                  "--from",
		"rmq lag --output=j":               "json",
		"rmq topic > ":                     "",
		"rmq tail a $(touch file) > file ": "",
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", line)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, want, strings.TrimSpace(string(out)), line)
		require.NoFileExists(t, filepath.Join(cmd.Dir, "file"))
	}
}
