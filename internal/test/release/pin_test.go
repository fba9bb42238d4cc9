//go:build slow

package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// repository is a small project with the layout of this one.
type repository struct {
	shell
	t    *testing.T
	tool string
}

// newRepository returns a project with one commit. Its integrations are not pinned yet.
func newRepository(t *testing.T) repository {
	tool, err := filepath.Abs("../../../tools/pin")
	require.NoError(t, err)
	r := repository{t: t, tool: tool, shell: shell{t.TempDir(), []string{
		"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GOFLAGS=-buildvcs=false", "GOPROXY=off", "GOWORK=off",
	}}}
	const (
		goLine   = "\ngo 1.27.0\n"
		requires = "require " + sdk + " v0.0.0\nreplace " + sdk + " => ../..\n"
	)
	for name, text := range map[string]string{
		"go.mod":                        "module " + sdk + goLine,
		"client.go":                     "package rocketmq\n",
		"client_windows.go":             "package rocketmq\nimport _ \"" + sdk + "/internal/windows\"\n",
		"internal/windows/windows.go":   "package windows\n",
		"selector/selector.go":          "package selector\n",
		"testbroker/cluster.go":         "package testbroker\nimport _ \"" + sdk + "/internal/broker\"\n",
		"internal/broker/broker.go":     "package broker\nimport \"embed\"\n//go:embed static\nvar Static embed.FS\n",
		"internal/broker/static/a.html": "a",
		"internal/broker/static/b.html": "b",
		"cmd/rmq/main.go":               "package main\nimport _ \"" + sdk + "/internal/console\"\n",
		"internal/console/console.go":   "package console\n",
		"contrib/one/go.mod":            "module " + sdk + "/contrib/one" + goLine + requires,
		"contrib/one/one.go":            "package one\nimport _ \"" + sdk + "\"\n",
		"contrib/two/go.mod":            "module " + officialClient + goLine + requires,
		"contrib/two/two.go":            "package two\nimport _ \"" + sdk + "\"\n",
		"examples/plain/go.mod":         "module example.com/plain" + goLine + requires,
		"examples/plain/plain.go":       "package plain\nimport _ \"" + sdk + "\"\n",
		"any/user/user_test.go":         "package user\nimport _ \"" + sdk + "/contrib/one\"\n",
		"any/user/go.mod": "module example.com/user" + goLine + requires +
			"require " + sdk + "/contrib/one v0.0.0\nreplace " + sdk + "/contrib/one => ../../contrib/one\n",
	} {
		r.write(name, text)
	}
	r.git("init", "--quiet")
	r.commit()
	return r
}

