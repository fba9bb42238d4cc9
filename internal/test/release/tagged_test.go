//go:build slow

package release

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var taggedOrigin = flag.String("origin", "", "a bare repository with the tags of the release -version")

// TestTaggedRelease installs each part of a release by its tag, and runs it.
func TestTaggedRelease(t *testing.T) {
	if *taggedOrigin == "" {
		t.Skip(`needs a tagged repository; run "make rehearse"`)
	}
	o := originAt(t, *taggedOrigin)
	// The user's module cache is new each time, so only -trimpath lets Go reuse compiled packages.
	// Without cgo, it also reuses the packages of "make dist".
	user := o.user(t).with("GOFLAGS=-modcacherw -buildvcs=false -trimpath", "CGO_ENABLED=0")

	t.Run("SDK", func(t *testing.T) {
		app := newProgram(t, user, readFile(t, o.root, "examples/hello/main.go"))
		app.run(t, "go", "get", sdk+"@"+*version)
		require.Contains(t, runProgram(t, app), `received "Hello, RocketMQ"`)
	})
	t.Run("programs", func(t *testing.T) {
		bin := t.TempDir()
		user.with("GOBIN="+bin).run(t, "go", "install", sdk+"/cmd/rmq@"+*version, sdk+"/cmd/rmqbroker@"+*version)
		sendAndRead(t, bin)
	})
	for _, dir := range o.contrib {
		t.Run(dir, func(t *testing.T) {
			app := newProgram(t, user, programFor(t, o.root, dir))
			if dir == "contrib/clientgo" {
				tag := "v2." + strings.TrimPrefix(*version, "v1.")
				addReplaceLine(t, app, readFile(t, o.root, dir, "README.md"), tag)
				runProgram(t, app)
				require.Equal(t, officialClient+" v2.1.2 => "+sdk+"/contrib/clientgo/v2 "+tag, app.run(t, "go", "list", "-m", officialClient))
				return
			}
			module := sdk + "/" + dir
			app.run(t, "go", "get", module+"@"+*version)
			runProgram(t, app)
			require.Equal(t, *version, app.selected(t, module))
		})
	}
}

// programFor returns a program that uses an integration: testdata/NAME.go, or else the first program of its README.
func programFor(t *testing.T, root, dir string) string {
	file := filepath.Join("testdata", path.Base(dir)+".go")
	if _, err := os.Stat(file); err == nil {
		return readFile(t, file)
	}
	match := regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindStringSubmatch(readFile(t, root, dir, "README.md"))
	require.NotNil(t, match, "%s needs a program in its README or in %s", dir, file)
	return match[1]
}

// runProgram builds an app with the released SDK, and returns its output. It must succeed within a minute.
func runProgram(t *testing.T, app shell) string {
	app.run(t, "go", "mod", "tidy")
	require.Equal(t, *version, app.selected(t, sdk))
	app.run(t, "go", "build", ".")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(app.dir, "app"))
	cmd.Dir = app.dir
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
	return string(out)
}
