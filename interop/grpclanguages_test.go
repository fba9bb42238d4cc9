//go:build interop

package interop

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

var grpcPython = grpcLanguage{name: "Python", version: "5.1.2", command: func(t *testing.T, caFile string) *exec.Cmd {
	return withEnv(pythonCommand(t, "grpc/python/driver.py"), "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH="+caFile)
}}

var grpcNode = grpcLanguage{name: "Node.js", version: "1.0.8", command: func(t *testing.T, caFile string) *exec.Cmd {
	return withEnv(exec.Command("node", "grpc/node/driver.js"),
		"NODE_PATH="+nodeModules(t), "HOME="+newDir(t, "node"), "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH="+caFile)
}}

var grpcRust = grpcLanguage{
	name: "Rust", version: "5.0.0",
	lacks: []string{
		"Recall", "Priority messages", "Changed invisible time", "Push consumer", "Retries and dead letters", "FIFO retries and dead letters",
	},
	command: func(t *testing.T, caFile string) *exec.Cmd {
		needs(t, "Rust 1.100", "cargo")
		target := cacheDir(t, "rust")
		install(t, "grpc/rust", "cargo", "build", "--quiet", "--locked", "--target-dir", target)
		return withEnv(exec.Command(filepath.Join(target, "debug", "driver")), "SSL_CERT_FILE="+caFile)
	},
}

// needs fails the test if a program is missing. It does not skip it, so that success means that all clients were run.
func needs(t *testing.T, what string, programs ...string) {
	t.Helper()
	for _, program := range programs {
		_, err := exec.LookPath(program)
		require.NoError(t, err, "this gRPC client needs %s", what)
	}
}

// pythonCommand returns the command for a script that imports the client, which writes logs to its home.
func pythonCommand(t *testing.T, script string) *exec.Cmd {
	t.Helper()
	needs(t, "Python 3.15 with pip", "python3")
	dir := packages(t, "python3", "grpc/python/requirements.txt", "python3", "-m", "pip", "install", "--upgrade", "--target", "lib", "-r", "requirements.txt")
	return withEnv(exec.Command("python3", script), "PYTHONPATH="+filepath.Join(dir, "lib"), "HOME="+newDir(t, "python"))
}

func nodeModules(t *testing.T) string {
	t.Helper()
	needs(t, "Node.js 26 with npm", "node", "npm")
	return filepath.Join(packages(t, "node", "grpc/node/package-lock.json", "npm", "ci", "--ignore-scripts", "--no-audit"), "node_modules")
}

// packages returns a copy of the directory of a lock file in which an installer has run.
// The copy is cached until the lock file or the version of the interpreter changes.
func packages(t *testing.T, interpreter, lockFile string, installer ...string) string {
	t.Helper()
	fetching.Lock()
	defer fetching.Unlock()
	lock, err := os.ReadFile(lockFile)
	require.NoError(t, err)
	version, err := output(t, patience, exec.Command(interpreter, "--version"))
	require.NoError(t, err, version)
	dir := cacheDir(t, fmt.Sprintf("%s-%.6x", interpreter, sha256.Sum256(append(lock, version...))))
	complete := filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err != nil {
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Dir(lockFile))))
		install(t, dir, installer...)
		writeFile(t, complete, "")
	}
	return dir
}

// install runs a package manager in dir.
func install(t *testing.T, dir string, command ...string) {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = dir
	out, err := output(t, 15*time.Minute, cmd)
	require.NoError(t, err, "%s\n%s", cmd, out)
}

// cacheDir returns the path of a directory that later runs use again.
func cacheDir(t *testing.T, name string) string {
	t.Helper()
	dir, err := apache.CacheDir(name)
	require.NoError(t, err)
	return dir
}

func withEnv(cmd *exec.Cmd, variables ...string) *exec.Cmd {
	cmd.Env = append(cmd.Environ(), variables...)
	return cmd
}
