package sqlserver

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

const supported = true

// confine makes cmd run in dir and end with this process. The servers refuse to run as root, so
// root runs them as nobody.
func confine(cmd *exec.Cmd, dir string) error {
	const nobody = 65534
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LC_ALL=C"}
	if os.Geteuid() != 0 {
		return nil
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	return os.Chown(dir, nobody, nobody)
}

// killChildren stops p, and kills its children. In PostgreSQL, each has a process group of their own.
func killChildren(p *proc.Process) {
	if p.Signal(syscall.SIGSTOP) != nil { // so that it neither starts nor reaps any
		return
	}
	awaitStopped(p.Pid)
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Pid)) // without it, they end on their own
	for child := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	}
}

// awaitStopped waits until a SIGSTOP has taken effect. A child that the process starts before that would be missed. It
// could then wait for ever for a lock of a killed one, and keep the shared memory that the next server needs.
func awaitStopped(pid int) {
	// Only os/exec may wait for the process, and it does not report a stop.
	eventually.Within(5*time.Second, eventually.Every(time.Millisecond), func() bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		return err != nil || strings.Contains(string(status), "State:\tT") || strings.Contains(string(status), "State:\tZ")
	})
}
