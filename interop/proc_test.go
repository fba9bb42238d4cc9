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

	"github.com/gorocketmq/rocketmq/internal/test/eventually"
)

// patience is the limit for every wait. The machine may be slow, and only failing tests
// use all of it.
const patience = 3 * time.Minute

// A server is a process that runs until the test ends.
type server struct {
	name string
	cmd  *exec.Cmd
	log  string        // file with its output
	done chan struct{} // closed when it has ended
	err  error         // valid once done is closed
}

// startServer starts cmd and waits until a line with the text ready is in its
// output. The process is ended when t ends, if stop has not been called.
func startServer(t *testing.T, name, ready string, cmd *exec.Cmd) (s *server, readyLine string) {
	t.Helper()
	s = &server{name: name, cmd: cmd, log: filepath.Join(newDir(t, name), "output.log"), done: make(chan struct{})}
	out, err := os.Create(s.log)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	go func() {
		s.err = cmd.Wait()
		close(s.done)
	}()
	t.Cleanup(func() {
		select {
		case <-s.done:
		default:
			_ = s.stop()
		}
		if t.Failed() {
			t.Logf("%s ended: %v; the end of its output:\n%s", name, s.err, s.tail(30))
		}
	})
	isReady := eventually.Within(patience, eventually.Every(20*time.Millisecond), func() bool {
		b, err := os.ReadFile(s.log)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if strings.Contains(line, ready) && strings.HasSuffix(line, "\n") {
				readyLine = strings.TrimSpace(line)
				return true
			}
		}
		select {
		case <-s.done:
			t.Fatalf("%s ended before it was ready: %v", name, s.err)
		default:
		}
		return false
	})
	if !isReady {
		t.Fatalf("%s: no line with %q in %v", name, ready, patience)
	}
	return s, readyLine
}

// stop asks the process to end, waits for it, and returns its result.
func (s *server) stop() error {
	_ = s.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-s.done:
		return s.err
	case <-time.After(patience):
		_ = s.cmd.Process.Kill()
		<-s.done
		return fmt.Errorf("%s did not end within %v of SIGTERM", s.name, patience)
	}
}

// kill ends the process at once, as kill -9 does.
func (s *server) kill(t *testing.T) {
	t.Helper()
	if err := s.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-s.done
}

// killAtEnd is for brokers whose store nobody reads afterwards. Those of 5.3.3 can take 40 s
// to shut down, because they wait for each of their idle POP threads in turn.
func (s *server) killAtEnd(t *testing.T) {
	t.Cleanup(func() {
		_ = s.cmd.Process.Kill() // it may have ended
		<-s.done
	})
}

func (s *server) tail(n int) string {
	b, _ := os.ReadFile(s.log)
	return end(quiet(string(b)), n)
}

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
