// Package proc runs the child processes of tests and benchmarks. On Linux, a child is killed when its
// parent ends, so that it does not outlive a test that panics or times out.
//
// The package imports only the standard library, because bench/compare.sh copies it into older commits.
package proc

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Process is a child that has been started. Its methods are safe for concurrent use.
type Process struct {
	// Pid is the id of the process.
	Pid int

	cmd    *exec.Cmd
	waiter sync.WaitGroup
	done   chan struct{}
	err    error // valid once done is closed

	log     string        // the file with the output, if there is one
	printed chan struct{} // wakes Await when stdout has grown
	mu      sync.Mutex
	stdout  strings.Builder
}

// Start starts cmd, and keeps its standard output for [Process.Output]. If cmd.Stdout is set, it gets
// the output too; a file or pipe gets it alone.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{cmd: cmd, done: make(chan struct{}), printed: make(chan struct{}, 1)}
	if cmd.Stdout == nil {
		cmd.Stdout = io.Discard
	}
	if _, isFile := cmd.Stdout.(*os.File); !isFile {
		cmd.Stdout = io.MultiWriter(cmd.Stdout, Lines(p.keep))
	}
	dieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.Pid = cmd.Process.Pid
	p.waiter.Go(func() {
		p.err = cmd.Wait()
		close(p.done)
	})
	return p, nil
}

// StartLogged starts cmd with both streams in the file log, which it creates or empties. The child
// writes to the file itself, so a line can be read as soon as it is printed.
func StartLogged(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer file.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = file, file
	p, err := Start(cmd)
	if err != nil {
		return nil, err
	}
	p.log = log
	return p, nil
}

// StartReady is [Start] followed by [Process.Await]. It kills a process that is not ready within limit.
func StartReady(ctx context.Context, cmd *exec.Cmd, ready string, limit time.Duration) (*Process, error) {
	p, err := Start(cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := p.Await(ctx, ready); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// Serve is [StartReady] for a test, with a limit of a minute. The process is killed when the test ends.
func Serve(tb testing.TB, cmd *exec.Cmd, ready string) *Process {
	tb.Helper()
	p, err := StartReady(tb.Context(), cmd, ready, time.Minute)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(p.Kill)
	return p
}

func (p *Process) keep(line string) {
	p.mu.Lock()
	p.stdout.WriteString(line + "\n")
	p.mu.Unlock()
	select {
	case p.printed <- struct{}{}:
	default:
	}
}

// Output returns the log so far, or without a log the complete lines of the standard output.
func (p *Process) Output() string {
	if p.log != "" {
		text, _ := os.ReadFile(p.log) // StartLogged has created it
		return string(text)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stdout.String()
}

// Await returns the first complete line of the output that contains text, which may be empty. It fails if
// the process or ctx ends before such a line.
func (p *Process) Await(ctx context.Context, text string) (string, error) {
	for {
		ended := p.Ended() // Check this first: the output of a process that has ended is complete.
		for line := range strings.Lines(p.Output()) {
			if strings.Contains(line, text) && strings.HasSuffix(line, "\n") {
				return strings.TrimSpace(line), nil
			}
		}
		if ended {
			return "", fmt.Errorf("%s has ended without a line with %q: %v", p.cmd.Path, text, p.cmd.ProcessState)
		}
		select {
		case <-p.printed:
		case <-p.done:
		case <-time.After(20 * time.Millisecond): // No event announces that a log has grown.
		case <-ctx.Done():
			return "", fmt.Errorf("%s has printed no line with %q: %w", p.cmd.Path, text, ctx.Err())
		}
	}
}

// Done is closed when the process has ended and its output has been copied.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether [Process.Done] is closed.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Wait waits for the end, and returns the result of [exec.Cmd.Wait]. It may be called repeatedly.
func (p *Process) Wait() error {
	p.waiter.Wait()
	return p.err
}

// Signal sends a signal. It fails if the process has ended.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill sends SIGKILL, and waits for the end. It does nothing if p is nil or has ended.
func (p *Process) Kill() {
	if p != nil {
		_ = p.Signal(os.Kill)
		p.waiter.Wait()
	}
}

// Stop sends a signal, and returns the result of [Process.Wait]. If the process has not ended within
// limit, Stop kills it and fails.
func (p *Process) Stop(signal os.Signal, limit time.Duration) error {
	_ = p.Signal(signal) // it may have ended
	select {
	case <-p.done:
		return p.Wait()
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("%s has not ended within %v of the signal %q", p.cmd.Path, limit, signal)
	}
}

// Lines returns a writer that calls f with each complete line, without its newline.
func Lines(f func(line string)) io.Writer { return &lineWriter{f: f} }

type lineWriter struct {
	f    func(string)
	rest string
}

// Write implements io.Writer.
func (w *lineWriter) Write(b []byte) (int, error) {
	lines := strings.Split(w.rest+string(b), "\n")
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.f(line)
	}
	return len(b), nil
}
