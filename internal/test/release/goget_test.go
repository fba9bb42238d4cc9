//go:build slow

package release

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	sdk = "github.com/gorocketmq/rocketmq"
	// released is in every complete clone, but not in a repository that was made from a copy of the files.
	released = "ff79a79"
)

func (s shell) with(env ...string) shell { return shell{s.dir, slices.Concat(s.env, env)} }

// selected returns the version of a module in the build.
func (s shell) selected(t *testing.T, module string) string {
	return s.run(t, "go", "list", "-m", "-f", "{{.Version}}", module)
}

// origin is a bare repository that stands in for the one on GitHub.
type origin struct {
	git     shell
	root    string   // of the checkout
	contrib []string // such as "contrib/promrmq"
	history bool     // it has all commits of the checkout
	head    string   // a commit with the files of the working tree
}

// TestGoGet installs the working tree as users do. The replace directives of the contrib modules have
// no effect then, so each must build with the version of the SDK that it requires.
func TestGoGet(t *testing.T) {
	o := newOrigin(t)
	user := o.user(t)
	for _, dir := range o.contrib {
		t.Run(dir, func(t *testing.T) {
			module := sdk + "/" + dir
			t.Cleanup(func() {
				if t.Failed() {
					t.Log("If it needs a newer SDK, commit that, and run: make contrib-pin")
				}
			})
			own := shell{filepath.Join(o.root, dir), []string{"GOWORK=off"}}
			own.run(t, "go", "mod", "download")
			pinned := o.pinned(t, dir)

			t.Run("required commit", func(t *testing.T) {
				if !o.history {
					t.Skip("the checkout lacks history: the working tree stood in for the required SDK, which was not checked")
				}
				// A commit that a rebase has left behind may still be in this clone, but not in others.
				revision := pinned
				if commit := revision[strings.LastIndexByte(revision, '-')+1:]; len(commit) == 12 {
					revision = commit
				}
				o.git.run(t, "git", "merge-base", "--is-ancestor", revision, o.head)
			})

			if dir == "contrib/clientgo" {
				replaceOfficialClient(t, user, o, pinned)
				return
			}
			app := newApp(t, user, module)
			app.run(t, "go", "get", module+"@"+o.head)
			require.Equal(t, pinned, app.selected(t, sdk))
			build(t, app, module)

			app = newApp(t, user, module)
			app.run(t, "go", "get", sdk+"@"+o.head, module+"@"+o.head)
			require.Contains(t, app.run(t, "go", "list", "-m", sdk), o.head[:12], "both at once give the same commit")
		})
	}
	t.Run("go install", func(t *testing.T) {
		shell{dir: o.root}.run(t, "go", "mod", "download")
		// Other tests compile these files; -n only checks that the module can be installed.
		user.with("GOBIN="+t.TempDir()).run(t, "go", "install", "-n", sdk+"/cmd/rmq@"+o.head, sdk+"/cmd/rmqbroker@"+o.head)
	})
}

const officialClient = "github.com/apache/rocketmq-client-go/v2"

// replaceOfficialClient adds the line of docs/reference/MIGRATION.md to a program on the official client.
// That must install the pinned SDK.
func replaceOfficialClient(t *testing.T, user shell, o *origin, pinned string) {
	app := newApp(t, user, officialClient)
	addReplaceLine(t, app, readFile(t, o.root, "docs/reference/MIGRATION.md"), o.head)
	app.run(t, "go", "mod", "tidy")
	require.Equal(t, "v2.1.2", app.selected(t, officialClient), "the module reads which version it replaces")
	require.Equal(t, pinned, app.selected(t, sdk))
	require.Contains(t, app.run(t, "go", "list", "-deps", "."), sdk+"/producer")
	build(t, app, officialClient)
}

// addReplaceLine makes an app require the official client, and adds the replace line of a guide with a revision.
func addReplaceLine(t *testing.T, app shell, guide, revision string) {
	line := regexp.MustCompile(`(?m)^(replace .*) REV\r?$`).FindStringSubmatch(guide)
	require.NotNil(t, line, "the guide has no replace line")
	app.run(t, "go", "mod", "edit", "-require", officialClient+"@v2.1.2")
	file := filepath.Join(app.dir, "go.mod")
	text := fmt.Appendf(nil, "%s\n%s %s\n", readFile(t, file), line[1], revision)
	require.NoError(t, os.WriteFile(file, text, 0o600))
}

func readFile(t *testing.T, elements ...string) string {
	text, err := os.ReadFile(filepath.Join(elements...))
	require.NoError(t, err)
	return string(text)
}

// originAt returns an origin whose shells take the directory bare for the repository on GitHub.
func originAt(t *testing.T, bare string) *origin {
	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	config := filepath.Join(t.TempDir(), "gitconfig")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "[url %q]\ninsteadOf = https://%s\n[user]\nname = test\nemail = test@example.com\n", bare, sdk), 0o600))
	git := shell{bare, []string{"GIT_CONFIG_GLOBAL=" + config, "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_COUNT=0", "GIT_ALLOW_PROTOCOL=file"}}
	o := &origin{git: git, root: root}

	files, err := filepath.Glob(filepath.Join(root, "contrib", "*", "go.mod"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		o.contrib = append(o.contrib, path.Join("contrib", filepath.Base(filepath.Dir(file))))
	}
	return o
}

