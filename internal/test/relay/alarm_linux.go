package relay

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

// An alarm sleeps precisely. An idle Go process waits for its timers in whole milliseconds, which
// would add up to half to a round trip of 2 ms.
type alarm struct {
	fd   uintptr
	file *os.File
}

func newAlarm() (alarm, error) {
	const monotonic = 1
	fd, _, errno := syscall.Syscall(syscall.SYS_TIMERFD_CREATE, monotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return alarm{}, os.NewSyscallError("timerfd_create", errno)
	}
	return alarm{fd, os.NewFile(fd, "timerfd")}, nil
}

func (a alarm) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	spec := struct{ interval, value syscall.Timespec }{value: syscall.NsecToTimespec(int64(d))}
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, a.fd, 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0); errno != 0 {
		return os.NewSyscallError("timerfd_settime", errno)
	}
	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err
}

func (a alarm) close() { _ = a.file.Close() }
