package interop

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The two builds of the programs in the directory switching, as testdata/switching.txt calls them.
const (
	onRelease = "2.1.2"
	onModule  = "module"
)

// TestSwitchingBundled checks that programs for the official Go client, built with contrib/clientgo,
// observe at testbroker what they observe at Apache's servers.
func TestSwitchingBundled(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.AutoCreate(true),
		testbroker.TransactionCheckAfter(3*time.Second), testbroker.TransactionCheckEvery(time.Second))
	runSwitching(t, buildSwitching(t, onModule), c.NameServers()[0], c.Addr("broker-a"), c.Addr("broker-b"))
}

// observations are values by name.
type observations map[string]string

// readSwitching returns what each scenario must observe with one build.
func readSwitching(t *testing.T, build string) map[string]observations {
	text, err := os.ReadFile(filepath.Join("testdata", "switching.txt"))
	require.NoError(t, err)
	all := map[string]observations{}
	var scenario, name string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		key, value, _ := strings.Cut(line, " = ")
		switch {
		case line == "" || strings.HasPrefix(strings.TrimSpace(line), "#"):
		case line[0] == '[':
			scenario = strings.Trim(line, "[]")
			all[scenario] = observations{}
		case line[0] == '\t':
			require.Contains(t, []string{onRelease, onModule}, key[1:])
			if key[1:] == build {
				all[scenario][name] = value
			}
		case key == line:
			name = key
		default:
			all[scenario][key] = value
		}
	}
	return all
}

// homeFromEnvironment is added to package os/user. The official client keeps the answers of its
// HTTP resolver in the home directory of the account, whatever HOME says.
const homeFromEnvironment = `package user

import "os"

func init() { cache.Do(func() { cache.u = &User{HomeDir: os.Getenv("HOME")} }) }
`

// buildSwitching returns the binaries of these builds. They differ only in lines of go.mod.
func buildSwitching(t *testing.T, builds ...string) map[string]string {
	dir := t.TempDir()
	goTool := func(args ...string) string {
		var stderr bytes.Buffer
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"-C", "switching"}, args...)...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		require.NoError(t, err, "go %v\n%s", args, &stderr)
		return strings.TrimSpace(string(out))
	}
	write := func(name, text string) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		return filepath.Join(dir, name)
	}
	read := func(path string) string {
		text, err := os.ReadFile(filepath.FromSlash(path))
		require.NoError(t, err)
		return string(text)
	}
	added := map[string]string{}
	if root := goTool("env", "GOROOT"); !strings.HasPrefix(root, goTool("env", "GOMODCACHE")) { // which allows no overlays
		added[filepath.Join(root, "src", "os", "user", "home.go")] = write("home.go", homeFromEnvironment)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": added})
	require.NoError(t, err)
	binaries := map[string]string{}
	for _, build := range builds {
		binaries[build] = filepath.Join(dir, build+".exe")
		args := []string{"build", "-o", binaries[build], "-overlay", write("overlay.json", string(overlay))}
		if build == onModule {
			write("go.sum", read("../contrib/clientgo/go.sum")+read("../go.sum"))
			args = append(args, "-mod=mod", "-modfile", write("go.mod", read("switching/go.mod")+
				"replace github.com/apache/rocketmq-client-go/v2 => ../../contrib/clientgo\n"+
				"replace github.com/gorocketmq/rocketmq => ../..\n"))
		}
		goTool(args...)
	}
	return binaries
}

// runSwitching runs all scenarios with all builds at a name server and two brokers. Each is a process,
// and they run at the same time, because they mostly wait.
func runSwitching(t *testing.T, binaries map[string]string, addresses ...string) {
	expectations := map[string]map[string]observations{}
	for build, binary := range binaries {
		expectations[build] = readSwitching(t, build)
		listed, err := exec.CommandContext(t.Context(), binary).Output()
		require.NoError(t, err)
		require.ElementsMatch(t, strings.Fields(string(listed)), slices.Collect(maps.Keys(expectations[build])),
			"the scenarios of the program (A) and of testdata/switching.txt (B)")
	}
	var all sync.WaitGroup
	defer all.Wait()
	var defaultGroup sync.Mutex        // a broker may ask any member of a group about a transaction
	starting := make(chan struct{}, 3) // Apache's broker creates one topic at a time, and the official client soon gives up
	for _, scenario := range slices.Backward(slices.Sorted(maps.Keys(expectations[onModule]))) {
		for build, binary := range binaries {
			expected := expectations[build][scenario]
			starting <- struct{}{}
			started := sync.OnceFunc(func() { <-starting })
			all.Go(func() {
				defer started()
				t.Run(scenario+"/"+build, func(t *testing.T) {
					if scenario == "transactions-default" {
						started()
						defaultGroup.Lock()
						defer defaultGroup.Unlock()
					}
					prefix := strings.ReplaceAll(build, ".", "")
					got := observe(t, started, binary, append([]string{scenario, prefix}, addresses...))
					names := maps.Clone(got)
					maps.Copy(names, expected)
					for _, name := range slices.Sorted(maps.Keys(names)) {
						if got[name] != expected[name] {
							t.Errorf("%s = %s\nwant: %s", name, got[name], expected[name])
						}
					}
				})
			})
		}
	}
}

// observe runs one scenario, and calls started at each line. An observation that is made twice has both values.
func observe(t *testing.T, started func(), binary string, args []string) observations {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir, cmd.Stderr = t.TempDir(), &stderr
	cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "USERPROFILE="+cmd.Dir, "NAMESRV_ADDR=")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of its log:\n%s", stderr.Bytes()[max(0, stderr.Len()-2000):])
		}
	})
	got := observations{}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		started()
		var o struct{ Name, Value string }
		if lines.Text() == "" || !assert.NoError(t, json.Unmarshal(lines.Bytes(), &o), lines.Text()) {
			continue
		}
		if before, twice := got[o.Name]; twice {
			o.Value = fmt.Sprint(before, "; ", o.Value)
		}
		got[o.Name] = o.Value
	}
	assert.NoError(t, cmd.Wait())
	return got
}
