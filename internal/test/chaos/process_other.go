//go:build !linux

package chaos

import "syscall"

// Members only run as processes on Linux, where each can have a loopback address of its own.
const (
	haveProcesses    = false
	sigStop, sigCont = syscall.Signal(0), syscall.Signal(0)
)
