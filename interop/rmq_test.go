//go:build interop

package interop

import (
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

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
)

// rmqRunner runs the command line tool against a cluster.
type rmqRunner struct {
	t        *testing.T
	bin      string
	env      []string
	commands int
}

// do runs a command once. Its output, followed by its exit status if that is not 0, must
// match the pattern. do returns the match.
func (r *rmqRunner) do(line, pattern string) string {
	r.t.Helper()
	return r.repeat(0, line, pattern)
}

// see repeats a query, because brokers index messages and register topics in the background.
func (r *rmqRunner) see(line, pattern string) {
	r.t.Helper()
	r.repeat(time.Minute, line, pattern)
}

func (r *rmqRunner) repeat(limit time.Duration, line, pattern string) string {
	r.t.Helper()
	r.commands++
	var out, match string
	matches := eventually.Within(limit, eventually.Every(200*time.Millisecond), func() bool {
		var err error
		out, err = r.run(line)
		if err != nil {
			out += err.Error()
		}
		match = regexp.MustCompile(pattern).FindString(out)
		return match != "" && (err != nil) == strings.HasPrefix(pattern, "exit status")
	})
	if !matches {
		r.t.Fatalf("rmq %s: want %s, got:\n%s", line, pattern, out)
	}
	return match
}

func (r *rmqRunner) run(line string) (string, error) {
	cmd := exec.Command("sh", "-c", `exec "$0" --timeout 30s `+line, r.bin)
	cmd.Env = r.env
	return output(r.t, patience, cmd)
}

// grow adds a queue to a topic that has one, and returns how many it has then. Other tests change topics at the same
// time, so Apache's name server may ignore the change. Only a different one helps then, as in [trial.resize].
func (r *rmqRunner) grow(topic string) (queues string) {
	r.t.Helper()
	out, err := r.run("topic update " + topic + " -q 2")
	if strings.Contains(out, "does not list it yet") {
		r.do("topic update "+topic+" -q 3", "Changed")
		return "3"
	}
	r.commands++
	require.NoError(r.t, err, out)
	require.Contains(r.t, out, "Changed")
	return "2"
}

// commandLine follows messages through a topic and a group with rmq.
func commandLine(t *testing.T, version string, c *cluster) {
	r := &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq")}
	r.env = []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + c.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}

	// A server has 3 s to describe itself, which a cold JVM on a busy machine can miss.
	r.see("cluster list", c.broker+" +MASTER +"+version)
	r.see("cluster status", "No problems")
	r.do("cluster config set "+c.called()+" traceOn=true", "Changed")
	r.do("cluster config get "+c.called()+" traceOn", "traceOn=true")
	r.do("topic create Rmq -q 1", "has 1 queue")
	id := r.do("send Rmq first -k k1 -t paid", "[0-9A-F]{32,}")
	r.do("send Rmq second third -p n=2", "offset 2")
	r.do("tail Rmq --from 1h -c 3 --raw", "^first\nsecond\nthird\n$")
	r.see("msg find Rmq k1", id)
	r.do("msg get "+id, "Body: +first")
	r.do("msg list Rmq --last 1 -o json", `"body":"third"`)

	r.do("consume Rmq -g rmq -c 1 --max-attempts 1 --exec 'echo declined >&2; exit 1'", "Attempt 1 of "+id)
	r.see("lag rmq", `Lag: +2\nBehind: +\d`)
	r.see("lag", "\nrmq +2 ")
	r.see("dlq list rmq", id)
	r.see("dlq reasons", `\n1 +rmq .*declined`)
	r.see("group list", `\nrmq .* \d\S*s +1 .*1 dead in 10m; error .*declined`)
	r.do("dlq resend rmq --all", "Resent 1 ")
	r.do("consume Rmq -g rmq -c 3", id)
	r.see("msg history --topic Rmq "+id, "(?s)failed.*declined.*dead-lettered.*resent.*succeeded")
	r.do("consume Rmq -g rmq_sql -c 1 --raw --sql 'n = 2'", "second")

	consolePages(t, c, id)

	file := filepath.Join(t.TempDir(), "Rmq.jsonl")
	r.do("topic create RmqCopy -q 1", "has 1 queue")
	r.do("topic export Rmq "+file, "Exported 3 ")
	r.do("topic import RmqCopy "+file, "Imported 3 ")
	r.do("topic copy Rmq RmqCopy --tag paid", "Copied 1 ")
	r.see("topic export RmqCopy", `(?s)"tag":"paid","keys":\["k1"\],"body":"first".*"properties":\{"n":"2"\},"body":"second".*"third".*"first"`)

	r.do("group reset rmq Rmq --to earliest -y", " 0 +3 +0\n")
	r.do("group clone rmq Rmq --to rmq_copy -y", " 0 +\\S+ +0\n")
	r.do("group reset rmq_copy Rmq --queue 0 --to 1 -y", " 0 +0 +1\n")
	r.do("group skip rmq_copy Rmq -y", " 0 +1 +3\n")
	r.do("group update rmq --max-retries 3", "Saved")
	r.see("group describe rmq", "(?s)Max retries: +3\n.*Lag: +3\n")
	r.see("top Rmq --once", `\nRmq +\S+ +3\n`)
	queues := r.grow("Rmq")
	r.do("topic list", "\nRmq +"+queues+" ")
	r.do("topic describe Rmq", "Messages: +3")
	r.do("bench -c 200 --senders 4 --queues 2", "receive +200 ")
	r.do("group delete rmq rmq_copy rmq_sql -y", "Deleted")
	r.do("topic delete Rmq RmqCopy -y", "Deleted")
	r.see("topic describe Rmq", "exit status 4")
	pairing("rmq", c.name, "commands %d as expected %[1]d", r.commands)
}

// consolePages checks that the console shows what commandLine has done.
func consolePages(t *testing.T, c *cluster, id string) {
	s, err := console.Start(t.Context(), console.Config{Addr: "127.0.0.1:0", ClientOptions: []rocketmq.Option{
		rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience),
	}})
	require.NoError(t, err)
	defer s.Close(t.Context())
	pages := map[string]string{
		"/": c.broker, "/topics?q=Rmq": "/topics/Rmq", "/topics/Rmq": c.called(), "/topics/Rmq/messages": "third", "/topics/Rmq/groups": "rmq_sql",
		"/groups?q=rmq": "rmq_sql", "/groups/rmq": "Rmq", "/groups/rmq/dead-letters": "declined",
		"/search?topic=Rmq&q=k1": "first", "/topics/Rmq/messages/" + id: "declined",
	}
	for path, want := range pages {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			resp, err := http.Get(s.URL() + path)
			require.NoError(t, err)
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Contains(t, string(page), want)
			require.NotContains(t, string(page), `"notice bad" role="alert"`)
		}, time.Minute, 200*time.Millisecond, path)
	}
	pairing("console", c.name, "pages %d as expected %[1]d", len(pages))
}
