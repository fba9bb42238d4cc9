//go:build unix

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

var (
	messageID = regexp.MustCompile(`\b[0-9A-F]{32,}\b`)
	address   = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	// Ids of messages and clients, addresses, times, durations and rates.
	varying = regexp.MustCompile(messageID.String() + `|\S+@\d+#\w+|` + address.String() + `|[\d-]{10} [\d:.]{12}|\b\d[\d.m]*s\b|\b\d+\.\d\b`)
	spaces  = regexp.MustCompile(` +`)
	// Brokers index a message just after they have acknowledged it, so these may have to be repeated.
	query = regexp.MustCompile(`^rmq (lag|msg|dlq list) `)
)

func normalize(output string) string {
	return spaces.ReplaceAllString(varying.ReplaceAllString(strings.TrimSpace(output), "*"), " ")
}

// TestTour runs the tour of docs/reference/CLI.md in a shell, and compares the output.
func TestTour(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/CLI.md")
	require.NoError(t, err)
	var steps []string
	for _, block := range regexp.MustCompile("(?s)```console(\n.*?)```").FindAllSubmatch(page, -1) {
		steps = append(steps, strings.Split(string(block[1]), "\n$ ")[1:]...)
	}
	require.Greater(t, len(steps), 8)
	self, err := os.Executable()
	require.NoError(t, err)
	install(t, self)

	line, want, _ := strings.Cut(steps[0], "\n")
	got, _ := startDevProcess(t, line)
	require.Equal(t, normalize(want), normalize(strings.ReplaceAll(got, " -n "+os.Getenv("NAMESRV_ADDR"), "")))

	var ids []string // pairs of an id on the page and that of this run
	for _, step := range steps[1:] {
		line, want, _ := strings.Cut(strings.NewReplacer(ids...).Replace(step), "\n")
		got := runStep(t, line, want)
		if strings.HasPrefix(line, "rmq send") {
			for i, id := range messageID.FindAllString(want, -1) {
				ids = append(ids, id, messageID.FindAllString(got, -1)[i])
			}
		} else {
			require.Equal(t, messageID.FindAllString(want, -1), messageID.FindAllString(got, -1), line)
		}
	}
}

func runStep(t *testing.T, line, want string) string {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for begin := time.Now(); ; {
		out, err := exec.CommandContext(ctx, "sh", "-c", "exec "+line).CombinedOutput()
		if got := normalize(string(out)); got == normalize(want) || !query.MatchString(line) || time.Since(begin) > patience/4 {
			require.NoError(t, err, "%s\n%s", line, out)
			require.Equal(t, normalize(want), got, line)
			return string(out)
		}
	}
}

// install makes a program the command rmq, and hides the settings of the user.
func install(t *testing.T, program string) {
	dir := t.TempDir()
	require.NoError(t, os.Symlink(program, filepath.Join(dir, "rmq")))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("RMQ_CONFIG", filepath.Join(dir, "contexts.json"))
	t.Setenv("RMQ_ACCESS_KEY", "")
	t.Setenv("RMQ_SECRET_KEY", "")
	t.Setenv("RMQ_TEST_MAIN", "1")
	t.Setenv("GORACE", "atexit_sleep_ms=0")
}

// startDevProcess runs "rmq dev" on free ports, waits until it is ready, and sets NAMESRV_ADDR.
func startDevProcess(t *testing.T, line string) (output string, stop func()) {
	args := split(line + freePorts)
	cmd := exec.Command(args[0], args[1:]...)
	var log strings.Builder
	cmd.Stderr = &log
	p := proc.Serve(t, cmd, "rmq tail")
	stop = sync.OnceFunc(func() {
		assert.NoError(t, p.Signal(os.Interrupt))
		assert.NoError(t, p.Wait(), "%s", &log)
	})
	t.Cleanup(stop)
	output = p.Output()
	t.Setenv("NAMESRV_ADDR", address.FindString(output))
	return output, stop
}
