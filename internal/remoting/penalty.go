package remoting

import "time"

// A connection may fail to authenticate freeFailures times in a row, so that a client with a
// wrong password gets its errors at once. After that it has one attempt per failureInterval.
const (
	freeFailures    = 32
	failureInterval = 100 * time.Millisecond
)

// pace limits the rate of events. Each event adds a cost to a debt that time pays off. The
// zero value has no debt.
type pace struct{ paid time.Time }

// charge adds cost and returns the debt.
func (p *pace) charge(now time.Time, cost time.Duration) time.Duration {
	if p.paid.Before(now) {
		p.paid = now
	}
	p.paid = p.paid.Add(cost)
	return p.paid.Sub(now)
}

// Penalize records that the peer has failed to authenticate. If that happens often, the
// connection pauses before it reads the next request. The response to the current one is not
// delayed. Penalize does not block. Only a handler on the reader may call it.
func (c *Conn) Penalize() {
	c.pause = c.failures.charge(c.cfg.Clock.Now(), failureInterval) - freeFailures*failureInterval
}

// servePause writes the responses so far and waits until the pause is over.
func (c *Conn) servePause() {
	c.writeReplies()
	over := make(chan struct{})
	defer c.cfg.Clock.AfterFunc(c.pause, func() { close(over) }).Stop()
	c.pause = 0
	select {
	case <-over:
	case <-c.done:
	}
}
