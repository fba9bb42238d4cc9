package run

import "runtime"

// GoroutineID returns the number that the calling goroutine has in stack traces. It overwrites buf.
func GoroutineID(buf *[32]byte) (id uint64) {
	for _, c := range buf[len("goroutine "):runtime.Stack(buf[:], false)] {
		if c < '0' || c > '9' {
			break
		}
		id = id*10 + uint64(c-'0')
	}
	return id
}
