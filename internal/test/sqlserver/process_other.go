//go:build !linux

package sqlserver

import (
	"errors"
	"os"
	"os/exec"
)

const supported = false

func confine(*exec.Cmd, string) error { return errors.ErrUnsupported }
func killAll(p *os.Process)           { _ = p.Kill() }
func quit(p *os.Process) error        { return p.Kill() }
