package chaos

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

// buildBroker returns the path of a new rmqbroker.
func buildBroker(t *testing.T, flags ...string) string {
	program := filepath.Join(t.TempDir(), "rmqbroker")
	cmd := exec.Command("go", append([]string{"build", "-o", program}, flags...)...)
	cmd.Dir = "../../../cmd/rmqbroker"
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

// process runs a member as rmqbroker.
type process struct {
	c       *cluster
	m       *member
	dir     string
	running *proc.Process
}

func (p *process) storeDir() string { return filepath.Join(p.dir, "store") }

func (p *process) start() {
	t, conf := p.c.t, filepath.Join(p.dir, "broker.conf")
	require.NoError(t, os.WriteFile(conf, []byte(p.m.conf), 0o600))
	cmd := exec.Command(p.c.program, "-v", "-c", conf, "-store", p.storeDir(), "-listen", p.m.addr, "-n", p.c.nameServer)
	cmd.Stderr = p.c.output.prefixed(p.m.name + " ")
	var err error
	p.running, err = proc.Start(cmd)
	require.NoError(t, err)
	defer p.killIfStuck().Stop()
	_, err = p.running.Await(context.Background(), "")
	require.NoError(t, err, "%s has not started", p.m.name)
}

// killIfStuck makes the process print its goroutines and exit, unless the timer is stopped.
func (p *process) killIfStuck() *time.Timer {
	running := p.running
	return time.AfterFunc(patience, func() { _ = running.Signal(syscall.SIGQUIT) })
}

// signal ignores a process that has exited; kill and terminate report that.
func (p *process) signal(s syscall.Signal) { _ = p.running.Signal(s) }

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	p.m.thaw()
	assert.EqualError(p.c.t, p.running.Wait(), "signal: killed", "%s had exited by itself", p.m.name)
}

func (p *process) terminate() error {
	p.signal(syscall.SIGTERM)
	defer p.killIfStuck().Stop()
	return p.running.Wait()
}

func (p *process) freeze() (thaw func()) {
	p.signal(sigStop)
	return func() { p.signal(sigCont) }
}

func (p *process) wipe() { require.NoError(p.c.t, os.RemoveAll(p.storeDir())) }

func (p *process) checkedStore() fs.FS {
	out, err := exec.Command(p.c.program, "store", "check", p.storeDir()).CombinedOutput()
	assert.NoError(p.c.t, err, "rmqbroker store check of %s:\n%s", p.m.name, out)
	return os.DirFS(p.storeDir())
}
