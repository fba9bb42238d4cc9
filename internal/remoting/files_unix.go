//go:build unix

package remoting

import (
	"math"
	"syscall"
)

// maxOpenFiles returns how many files and sockets the process may have.
func maxOpenFiles() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur) // signed on some systems
}
