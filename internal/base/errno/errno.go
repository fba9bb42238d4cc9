// Package errno recognizes errors of the operating system. Windows never returns the constants of package syscall.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// The numbers of Windows.
const (
	errorHandleDiskFull syscall.Errno = 39
	errorDiskFull       syscall.Errno = 112
	wsaeAddrInUse       syscall.Errno = 10048
	wsaeConnAborted     syscall.Errno = 10053
	wsaeConnReset       syscall.Errno = 10054
)

// AddrInUse reports whether another socket has the address.
func AddrInUse(err error) bool {
	return errors.Is(err, syscall.EADDRINUSE) || onWindows(err, wsaeAddrInUse)
}

// PeerClosed reports whether a write has failed because the peer has closed the connection.
func PeerClosed(err error) bool {
	return errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || onWindows(err, wsaeConnReset, wsaeConnAborted)
}

// DiskFull reports whether the disk has no space left.
func DiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || onWindows(err, errorDiskFull, errorHandleDiskFull)
}

func onWindows(err error, numbers ...syscall.Errno) bool {
	number, ok := errors.AsType[syscall.Errno](err)
	return ok && runtime.GOOS == "windows" && slices.Contains(numbers, number)
}
