//go:build slow

package docs_test

// These tests download modules that are not in the module cache.

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const modulePath = "github.com/gorocketmq/rocketmq"

// The modules that a program gets with this one.
var (
	runtimeModules = []string{
		"connectrpc.com/connect", // only for grpcmq and testbroker
		"github.com/cenkalti/backoff/v4",
		"github.com/edsrzf/mmap-go",
		"github.com/klauspost/compress",
		"github.com/panjf2000/ants/v2",
		"github.com/pierrec/lz4/v4",
		"go.etcd.io/raft/v3", // only for testbroker
		"golang.org/x/sync",
		"golang.org/x/sys",
		"golang.org/x/text",
		"google.golang.org/protobuf", // for raft and gRPC
	}
	// These are only in the module graph and in go.sum: Go verifies the tests of
	// every package that a program imports.
	testModules = []string{
		"github.com/cockroachdb/datadriven", // of raft
		"github.com/davecgh/go-spew",
		"github.com/golang/protobuf", // of protobuf
		"github.com/google/go-cmp",   // of protobuf
		"github.com/pmezard/go-difflib",
		"github.com/stretchr/testify",
		"go.uber.org/goleak",
		"go.uber.org/mock",
		"go.yaml.in/yaml/v3", // of testify
		"gopkg.in/yaml.v3",
		"pgregory.net/rapid",
	}
	// These are only in the module graph, because only commands and unused packages of x/text import them.
	// Without an entry in go.mod and go.sum they cannot be in a program.
	graphModules = []string{"github.com/urfave/cli/v3", "golang.org/x/mod", "golang.org/x/term", "golang.org/x/tools"}
)

// TestDependenciesOfUsers makes a module that imports every public package and
// looks at what it depends on after "go mod tidy". The lists are complete, so they also keep
// out the libraries of the modules in contrib.
func TestDependenciesOfUsers(t *testing.T) {
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	code := "package main\n\nimport (\n"
	for _, dir := range publicPackages {
		code += "\t_ " + strconv.Quote(strings.TrimSuffix(modulePath+"/"+dir, "/")) + "\n"
	}

	dir := t.TempDir()
	sums, err := os.ReadFile(filepath.Join(root, "go.sum"))
	require.NoError(t, err)
	for name, text := range map[string]string{
		"main.go": code + ")\n\nfunc main() {}\n",
		"go.sum":  string(sums), // known sums need no network
		"go.mod": "module example.com/app\n\ngo 1.27.0\n\nrequire " + modulePath + " v0.0.0\n\n" +
			"replace " + modulePath + " => " + filepath.ToSlash(root) + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	run := func(args ...string) []string {
		cmd := exec.Command("go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod", "GOWORK=off")
		out, err := cmd.Output()
		if failed, ok := err.(*exec.ExitError); ok {
			t.Fatalf("go %s needs all modules in the module cache, or a proxy to download them: %v\n%s", strings.Join(args, " "), err, failed.Stderr)
		}
		require.NoError(t, err)
		return strings.Fields(string(out))
	}
	run("mod", "tidy")

	var required []string
	text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if path, isRequired := strings.CutSuffix(strings.TrimSpace(line), " // indirect"); isRequired {
			required = append(required, strings.Fields(path)[0])
		}
	}
	require.Equal(t, runtimeModules, required, "go.mod")

	text, err = os.ReadFile(filepath.Join(dir, "go.sum"))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		require.Contains(t, append(runtimeModules, testModules...), strings.Fields(line)[0], "go.sum")
	}

	// This comes last, because it adds the whole graph to go.sum.
	for _, path := range run("list", "-m", "-f", "{{if not .Main}}{{.Path}}{{end}}", "all") {
		if path != "" && path != modulePath {
			require.Contains(t, slices.Concat(runtimeModules, testModules, graphModules), path, "the module graph")
		}
	}
}

// TestNestedModules type-checks the modules below this one that are built on it,
// because "go vet ./..." leaves them out. In a workspace they share the packages
// that are compiled for this module.
func TestNestedModules(t *testing.T) {
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	work, args := "go 1.27.0\n\nuse "+strconv.Quote(root)+"\n", []string{"vet"}
	for _, dir := range []string{"bench", "examples/shop"} {
		work += "use " + strconv.Quote(filepath.Join(root, filepath.FromSlash(dir))) + "\n"
		args = append(args, modulePath+"/"+dir+"/...")
	}
	file := filepath.Join(t.TempDir(), "go.work")
	require.NoError(t, os.WriteFile(file, []byte(work), 0o600))
	cmd := exec.Command("go", args...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOWORK="+file)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "go %s\n%s", strings.Join(args, " "), out)
}
