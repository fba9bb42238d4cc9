//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/apache"
)

// TestSetupsOfTheManual runs the section "Test in any language" of docs/broker/GRPC.md as it is printed.
func TestSetupsOfTheManual(t *testing.T) {
	t.Run("Java", func(t *testing.T) {
		file := manualBlock(t, "java", "Orders.java")
		runSetup(t, apache.Java(filepath.Dir(file), grpcJars(t), toolFlags, file))
	})
	t.Run("Python", func(t *testing.T) {
		runSetup(t, pythonCommand(t, manualBlock(t, "python", "orders.py")))
	})
	t.Run("Node.js", func(t *testing.T) {
		file := manualBlock(t, "js", "orders.mjs")
		dir := filepath.Dir(file)
		require.NoError(t, os.Symlink(nodeModules(t), filepath.Join(dir, "node_modules")))
		runSetup(t, withEnv(exec.Command("node", file), "HOME="+dir))
	})
}

// manualBlock writes the page's code in a language to a file in a new directory.
func manualBlock(t *testing.T, language, name string) (file string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "docs", "broker", "GRPC.md"))
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)\n```"+language+"\n(.*?\n)```").FindAllSubmatch(page, -1)
	require.Len(t, blocks, 1)
	file = filepath.Join(newDir(t, "manual"), name)
	writeFile(t, file, string(blocks[0][1]))
	return file
}

// runSetup also fails if the broker is left running, because it keeps the output open.
func runSetup(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	dir := newDir(t, "setup")
	require.NoError(t, os.Symlink(goBuild(t, "..", "./cmd/rmqbroker"), filepath.Join(dir, "rmqbroker")))
	out, err := output(t, patience, withEnv(cmd,
		"PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"), "TMPDIR="+dir, "JAVA_TOOL_OPTIONS=-Djava.io.tmpdir="+dir))
	require.NoError(t, err, out)
	require.Contains(t, out, "received order 1001\n")
}
