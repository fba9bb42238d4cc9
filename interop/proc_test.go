//go:build interop

package interop

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// patience is the limit for every wait. The machine may be slow, and only failing tests
// use all of it.
const patience = 3 * time.Minute

// A server is a process that runs until the test ends.
type server struct {
	*proc.Process
	name string
	log  string // file with its output
}

// startServer starts cmd and waits until a line with the text ready is in its
// output. The process is ended when t ends, if stop has not been called.
func startServer(t *testing.T, name, ready string, cmd *exec.Cmd) (s *server, readyLine string) {
	t.Helper()
	log := filepath.Join(newDir(t, name), "output.log")
	p, err := proc.StartLogged(cmd, log)
	require.NoError(t, err, name)
	s = &server{p, name, log}
	t.Cleanup(func() {
		if err := s.stop(); t.Failed() {
			t.Logf("%s ended: %v; the end of its output:\n%s", name, err, s.tail(30))
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	readyLine, err = s.Await(ctx, ready)
	require.NoError(t, err, name)
	return s, readyLine
}

// stop asks the process to end, waits for it, and returns its result.
func (s *server) stop() error { return s.Stop(syscall.SIGTERM, patience) }

// kill ends the process at once, as kill -9 does. The process must be running.
func (s *server) kill(t *testing.T) {
	t.Helper()
	require.NoError(t, s.Signal(os.Kill))
	<-s.Done()
}

// killAtEnd is for brokers whose store nobody reads afterwards. Those of 5.3.3 can take 40 s
// to shut down, because they wait for each of their idle POP threads in turn.
func (s *server) killAtEnd(t *testing.T) { t.Cleanup(s.Kill) }

func (s *server) tail(n int) string { return end(quiet(s.Output()), n) }

// end returns the last n lines of a text.
func end(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// output runs a program to its end, at most limit long, and returns what it
// wrote to both streams.
func output(t *testing.T, limit time.Duration, cmd *exec.Cmd) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var buf bytes.Buffer
	c := exec.CommandContext(ctx, cmd.Path, cmd.Args[1:]...)
	c.Dir, c.Env = cmd.Dir, cmd.Env
	c.Stdout, c.Stderr = &buf, &buf
	c.WaitDelay = 5 * time.Second
	err := c.Run()
	if ctx.Err() != nil {
		err = fmt.Errorf("not done after %v: %w", limit, err)
	}
	return buf.String(), err
}

// javaInfo matches what Java 4.9 logs in the background, even after a program has printed its result.
var javaInfo = regexp.MustCompile(`(?m)^[\d:.]+ \[[^]]+\] INFO +Rocketmq.*$`)

// lastLine returns the last line of text that is neither empty nor such a log line.
func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(javaInfo.ReplaceAllString(text, "")), "\n")
	return strings.TrimSpace(lines[len(lines)-1])
}
