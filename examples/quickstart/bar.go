package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"
)

// A bar shows progress on a terminal. Anywhere else it prints nothing.
type bar struct {
	w     io.Writer // nil: not a terminal
	total int
	began time.Time
	next  time.Time // of the next update
}

func newBar(w io.Writer, total int) *bar {
	if !terminal(w) {
		w = nil
	}
	return &bar{w: w, total: total, began: time.Now()}
}

func terminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// set updates the line, at most ten times a second.
func (b *bar) set(n int64) {
	now := time.Now()
	if b.w == nil || now.Before(b.next) {
		return
	}
	b.next = now.Add(100 * time.Millisecond)
	rate := float64(n) / now.Sub(b.began).Seconds()
	_, _ = fmt.Fprintf(b.w, "\r\033[Kconsumed %d of %d messages, %.0f msg/s", n, b.total, rate)
}

// finish clears the line.
func (b *bar) finish() {
	if b.w != nil {
		_, _ = fmt.Fprint(b.w, "\r\033[K")
	}
}