func (r repository) write(name, text string) {
	path := filepath.Join(r.dir, name)
	require.NoError(r.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(r.t, os.WriteFile(path, []byte(text), 0o600))
}

func (r repository) git(args ...string) string {
	return r.run(r.t, "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
}

// commit commits all files, and returns the hash as a pseudo-version has it.
func (r repository) commit() string {
	r.git("add", "--all")
	r.git("commit", "--quiet", "--allow-empty", "--message", "change")
	return r.git("rev-parse", "HEAD")[:12]
}

func (r repository) pin(args ...string) {
	r.t.Helper()
	r.run(r.t, "bash", append([]string{r.tool}, args...)...)
}

// pinFails returns the output of a call that must fail.
func (r repository) pinFails(args ...string) string {
	r.t.Helper()
	out, err := r.command(r.t, "bash", append([]string{r.tool}, args...)...).CombinedOutput()
	require.Error(r.t, err, "%s", out)
	return string(out)
}

// version returns the SDK's version in the build of a module. It fails if go.mod needs an update.
func (r repository) version(dir string) string {
	r.t.Helper()
	r.run(r.t, "go", "-C", dir, "list", "-deps", "-test", "./...")
	return r.run(r.t, "go", "-C", dir, "list", "-m", "-f", "{{.Version}}", sdk)
}

// A pin reaches the integrations and the modules that use them, and all modules still build.
func TestPin(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	allRequire := func(pattern string) {
		t.Helper()
		for _, dir := range []string{"contrib/one", "contrib/two", "any/user"} {
			require.Regexp(t, "^"+pattern+"$", r.version(dir), dir)
		}
		require.Equal(t, "v0.0.0", r.version("examples/plain"))
	}

	head := r.commit()
	r.pin()
	require.Regexp(t, `^v0\.0\.0-\d{14}-`+head+"$", r.version("contrib/one"))
	require.Equal(t, "v0.0.0", r.version("any/user"), "it sorts after the pseudo-version")

	r.git("tag", "v1.0.0-rc.1")
	r.git("tag", "contrib/two/v2.1.2")
	head = r.commit()
	r.pin()
	allRequire(`v1\.0\.0-rc\.1\.0\.\d{14}-` + head)

	r.git("tag", "v1.0.0-rc.2")
	r.git("tag", "v1.0.0")
	r.pin()
	allRequire(`v1\.0\.0`)
	r.pin("v1.0.0-rc.2")
	allRequire(`v1\.0\.0-rc\.2`)

	head = r.commit()
	r.pin()
	allRequire(`v1\.0\.1-0\.\d{14}-` + head)

	r.pin("v1.0.0", "contrib/two")
	require.Equal(t, "v1.0.0", r.version("contrib/two"))
	require.Contains(t, r.version("any/user"), head, "its integration has kept the higher version")

	r.commit()
	require.Contains(t, r.pinFails(r.git("commit-tree", "-p", "HEAD", "-m", "aside", "HEAD^{tree}")), "not an ancestor of HEAD")
	require.Contains(t, r.pinFails("v1.9.9"), "does not know the revision v1.9.9")
	r.git("tag", "v2.0.0")
	require.Contains(t, r.pinFails("v2.0.0"), "v2.0.0 is no version")
	require.Contains(t, r.pinFails("HEAD", "contrib"), "contrib is not the directory of a module")
	r.write("added.go", "package rocketmq\n")
	require.Contains(t, r.pinFails(), "commit these changes to the SDK first, or the pin lacks them:\nadded.go")
	require.Equal(t, "?? added.go", r.git("status", "--porcelain"))
}

// The check names exactly the changed files that a user's build would get.
func TestPinCheckComparesSources(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	r.git("tag", "v1.0.0")
	r.pin()
	for name, text := range map[string]string{
		"README.md":                   "text",
		"client_test.go":              "package rocketmq\n",
		"client_windows_test.go":      "package rocketmq\n",
		"cmd/rmq/flags.go":            "package main\n",
		"contrib/one/more.go":         "package one\n",
		"docs/doc.go":                 "package docs\n",
		"examples/shared/shared.go":   "package shared\n",
		"internal/broker/FORMAT.md":   "text",
		"internal/console/console.go": "package console // only cmd imports it\n",
		"internal/test/leak/leak.go":  "package leak\n",
		"interop/doc.go":              "package interop\n",
		"testbroker/testdata/main.go": "package main\n",
	} {
		r.write(name, text)
	}
	r.pin("-check")

	r.write("client.go", "package rocketmq // committed\n")
	r.git("rm", "--quiet", "selector/selector.go")
	r.commit()
	r.write("go.mod", "module "+sdk+"\ngo 1.27.0 // not committed\n")
	r.write("internal/windows/windows.go", "package windows // not committed\n")
	r.write("internal/broker/static/a.html", "not committed")
	r.write("testbroker/untracked_freebsd.go", "package testbroker\n")
	require.NoError(t, os.Remove(filepath.Join(r.dir, "internal/broker/static/b.html")))
	stale := " requires the SDK at v1.0.0, and these files have changed since:\n    " + strings.Join([]string{
		"client.go", "go.mod", "internal/broker/static/a.html", "internal/broker/static/b.html",
		"internal/windows/windows.go", "selector/selector.go", "testbroker/untracked_freebsd.go",
	}, "\n    ") + "\n"
	const repair = "To update the pins, commit your changes to the SDK, and run: make contrib-pin\n"
	require.Equal(t, "contrib/one"+stale+"contrib/two requires the SDK at v1.0.0, too.\n"+repair, r.pinFails("-check"))

	r.commit()
	r.pin("HEAD", "contrib/one")
	require.Equal(t, "contrib/two"+stale+repair, r.pinFails("-check"))
	r.pin()
	r.pin("-check")
}

// A pin that is not in the history fails the check, although no source has changed.
func TestPinCheckNeedsHistory(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	r.pin()
	r.commit()
	shallow := r
	shallow.dir = t.TempDir()
	r.git("clone", "--quiet", "--no-local", "--depth", "1", ".", shallow.dir)
	require.Regexp(t, `contrib/one requires .* which git does not know.\n.*git fetch --unshallow`, shallow.pinFails("-check"))

	r.pin()
	r.git("commit", "--quiet", "--amend", "--message", "rewritten")
	require.Regexp(t, `contrib/one requires .* not an ancestor of HEAD`, r.pinFails("-check"))
}

// The integrations get their tags together, and only at a commit that has the pins of the release.
func TestTagIntegrations(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	r.git("config", "user.name", "test")
	r.git("config", "user.email", "test@example.com")
	r.git("tag", "v1.2.3-rc.1")
	require.Contains(t, r.pinFails("-tag"), "needs a version")
	r.pin("v1.2.3-rc.1", "contrib/one")
	r.commit()
	require.Contains(t, r.pinFails("-tag", "v1.2.3-rc.1"), "contrib/two does not require")
	r.pin("v1.2.3-rc.1")
	require.Contains(t, r.pinFails("-tag", "v1.2.3-rc.1"), "commit")
	require.Empty(t, r.git("tag", "--list", "contrib/*"))

	pinned := r.commit()
	r.write("client.go", "package rocketmq // after the release\n")
	r.commit()
	require.Contains(t, r.pinFails("-tag", "v1.2.3-rc.1"), "the SDK has changed since v1.2.3-rc.1")
	require.Empty(t, r.git("tag", "--list", "contrib/*"))

	r.git("checkout", "--quiet", pinned)
	r.pin("-tag", "v1.2.3-rc.1")
	require.Equal(t, "contrib/one/v1.2.3-rc.1\ncontrib/two/v2.2.3-rc.1", r.git("tag", "--points-at", "HEAD"))
}
