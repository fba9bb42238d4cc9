package sqlmqtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The example of package sqlmq needs a driver, which only this module has.
func TestExampleOfThePackageRuns(t *testing.T) {
	example, err := os.ReadFile("../../../sqlmq/flow_example_test.go")
	require.NoError(t, err)
	program := strings.Replace(string(example), "package sqlmq_test", "package main\n\nimport _ \"modernc.org/sqlite\"", 1) + `
func main() { Example() }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
`
	file := filepath.Join(t.TempDir(), "main.go")
	require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "run", file).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "shipping order 1001\n", string(out))
}