// newOrigin returns an origin whose head has the files of the working tree.
func newOrigin(t *testing.T) *origin {
	tmp := t.TempDir()
	bare := filepath.Join(tmp, "origin.git")
	o := originAt(t, bare)
	root := o.root
	git := shell{tmp, o.git.env}

	// The user's own configuration decides whether Git trusts the checkout.
	state, err := shell{dir: root}.command(t, "git", "rev-parse", "--is-shallow-repository", "--show-prefix", released+"^{commit}").CombinedOutput()
	if o.history = err == nil && strings.HasPrefix(string(state), "false\n\n"); o.history {
		shell{dir: tmp}.run(t, "git", "clone", "--quiet", "--bare", "--single-branch", root, bare)
		o.commit(t, root, "-p", "HEAD")
		return o
	}

	t.Logf("the checkout is shallow, or no clone of the project; git rev-parse says:\n%s", state)
	git.run(t, "git", "init", "--quiet", "--bare", bare)
	o.git = o.git.with("GIT_COMMITTER_DATE=2020-01-01T00:00:00Z") // Go orders commits by the second
	o.commit(t, root)
	o.git.env = git.env
	tree := shell{t.TempDir(), append(git.env, "GIT_DIR="+bare, "GIT_WORK_TREE=.")}
	tree.run(t, "git", "checkout-index", "--all")
	tree.run(t, "bash", append([]string{"tools/pin", o.head}, o.contrib...)...)
	o.commit(t, tree.dir, "-p", "HEAD")
	return o
}

// pinned returns the version of the SDK that an integration requires at the head.
func (o *origin) pinned(t *testing.T, dir string) string {
	text := o.git.run(t, "git", "show", o.head+":"+dir+"/go.mod")
	match := regexp.MustCompile(regexp.QuoteMeta(sdk) + ` (v\S+)`).FindStringSubmatch(text)
	require.NotNil(t, match, text)
	return match[1]
}

// commit adds a commit with the files of a directory, except those that Git ignores.
func (o *origin) commit(t *testing.T, dir string, parents ...string) {
	shell{dir, o.git.env}.run(t, "git", "--git-dir", o.git.dir, "--work-tree", ".", "add", "--all")
	tree := o.git.run(t, "git", "write-tree")
	o.head = o.git.run(t, "git", append([]string{"commit-tree", "-m", "working tree", tree}, parents...)...)
	// Go finds earlier commits only through a branch, and the checkout of a tag or pull request has none.
	o.git.run(t, "git", "update-ref", "refs/heads/main", o.head)
	o.git.run(t, "git", "symbolic-ref", "HEAD", "refs/heads/main")
}

// user returns the shell of someone with an empty module cache. Our modules come from the origin, and
// others from this machine's cache or its proxies, but never from their repositories.
func (o *origin) user(t *testing.T) shell {
	cache := filepath.Join(shell{}.run(t, "go", "env", "GOMODCACHE"), "cache", "download")
	proxies := strings.FieldsFunc(shell{}.run(t, "go", "env", "GOPROXY"), func(r rune) bool { return r == ',' || r == '|' })
	proxies = slices.DeleteFunc(proxies, func(p string) bool { return p == "direct" })
	proxies = slices.Insert(proxies, 0, "file:///"+strings.TrimPrefix(filepath.ToSlash(cache), "/"))
	return shell{t.TempDir(), o.git.env}.with(
		"GOMODCACHE="+t.TempDir(), "GOFLAGS=-modcacherw -buildvcs=false", "GOWORK=off", "GOTOOLCHAIN=local",
		"GOPRIVATE="+sdk, "GONOPROXY="+sdk, "GOPROXY="+strings.Join(proxies, ","), "GOSUMDB=off", "GOVCS="+sdk+":git,*:off")
}

// newApp returns the shell of a user in a new module that imports a package.
func newApp(t *testing.T, user shell, imported string) shell {
	return newProgram(t, user, fmt.Sprintf("package app\n\nimport _ %q\n", imported))
}

// newProgram returns the shell of a user in a new module with one source file.
func newProgram(t *testing.T, user shell, source string) shell {
	app := shell{t.TempDir(), user.env}
	require.NoError(t, os.WriteFile(filepath.Join(app.dir, "app.go"), []byte(source), 0o600))
	app.run(t, "go", "mod", "init", "example.com/app")
	return app
}

// build compiles an app. Go's build cache goes by directory, so only our modules are taken from the
// user's module cache; the others are already compiled in that of this machine. To save time, ours
// are not optimised.
func build(t *testing.T, app shell, module string) {
	app.run(t, "go", "list", "-deps", ".") // fails if go.mod or go.sum lack something
	app.run(t, "go", "mod", "tidy")        // also needs the packages that the module's tests import
	for _, m := range []string{sdk, module} {
		app.run(t, "go", "mod", "edit", "-replace", m+"="+app.run(t, "go", "list", "-m", "-f", "{{.Dir}}", m))
	}
	app.with("GOMODCACHE="+shell{}.run(t, "go", "env", "GOMODCACHE"), "GOFLAGS=-buildvcs=false").run(t, "go", "build", "-gcflags="+sdk+"/...=-N -l -dwarf=false", ".")
}
