package testbroker

import (
	"slices"
	"time"
)

const (
	reorderWindow = time.Millisecond
	maxReordered  = 64 // frames; virtual time stands still while a client keeps sending
	// After this many requests in a row that had no company, only one in as many waits for it. That keeps
	// synchronous clients fast.
	loneRequests = 8
)

// reversal is the input of a connection that waits to be overtaken. The thread pools of Apache's brokers
// sometimes swap requests. Here those that arrive within reorderWindow are handled in reverse, so that a test notices.
type reversal struct {
	frames  [][]byte
	waiting bool // a timer will release them
	lone    int  // frames in a row that were released alone
}

// reorders reports whether the frames of a direction go through c.reversal.
func (c *tapConn) reorders(w *direction) bool {
	return c.t.reorder && c.inspect && w == &c.directions[in]
}

// scheduleRelease decides when the server gets the waiting frames. The caller holds mu.
func (c *tapConn) scheduleRelease() {
	r := &c.reversal
	switch n := len(r.frames); {
	case n >= maxReordered || c.directions[in].err != nil:
		c.release()
	case n == 0 || r.waiting:
	case n == 1 && r.lone > loneRequests && r.lone%loneRequests != 0:
		c.release()
	default:
		r.waiting = true
		c.afterFunc(reorderWindow, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			r.waiting = false
			c.release()
			c.wakeReader()
		})
	}
}

// release passes the waiting frames to the server, the newest first. The caller holds mu.
func (c *tapConn) release() {
	r, w := &c.reversal, &c.directions[in]
	for _, frame := range slices.Backward(r.frames) {
		w.ready = append(w.ready, frame...)
	}
	r.lone++
	if len(r.frames) != 1 {
		r.lone = 0
	}
	r.frames = nil
}
