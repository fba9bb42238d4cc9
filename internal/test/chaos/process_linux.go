package chaos

import "syscall"

const (
	haveProcesses    = true
	sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT
)
