//go:build unix

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// processLimit is how long a process may take to start or to stop.
const processLimit = 2 * time.Minute

type process struct {
	cmd   *exec.Cmd
	input io.Writer
	ended chan struct{} // closed when all its output has been read
}

// start returns when a process has printed a line with the text ready. onLine, unless it is nil, gets each line.
func start(ctx context.Context, cmd *exec.Cmd, ready string, onLine func(string)) (*process, error) {
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, input: input, ended: make(chan struct{})}
	isReady := make(chan struct{})
	noteReady := sync.OnceFunc(func() { close(isReady) })
	go func() {
		defer close(p.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if strings.Contains(lines.Text(), ready) {
				noteReady()
			}
			if onLine != nil {
				onLine(lines.Text())
			}
		}
		_ = cmd.Wait()
	}()
	select {
	case <-isReady:
		return p, nil
	case <-p.ended:
	case <-ctx.Done():
	case <-time.After(processLimit):
	}
	p.stop(syscall.SIGKILL)
	return nil, fmt.Errorf("%v has not started: %v", cmd.Args, cmd.ProcessState)
}

// stop sends a signal and waits for the end of the process. p may be nil.
func (p *process) stop(signal syscall.Signal) {
	if p == nil {
		return
	}
	_ = p.cmd.Process.Signal(signal) // it may have ended
	kill := time.AfterFunc(processLimit, func() { _ = p.cmd.Process.Kill() })
	defer kill.Stop()
	<-p.ended
}
