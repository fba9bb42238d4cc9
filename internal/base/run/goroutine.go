package run

import (
	"regexp"
	"runtime"
)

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

var goroutineLabels = regexp.MustCompile(`(?m)^(goroutine \d+ [^\n{]*\]) \{.*$`)

// Stacks returns the stacks of all goroutines, cut at about limit bytes. It leaves out their pprof labels,
// because those are the application's data, and stacks are sent to whoever asks the broker for them.
func Stacks(limit int) []byte {
	for size := min(limit, 1<<20); ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size || size >= limit {
			return goroutineLabels.ReplaceAll(buf[:n], []byte("$1:"))
		}
	}
}
