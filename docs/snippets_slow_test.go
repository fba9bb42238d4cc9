//go:build slow

package docs_test

// These tests link programs, and download modules that are not in the module cache.

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCompleteFiles runs the blocks that are complete files of tests.
func TestCompleteFiles(t *testing.T) {
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	for _, code := range completeFiles(t) {
		runTests(t, root, code)
	}
}

// overlay makes the go command see files below root that are not written there.
func overlay(t *testing.T, root string, files map[string]string) (flag string) {
	t.Helper()
	dir, replace := t.TempDir(), map[string]string{}
	for name, code := range files {
		file := filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		require.NoError(t, os.WriteFile(file, []byte(code+"\n"), 0o600))
		replace[filepath.Join(root, filepath.FromSlash(name))] = file
	}
	plan, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	file := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(file, plan, 0o600))
	return "-overlay=" + file
}

// runTests runs the tests of a file.
func runTests(t *testing.T, root, code string) {
	t.Helper()
	files := map[string]string{"snippet/file_test.go": code}
	bin := filepath.Join(t.TempDir(), "snippet.test.exe")
	// Built and run apart, because the directory does not exist.
	cmd := exec.Command("go", "test", "-vet=off", "-c", "-o", bin, overlay(t, root, files), "./snippet")
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", code, out)
	cmd = exec.Command(bin, "-test.v")
	cmd.Dir = t.TempDir()
	out, err = cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", code, out)
	require.Contains(t, string(out), "--- PASS", "no test ran:\n%s", code)
}
