package release

import (
	"archive/zip"
	"crypto/sha256"
	"debug/buildinfo"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

var (
	dist    = flag.String("dist", "", "the directory that make dist has filled")
	version = flag.String("version", "", "the version of the release")
)

func TestArchives(t *testing.T) {
	if *dist == "" {
		t.Skip(`needs archives; run "make dist-local dist-test"`)
	}
	sums, err := os.ReadFile(filepath.Join(*dist, "checksums.txt"))
	require.NoError(t, err)
	names := regexp.MustCompile(`^(\w+)  ((rmq_` + regexp.QuoteMeta(*version) + `_(\w+)_(\w+))\.(?:tar\.gz|zip))\n$`)
	native := false
	for line := range strings.Lines(string(sums)) {
		m := names.FindStringSubmatch(line)
		require.NotNil(t, m, "not an archive of version %s: %s", *version, line)
		sum, file, top, goos, goarch := m[1], filepath.Join(*dist, m[2]), m[3], m[4], m[5]
		runs := goos == runtime.GOOS && goarch == runtime.GOARCH
		native = native || runs
		t.Run(goos+"_"+goarch, func(t *testing.T) {
			content, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, sum, fmt.Sprintf("%x", sha256.Sum256(content)))
			dir := filepath.Join(unpack(t, file), top)
			checkContents(t, dir, goos, goarch)
			if runs {
				sendAndRead(t, dir)
			}
		})
	}
	require.True(t, native, "no archive runs on this machine")
}

func unpack(t *testing.T, file string) string {
	dir := t.TempDir()
	if filepath.Ext(file) != ".zip" {
		shell{dir: dir}.run(t, "tar", "-xzf", file)
		return dir
	}
	r, err := zip.OpenReader(file)
	require.NoError(t, err)
	defer r.Close()
	require.NoError(t, os.CopyFS(dir, r))
	return dir
}

func checkContents(t *testing.T, dir, goos, goarch string) {
	wanted := []string{"LICENSE", "licenses/go/LICENSE", "licenses/uplot/LICENSE", "completions/rmq.bash", "completions/_rmq", "completions/rmq.fish"}
	for _, program := range []string{"rmq", "rmqbroker"} {
		if goos == "windows" {
			program += ".exe"
		}
		info, err := buildinfo.ReadFile(filepath.Join(dir, program))
		require.NoError(t, err)
		require.Subset(t, info.Settings, []debug.BuildSetting{{Key: "GOOS", Value: goos}, {Key: "GOARCH", Value: goarch}, {Key: "CGO_ENABLED", Value: "0"}})
		for _, module := range info.Deps {
			wanted = append(wanted, "licenses/"+module.Path+"/[LC][IO][CP]*") // LICENSE or COPYING
		}
	}
	for _, pattern := range wanted {
		found, err := filepath.Glob(filepath.Join(dir, filepath.FromSlash(pattern)))
		require.NoError(t, err)
		require.NotEmpty(t, found, pattern)
		text, err := os.ReadFile(found[0])
		require.NoError(t, err)
		require.NotEmpty(t, text, pattern)
	}
}

func sendAndRead(t *testing.T, dir string) {
	// The user's contexts and name servers must stay out of it.
	s := shell{dir, []string{"RMQ_CONFIG=" + filepath.Join(dir, "contexts"), "NAMESRV_ADDR="}}
	rmq, rmqbroker := filepath.Join(dir, "rmq"), filepath.Join(dir, "rmqbroker")
	require.Contains(t, s.run(t, rmq, "version"), "rmq "+*version+",")
	require.Contains(t, s.run(t, rmqbroker, "version"), "rmqbroker "+*version+",")

	broker := s.command(t, rmqbroker, "-store", "store", "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-topic", "orders:4")
	broker.Stderr = t.Output()
	ready := proc.Serve(t, broker, "").Output()
	var namesrv string
	_, err := fmt.Sscanf(ready, "rmqbroker ready namesrv=%s", &namesrv)
	require.NoError(t, err, ready)

	s.run(t, rmq, "-n", namesrv, "send", "orders", "from-the-archive")
	require.Contains(t, s.run(t, rmq, "-n", namesrv, "msg", "list", "orders"), "from-the-archive")
}
