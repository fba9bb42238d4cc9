package client

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// The first two add up to less than the default timeout of an attempt, so they do not delay the retry of a lost request.
const (
	// probeAfter is how long a request waits before brokers are probed. A response to a request that was sent
	// sooner proves nothing: it may have overtaken the first just before a pause.
	probeAfter = 300 * time.Millisecond
	// catchUpTime is how long a broker may take after a pause to respond to the requests that have waited.
	catchUpTime = 500 * time.Millisecond
	// proxyTimeout is how long Apache's proxy waits for a broker.
	proxyTimeout = 3 * time.Second
	// lastAttemptTime is kept for another attempt if it cannot be found out whether a broker responds.
	lastAttemptTime = 300 * time.Millisecond
	// guessGap is the least time between two such attempts at a broker. During a pause, each stores a duplicate.
	guessGap = 100 * time.Millisecond
	// guessHolds is how long later requests go by the outcome of that attempt.
	guessHolds = 30 * time.Second
)

// A LossCheck tells a lost request from one that waits at a paused broker. If a request that stores a message were
// repeated during a pause, the message would be stored twice. So the request is given up only when its broker has
// responded to a later one, or when another broker that could take the message has.
//
// A proxy passes on no probe over gRPC, or without the permission Get. Then only other sends show that a broker responds.
//
// A LossCheck is not safe for concurrent use. The zero value leaves the request to its deadline.
type LossCheck struct {
	Topic  string
	Target *Liveness
	// Alternatives are the brokers to which the message may move. They may include Target.
	Alternatives []*Liveness
	// Ambiguous says that Target is a link with several brokers behind it.
	Ambiguous bool
	// Until is when the caller gives up.
	Until time.Time

	since         time.Time // responses count if their request was sent from here on
	heardAt       time.Time // when the first of them was noticed
	targetHeardAt time.Time // the same for Target alone
	guesses       bool      // the request is one of the few that are repeated blindly
}

// Check decides whether the request keeps waiting, and probes the brokers as needed. It does not block.
// It is to be called at short intervals from the time of the request.
func (c *LossCheck) Check(now time.Time) remoting.Decision {
	if c.Target == nil || !now.Before(c.Until) {
		return remoting.ByDeadline
	}
	if c.since.IsZero() {
		c.since = now.Add(probeAfter)
	}
	switch {
	case now.Before(c.since):
	case c.guesses:
		return remoting.ByDeadline
	case c.anyResponds():
		if c.heardAt.IsZero() {
			c.heardAt = now
		}
		if !c.Responds(c.Target) {
			c.probe(c.Target, now)
		} else if c.targetHeardAt.IsZero() {
			c.targetHeardAt = now
		}
		if now.Sub(c.heardAt) >= catchUpTime || c.followsGuess(now) {
			return remoting.ByDeadline
		}
	case c.mustGuess(now) && c.Target.advance(&c.Target.lastGuess, now, guessGap):
		c.guesses = true
		c.Target.advance(&c.Target.guessed, now, guessHolds)
		return remoting.ByDeadline
	default:
		c.heardAt = time.Time{}
		c.probe(c.Target, now)
		for _, other := range c.Alternatives {
			c.probe(other, now)
		}
	}
	return remoting.KeepWaiting
}

// Responds reports whether a broker has responded since the request has been overdue.
func (c *LossCheck) Responds(l *Liveness) bool {
	if l == c.Target && c.Ambiguous && len(c.Alternatives) == 0 {
		return false // the response may be from another broker than that of the message
	}
	if l == c.Target && c.Ambiguous && l.reached(&l.guessed, c.since.Add(-guessHolds)) && l.responded.Load() >= l.guessed.Load() {
		return true // one broker behind the link has been silent for long, and another one has responded since
	}
	// Another proxy is worth trying if that of the request is silent itself.
	return l.reached(&l.responded, c.since) || c.hidden(l) && !c.hidden(c.Target)
}

// Silent reports whether a broker has left the probes since then unanswered.
func (c *LossCheck) Silent(l *Liveness) bool {
	return l.reached(&l.probed, c.since) && !c.Responds(l) && !c.hidden(l)
}

// Pin is called if the message turns out to stay with its broker.
func (c *LossCheck) Pin() {
	c.Alternatives = nil
	c.guesses = c.guesses && !c.Target.r.IsLink(c.Target.addr)
	c.heardAt = c.targetHeardAt
}

func (c *LossCheck) anyResponds() bool {
	if slices.ContainsFunc(c.Alternatives, c.Responds) {
		return true
	}
	return c.Responds(c.Target)
}

// hidden reports whether a proxy answers the probes of a broker itself.
func (c *LossCheck) hidden(l *Liveness) bool { return l.reached(&l.proxyResponded, c.since) }

func (c *LossCheck) probe(l *Liveness, now time.Time) {
	if !c.hidden(l) {
		l.probeSoon(c.Topic, now)
	}
}

// followsGuess reports whether the request has little time left, and the blind attempt of another one has got through.
func (c *LossCheck) followsGuess(now time.Time) bool {
	l := c.Target
	return c.mustGuess(now) && l.reached(&l.lastGuess, c.since) && l.responded.Load() >= l.lastGuess.Load()
}

// mustGuess reports whether to try again although no broker can be probed. That is put off for as long as possible.
// gRPC loses no response, so there it only makes sense if the message can move.
func (c *LossCheck) mustGuess(now time.Time) bool {
	if !c.hidden(c.Target) || c.Target.r.IsLink(c.Target.addr) && len(c.Alternatives) == 0 {
		return false
	}
	return now.Sub(c.since) >= proxyTimeout || c.Until.Sub(now) <= lastAttemptTime
}
