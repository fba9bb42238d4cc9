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

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A switchingBuild is a build of the programs in the directory switching.
type switchingBuild struct {
	release  string // that go.mod requires
	replaced bool   // by contrib/clientgo
}

const latestOfficial = "2.1.2"

var officialReleases = []string{"2.0.0", "2.1.0", "2.1.1", latestOfficial}

// releaseTags has the build tags for each release. 2.1.0 stands for the programs that need none of the module's.
var releaseTags = map[string]string{"2.0.0": "earlier,rocketmq_v2.0.0", "2.1.0": "earlier", "2.1.1": "earlier,rocketmq_v2.1.1"}

func (b switchingBuild) String() string {
	if b.replaced {
		return "module-" + b.release
	}
	return b.release
}

func switchingBuilds(replaced bool) (all []switchingBuild) {
	for _, release := range officialReleases {
		all = append(all, switchingBuild{release, replaced})
	}
	return all
}

func runsWithEachRelease(scenario string) bool { return strings.HasPrefix(scenario, "release-") }

// TestSwitchingBundled checks that programs for the official Go client, built with contrib/clientgo,
// observe at testbroker what they observe at Apache's servers.
func TestSwitchingBundled(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Apache("5.3.3"), testbroker.BrokerConf("enablePropertyFilter=true", "traceTopicEnable=true"),
		testbroker.TransactionCheckAfter(3*time.Second), testbroker.TransactionCheckEvery(time.Second))
	runSwitching(t, buildSwitching(t, switchingBuilds(true)...), c.NameServers()[0], c.Addr("broker-a"), c.Addr("broker-b"))
}

// observations are values by name.
type observations map[string]string

// readSwitching returns what each scenario must observe with one build.
func readSwitching(t *testing.T, build switchingBuild) map[string]observations {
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
			clients := strings.Fields(key)
			require.Subset(t, append([]string{"module"}, officialReleases...), clients)
			if slices.Contains(clients, build.release) || build.replaced && slices.Contains(clients, "module") {
				all[scenario][name] = value
			}
		case key == line:
			name = key
		default:
			all[scenario][key] = value
		}
	}
	if build.release != latestOfficial {
		maps.DeleteFunc(all, func(scenario string, _ observations) bool { return !runsWithEachRelease(scenario) })
	}
	return all
}

// homeFromEnvironment is added to package os/user. The official client keeps the answers of its
// HTTP resolver in the home directory of the account, whatever HOME says.
const homeFromEnvironment = `package user

import "os"

func init() { cache.Do(func() { cache.u = &User{HomeDir: os.Getenv("HOME")} }) }
`

// buildSwitching returns the binaries of these builds. They differ only in lines of go.mod, and in their tags.
func buildSwitching(t *testing.T, builds ...switchingBuild) map[switchingBuild]string {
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
	binaries := map[switchingBuild]string{}
	for _, build := range builds {
		binaries[build] = filepath.Join(dir, build.String()+".exe")
		args := []string{"build", "-o", binaries[build], "-overlay", write("overlay.json", string(overlay))}
		mod := strings.Replace(read("switching/go.mod"), "/v2 v"+latestOfficial, "/v2 v"+build.release, 1)
		if build.replaced {
			mod += "replace github.com/apache/rocketmq-client-go/v2 => ../../contrib/clientgo\n"
			mod += "replace github.com/gorocketmq/rocketmq => ../..\n"
		}
		write("go.sum", read("switching/go.sum")+read("../contrib/clientgo/go.sum")+read("../go.sum"))
		goTool(append(args, "-tags", releaseTags[build.release], "-mod=mod", "-modfile", write("go.mod", mod))...)
	}
	return binaries
}

// runSwitching runs all scenarios with all builds at a name server and two brokers. Each is a process,
// and they run at the same time, because they mostly wait.
func runSwitching(t *testing.T, binaries map[switchingBuild]string, addresses ...string) {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(addresses[0]), rocketmq.WithRequestTimeout(30*time.Second))
	require.NoError(t, err)
	defer client.Close(t.Context())
	expectations := map[switchingBuild]map[string]observations{}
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
	for _, scenario := range slices.Backward(slices.Sorted(maps.Keys(expectations[switchingBuild{latestOfficial, true}]))) {
		for build, binary := range binaries {
			expected, runs := expectations[build][scenario]
			if !runs {
				continue
			}
			starting <- struct{}{}
			started := sync.OnceFunc(func() { <-starting })
			all.Go(func() {
				defer started()
				t.Run(scenario+"/"+build.String(), func(t *testing.T) {
					if scenario == "release-defaults" {
						started()
						defaultGroup.Lock()
						defer defaultGroup.Unlock()
					}
					prefix := strings.ReplaceAll(build.String(), ".", "")
					if runsWithEachRelease(scenario) {
						require.NoError(t, admin.New(client).CreateTopic(t.Context(), admin.TopicConfig{Name: prefix + "_" + scenario, Queues: 2}))
						started()
					}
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
