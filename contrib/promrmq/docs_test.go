package promrmq_test

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(b)
}

// queries returns those of the dashboard's variables, and those of its panels with their legends.
func queries(t *testing.T) (all []string) {
	d := readDashboard(t, ".")
	for _, v := range d.Templating.List {
		if v.Type == "query" {
			all = append(all, v.Query)
		}
	}
	for _, p := range d.Panels {
		for _, q := range p.Targets {
			all = append(all, q.Expr+" "+q.LegendFormat)
		}
	}
	return all
}

func TestDashboard(t *testing.T) {
	labels := map[string][]string{}
	for _, f := range gather(t, populated()) {
		name, has := f.GetName(), []string{"namespace", "job", "instance"}
		if f.Metric[0].Histogram != nil {
			name, has = name+"_bucket", append(has, "le")
		}
		for _, l := range f.Metric[0].Label {
			has = append(has, l.GetName())
		}
		labels[name] = has
	}
	metric, word := regexp.MustCompile(`rocketmq\w+`), regexp.MustCompile(`\w+`)
	label := regexp.MustCompile(`([a-z]\w*[a-z])[=!]|by \((.*?)\)|{{(\w+)}}|, (\w+)\)$`)
	shown := map[string]bool{}
	for _, q := range queries(t) {
		require.Regexp(t, metric, q)
		for _, name := range metric.FindAllString(q, -1) {
			require.Contains(t, labels, name, q)
			shown[name] = true
			for _, use := range label.FindAllStringSubmatch(q, -1) {
				require.Subset(t, labels[name], word.FindAllString(strings.Join(use[1:], " "), -1), q)
			}
		}
	}
	require.Len(t, shown, len(labels), "the dashboard shows every metric")
}

func TestReadmeListsMetrics(t *testing.T) {
	for _, f := range gather(t, populated()) {
		require.Contains(t, read(t, "README.md"), "`"+strings.TrimPrefix(f.GetName(), prefix)+"`")
	}
}

func TestReadmeProgram(t *testing.T) {
	_, program, _ := strings.Cut(read(t, "README.md"), "```go")
	program, _, _ = strings.Cut(program, "```")
	dir := t.TempDir()
	source, bin := filepath.Join(dir, "main.go"), filepath.Join(dir, "main.exe")
	require.NoError(t, os.WriteFile(source, []byte(program), 0o600))
	out, err := exec.Command("go", "build", "-o", bin, source).CombinedOutput()
	require.NoError(t, err, "%s", out)

	cmd := exec.CommandContext(t.Context(), bin, "-listen", "127.0.0.1:0")
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+dir), t.Output()
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	url, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		res, err := http.Get(strings.TrimSpace(url))
		require.NoError(t, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Regexp(t, `(?s)consumed_messages_total.*lag_messages.*sent_messages_total`, string(body))
	}, time.Minute, 50*time.Millisecond)
}
