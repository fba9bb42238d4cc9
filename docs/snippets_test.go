package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pages returns the Markdown files that have code for users, by their path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, pattern := range []string{"../*.md", "*.md", "*/*.md"} {
		names, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range names {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			out[strings.TrimPrefix(filepath.ToSlash(filepath.Join("docs", name)), "./")] = string(text)
		}
	}
	require.Contains(t, out, "README.md")
	return out
}

var (
	goBlock  = regexp.MustCompile("(?s)\n *```go\n(.*?)\n *```")
	indented = regexp.MustCompile(`(?m)^[\t ]+`)
	makeRun  = regexp.MustCompile("(?m)(?:^|`)make ([a-z0-9-]+)")
	goRun    = regexp.MustCompile(`(?m)go (?:-C ([\w./-]+) )?run (\./\S+|\.)`)
)

// read returns the files that match a pattern, which is relative to the module's root.
func read(t *testing.T, pattern string) (out string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join("..", filepath.FromSlash(pattern)))
	require.NoError(t, err)
	require.NotEmpty(t, names, pattern)
	for _, name := range names {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		out += string(text)
	}
	return out
}

// completeFiles returns the Go blocks of the pages that are in no tested file, apart from
// their indentation. Each of them must be a complete file of tests.
func completeFiles(t *testing.T) (files []string) {
	t.Helper()
	tested := read(t, "testbroker/recipes_test.go") + read(t, "docs/*_test.go") + read(t, "examples/hello/main.go") + read(t, "examples/streams/*.go") +
		read(t, "internal/test/sqlmqtest/guide_test.go") + read(t, "internal/test/sqlmqtest/service/*.go") + read(t, "internal/test/sqlmqtest/explore/guide_test.go")
	tested = indented.ReplaceAllString(tested, "")
	for name, text := range pages(t) {
		for _, m := range goBlock.FindAllStringSubmatch(text, -1) {
			switch code := m[1]; {
			case strings.Contains(tested, indented.ReplaceAllString(code, "")+"\n"):
			case strings.HasPrefix(code, "package ") && strings.Contains(code, "\nfunc Test"):
				files = append(files, code)
			default:
				t.Errorf("%s: this is in no file of tests:\n%s", name, code)
			}
		}
	}
	return files
}

// TestSnippets checks that each Go block on the pages for users is a part of a file that is
// tested, or a complete file. TestCompleteFiles, with the build tag slow, runs those.
func TestSnippets(t *testing.T) {
	require.NotEmpty(t, completeFiles(t))
	all := pages(t)
	for _, name := range []string{"README.md", "docs/PRODUCING.md", "docs/CONSUMING.md", "docs/TRANSACTIONS.md", "docs/TESTING.md"} {
		require.Regexp(t, goBlock, all[name], name)
	}
	for line := range strings.Lines(read(t, "testbroker/recipes_test.go")) {
		if name, _, _ := strings.Cut(strings.TrimPrefix(line, "func "), "("); strings.HasPrefix(line, "func Test") {
			n := strings.Count(all["docs/TESTING.md"], line) + strings.Count(all["docs/reference/TESTBROKER.md"], "`"+name+"`")
			require.Equal(t, 1, n, "the guide shows %s, or the reference lists it", name)
		}
	}
}

// TestCommands checks that the targets and programs exist that the pages tell
// people to run. .ci/commands runs the commands of README.md.
func TestCommands(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	require.NoError(t, err)
	for name, text := range pages(t) {
		for _, m := range makeRun.FindAllStringSubmatch(text, -1) {
			require.Contains(t, string(makefile), "\n"+m[1]+":", "%s says: make %s", name, m[1])
		}
		for _, m := range goRun.FindAllStringSubmatch(text, -1) {
			require.DirExists(t, filepath.Join("..", m[1], strings.Trim(m[2], "`.,)")), "%s says: %s", name, m[0])
		}
	}
}
