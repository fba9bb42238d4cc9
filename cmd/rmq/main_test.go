package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// patience only ends tests that would hang.
const patience = time.Minute

// TestMain runs the program itself if a test has started this binary as a process.
func TestMain(m *testing.M) {
	if os.Getenv("RMQ_TEST_MAIN") != "" {
		main()
	}
	leak.Main(m)
}

// shell runs command lines in this process.
type shell struct {
	t        *testing.T
	env      map[string]string
	stdin    string
	terminal bool
}

func newShell(t *testing.T) shell {
	return shell{t: t, env: map[string]string{"RMQ_CONFIG": filepath.Join(t.TempDir(), "rmq", "contexts.json")}}
}

// withCluster starts a cluster that has the topic orders with one queue.
func withCluster(t *testing.T, opts ...testbroker.Option) (shell, *testbroker.Cluster) {
	s, cluster := newShell(t), testbroker.New(t, append(opts, testbroker.Topic("orders", 1))...)
	s.env["NAMESRV_ADDR"] = cluster.NameServers()[0]
	p := process{getenv: func(name string) string { return s.env[name] }}
	known := p.loadRoster(target{NameServers: s.env["NAMESRV_ADDR"]}) // so that no command warns of its first look
	known.Merge(roster.Entry{Name: "broker-a", Seen: time.Now()})
	require.NoError(t, known.save())
	return s, cluster
}

func (s shell) pipe(stdin string) shell {
	s.stdin = stdin
	return s
}

var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// split returns the words of a line up to the first redirection or comment.
func split(line string) (args []string) {
	for _, word := range shellWord.FindAllString(line, -1) {
		if strings.Contains("<>|#", word) {
			break
		}
		args = append(args, strings.Trim(word, "'"))
	}
	return args
}

func (s shell) exec(ctx context.Context, root command, line string, stdout io.Writer) (code int, stderr string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var diag logtest.Log
	p := &process{
		args: split(line), getenv: func(name string) string { return s.env[name] },
		stdin: strings.NewReader(s.stdin), stdout: stdout, stderr: &diag, interactive: s.terminal, terminal: s.terminal,
	}
	code = p.run(ctx, root)
	return code, diag.String()
}

func (s shell) run(want int, line string) (stdout, stderr string) {
	s.t.Helper()
	var out strings.Builder
	code, stderr := s.exec(s.t.Context(), rootCommand(), line, &out)
	require.Equal(s.t, want, code, "rmq %s\n%s%s", line, &out, stderr)
	return out.String(), stderr
}

// ok runs a command that must succeed and print something that matches each pattern.
func (s shell) ok(line string, patterns ...string) string {
	s.t.Helper()
	out, _ := s.run(exitOK, line)
	for _, p := range patterns {
		require.Regexp(s.t, p, out, line)
	}
	return out
}

func (s shell) fails(code int, line, text string) {
	s.t.Helper()
	out, stderr := s.run(code, line)
	require.Contains(s.t, stderr, text, line)
	require.Empty(s.t, out, line)
}

func (s shell) object(line string) (v map[string]any) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal([]byte(s.ok(line+" -o json")), &v))
	return v
}

// start runs a command until stop is called. next waits for a line of its output.
func (s shell) start(line string) (next func() string, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		if code, stderr := s.exec(ctx, rootCommand(), line, w); code != exitOK {
			s.t.Errorf("rmq %s: exit code %d\n%s", line, code, stderr)
		}
	}()
	stop = func() {
		cancel()
		_, _ = io.Copy(io.Discard, r)
	}
	s.t.Cleanup(stop)
	lines := bufio.NewScanner(r)
	return func() string {
		require.True(s.t, lines.Scan(), "rmq %s has ended", line)
		return lines.Text()
	}, stop
}
