package explore

// Package synctest has no way to ask why its time stands still, so these functions read a dump of the goroutines.

import (
	"bytes"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
)

var bubblePattern = regexp.MustCompile(`synctest bubble \d+\b`)

// bubbleLabel returns the text that marks the goroutines of the caller's bubble in a dump.
func bubbleLabel() []byte {
	header, _, _ := bytes.Cut(debug.Stack(), []byte("\n"))
	return bubblePattern.Find(header)
}

// A stall is what a goroutine waits for that keeps package synctest from moving the time.
type stall string

const (
	notStalled stall = ""
	onMutex    stall = "a mutex that is not released"
	onSocket   stall = "a real socket; call a fake in its place, or use ManualClock"
)

// patience returns for how many seconds a stall is tolerated. A server may just be slow.
func (s stall) patience() int {
	if s == onSocket {
		return 5
	}
	return 2
}

func stallOfGoroutine(header []byte) stall {
	switch {
	case bytes.Contains(header, []byte("Mutex.")):
		return onMutex
	case bytes.Contains(header, []byte("IO wait")):
		return onSocket
	}
	return notStalled
}

// stallOf returns what a bubble waits for if none of its goroutines can run.
func stallOf(label []byte) stall {
	found := notStalled
	for header := range goroutinesOf(label) {
		s := stallOfGoroutine(header)
		if s == notStalled && !bytes.Contains(header, []byte("(durable)")) {
			return notStalled
		}
		if s != notStalled && found != onSocket {
			found = s
		}
	}
	return found
}

// othersAreBlocked reports whether only the calling goroutine of a bubble can run.
func othersAreBlocked(label []byte) bool {
	running := 0
	for header := range goroutinesOf(label) {
		if stallOfGoroutine(header) != onMutex && !bytes.Contains(header, []byte("(durable)")) {
			running++
		}
	}
	return running == 1
}

// timeCanPass reports whether no goroutine of the caller's bubble waits for a mutex, which the caller may hold.
func timeCanPass() bool { return waiterOf(bubbleLabel(), onMutex) == "" }

var callOrPause = regexp.MustCompile(`\(\*Run\)\.(callHandler|pauseUntil)\(|\.CheckTransactions\(`)

// handlerSleeps reports whether a handler, or a step that a fault has paused, waits for something other than a mutex.
func handlerSleeps(label []byte) bool {
	for header, stack := range goroutinesOf(label) {
		if stallOfGoroutine(header) != onMutex && callOrPause.Match(stack) {
			return true
		}
	}
	return false
}

// waiterOf returns the stack of a goroutine of a bubble that has the given stall, or "".
func waiterOf(label []byte, s stall) string {
	for header, stack := range goroutinesOf(label) {
		if stallOfGoroutine(header) == s {
			return fmt.Sprintf("%s\n%s", header, stack)
		}
	}
	return ""
}

// goroutinesOf yields the first line and the stack of each goroutine of a bubble.
func goroutinesOf(label []byte) func(yield func(header, stack []byte) bool) {
	dump := make([]byte, 256<<10)
	for {
		n := runtime.Stack(dump, true)
		if n < len(dump) {
			dump = dump[:n]
			break
		}
		dump = make([]byte, 4*len(dump))
	}
	return func(yield func(header, stack []byte) bool) {
		for goroutine := range bytes.SplitSeq(dump, []byte("\n\n")) {
			header, stack, _ := bytes.Cut(goroutine, []byte("\n"))
			header, _, _ = bytes.Cut(header, []byte(" {")) // The service's pprof labels could be mistaken for a state.
			if label != nil && bytes.Equal(bubblePattern.Find(header), label) && !yield(header, stack) {
				return
			}
		}
	}
}
