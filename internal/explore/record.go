package explore

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// A record has the steps of a run, each kind in the order of their beginning.
type record struct {
	messages     []*message
	calls        []*call
	transactions []*transaction
	waits        []waitRecord

	byID   map[string]*message
	counts map[string]int // the steps so far, by their key without its number
}

// A step is what sends, calls and transactions have in common.
type step struct {
	key          string
	parent       *call // the call whose context the step has; nil outside of handlers
	nth          int   // from 1, among the steps that differ only in their number
	phase        int   // how many waits of the test had returned at its beginning
	began, ended time.Time
}

// A message is a send. Messages of other senders get one at their first delivery.
type message struct {
	step
	topic, tag string
	outbox     bool
	foreign    bool          // it was not sent through a client of the cluster
	half       bool          // it has got a decision
	delay      time.Duration // 0 unless it is a timer
	calls      []*call       // of all groups
	// returned is closed when the send has returned, and so has an id.
	returned chan struct{}
}

// A call is a call of a handler. The key of its step is the least of its keys.
type call struct {
	step
	consumer   inject.Consumer
	topic      string
	deliveries []delivery
	operations []operation // in the run without a fault
	failure    string      // the message and the error with which the handler has failed, or ""
	open       int         // transactions that have begun and not ended
	struck     bool        // by the run's fault, in itself or in a step of it
}

// A delivery is one message of a call.
type delivery struct {
	*message
	key string
	nth int // from 1, among the group's calls with the message
}

// A transaction is a database transaction of package sqlmq.
type transaction struct {
	step
	function  string // that has begun it outside of a handler
	committed bool
}

// newStep returns the next step with the given parent and label.
func (r *record) newStep(parent *call, label string, now time.Time) step {
	prefix := label
	if parent != nil {
		prefix = parent.key + " " + label
	}
	key, nth := r.nextKey(prefix)
	return step{key: key, parent: parent, nth: nth, phase: len(r.waits), began: now}
}

// nextKey adds a number to a prefix. The zeros make keys sort by that number.
func (r *record) nextKey(prefix string) (key string, nth int) {
	r.counts[prefix]++
	nth = r.counts[prefix]
	return fmt.Sprintf("%s #%06d", prefix, nth), nth
}

// label names a message by its topic and tag, as two elements of a subtest's name.
func (m *message) label() string {
	if m.tag == "" {
		return nameElement(m.topic) + "/message"
	}
	return nameElement(m.topic) + "/" + nameElement(m.tag)
}

// nameElement replaces the characters that mean something to the flag -run.
func nameElement(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '.' {
			return r
		}
		return '_'
	}, s)
}

// follows reports whether a step is a consequence of a message, through any number of handlers.
func (s *step) follows(is func(*message) bool) bool {
	if s.parent == nil {
		return false
	}
	for _, d := range s.parent.deliveries {
		if is(d.message) || d.message.follows(is) {
			return true
		}
	}
	return false
}

func (m *message) isTimer() bool { return m.delay > 0 }

// due returns about when a timer is delivered. The delay of a message in an outbox may begin a little later.
func (m *message) due() time.Time { return m.began.Add(m.delay) }

// callKey is the key of the value with which the steps of a handler find their call.
type callKey struct{}

func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}
