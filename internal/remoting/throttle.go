package remoting

import "time"

// A server stops reading from a connection that has too much under way. TCP then slows the client
// down. Unlike a refusal, that loses no one-way request and invites no retry.
const (
	// maxActive is how many requests of a connection may wait for workers or run on them.
	maxActive = 256
	// maxHeld is how many bytes its unanswered requests may use, such as long polls and sends that
	// wait for the disk.
	maxHeld = 64 << 20
	// requestCost estimates the bytes of such a request, besides what it keeps of its frame.
	requestCost = 1 << 10
)

// throttle waits until the reader may read the next request. It returns false if the connection is
// closed: the requests that are still buffered must not escape the limits.
func (c *Conn) throttle() bool {
	if c.pause > 0 {
		c.writeReplies()
		c.servePause()
	}
	if c.backlog.Load() {
		c.backlog.Store(false)
		c.writeReplies()
		_ = c.waitRoom(time.Time{}, Later)
	}
	for c.active.Load() >= maxActive || c.held.Load() >= maxHeld {
		c.writeReplies()
		select {
		case <-c.relief:
		case <-c.done:
			return false
		}
	}
	return !c.closing.Load()
}

func (c *Conn) servePause() {
	over := make(chan struct{})
	defer c.cfg.Clock.AfterFunc(c.pause, func() { close(over) }).Stop()
	c.pause = 0
	select {
	case <-over:
	case <-c.done:
	}
}

// hold counts the bytes of a request that the reader leaves unanswered.
func (c *Conn) hold(n int) {
	c.held.Add(int64(n))
	c.memory.add(n)
	c.memory.enforce()
}

// release undoes hold. It may come first, if a response is faster than the end of its handler.
func (c *Conn) release(n int) {
	c.held.Add(int64(-n))
	c.memory.add(-n)
	select {
	case c.relief <- struct{}{}:
	default:
	}
}
