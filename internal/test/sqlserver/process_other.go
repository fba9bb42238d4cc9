//go:build !linux

package sqlserver

import (
	"errors"
	"os/exec"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

const supported = false

func confine(*exec.Cmd, string) error { return errors.ErrUnsupported }
func killChildren(*proc.Process)      {}
