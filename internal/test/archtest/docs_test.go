package archtest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pages returns the Markdown files of the module by their path, without those
// in hidden directories and test data.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS("../../.."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if base := d.Name(); d.IsDir() && name != "." && (base == "testdata" || base == "target" || base[0] == '.' && base != ".github") {
			return filepath.SkipDir
		}
		if path.Ext(name) == ".md" {
			text, err := os.ReadFile(filepath.Join("../../..", filepath.FromSlash(name)))
			out[name] = string(text)
			return err
		}
		return nil
	}))
	require.Contains(t, out, "README.md")
	return out
}

var (
	fenced  = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	goFile  = regexp.MustCompile(`[\w/]+\.go\b`)
	dropped = regexp.MustCompile(`[^\pL\pN_\- ]`)
	docPage = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)
)

// anchors returns the names under which GitHub links to the headings of a page.
func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, h := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		out[strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")] = true
	}
	return out
}

// TestLinks follows every link from one page of the module to another file, and
// to a heading there.
func TestLinks(t *testing.T) {
	all := pages(t)
	for name, text := range all {
		for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
			if strings.Contains(m[1], "://") || strings.HasPrefix(m[1], "mailto:") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			target := name
			if file != "" {
				target = path.Join(path.Dir(name), file)
				_, err := os.Stat(filepath.Join("../../..", filepath.FromSlash(target)))
				require.NoError(t, err, "%s links to %s", name, m[1])
			}
			if anchor != "" {
				require.True(t, anchors(all[target])[anchor], "%s links to %s: no such heading", name, m[1])
			}
		}
	}
}

// TestCodeNamesExistingPages checks the pages of the manual that comments, errors and help texts name.
func TestCodeNamesExistingPages(t *testing.T) {
	all := pages(t)
	files, err := load("../../..")
	require.NoError(t, err)
	names := []string{"Makefile", "Dockerfile", "compose.yaml"}
	for _, s := range files {
		names = append(names, s.path)
	}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join("../../..", filepath.FromSlash(name)))
		require.NoError(t, err)
		for _, page := range docPage.FindAllString(string(text), -1) {
			require.NotEmpty(t, all[page], "%s names %s, which does not exist", name, page)
		}
	}
}

// TestDesignPages compares docs/design/README.md with the module: it names each directory that
// has a side, and each Go file that the design pages name exists.
func TestDesignPages(t *testing.T) {
	files, err := load("../../..")
	require.NoError(t, err)
	suffixes := map[string]bool{}
	for _, s := range files {
		for name := s.path; ; {
			suffixes[name] = true
			_, rest, more := strings.Cut(name, "/")
			if !more {
				break
			}
			name = rest
		}
	}

	all := pages(t)
	for name, text := range all {
		if name == "docs/design/README.md" || strings.HasPrefix(name, "docs/design/") {
			for _, file := range goFile.FindAllString(text, -1) {
				require.True(t, suffixes[strings.TrimPrefix(file, "/")], "%s names %s, which does not exist", name, file)
			}
		}
	}

	for dir := range sides {
		require.Contains(t, all["docs/design/README.md"], dir, "docs/design/README.md does not name the directory")
	}
}
