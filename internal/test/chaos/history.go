package chaos

import (
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// history is what the clients of a round have done and seen.
type history struct {
	mu         sync.Mutex // guards the fields below while the load runs
	sends      []*send    // in the order of their calls
	byBody     map[string]*send
	deliveries map[string][]delivery // by consumer group, in the order of handling
	keyEvents  []keyEvent            // in the order in which they happened
	offsets    []offsetOp            // of one client, in order
	locks      []porcupine.Operation
}

type outcome int

const (
	pending      outcome = iota
	acknowledged         // the message must be delivered
	unknown              // it may be
	aborted              // it must not be: a transaction was rolled back, a timer was recalled, or a request was refused
)

type position struct {
	queue  int
	offset int64
}

type send struct {
	body         string // unique
	producer     string
	key          string // orders the messages that have it; may be empty
	outcome      outcome
	at           *position // nil unless the answer says where consumers find the message
	storeHost    string    // of the member that has acknowledged it, if at is set
	err          error
	begun, ended time.Time
}

type delivery struct {
	body  string
	at    *position // nil for a copy from a retry topic
	delay time.Duration
}

// offsetOp is a commit of a consumer offset, or a read at a member that has just proved that it leads.
type offsetOp struct {
	read    bool
	offset  int64
	outcome outcome // of a commit
}

// replica is the committed part of a member's store at the end of a round.
type replica struct {
	name     string
	log      []byte
	messages map[position]string // bodies, read through the consume queues
}

func newHistory() *history {
	return &history{byBody: map[string]*send{}, deliveries: map[string][]delivery{}}
}

func (h *history) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *history) begin(producer, key, body string) *send {
	s := &send{producer: producer, key: key, body: body, begun: time.Now()}
	h.locked(func() { h.sends, h.byBody[body] = append(h.sends, s), s })
	return s
}

func (h *history) end(s *send, o outcome, at *position, err error) {
	h.locked(func() { s.outcome, s.at, s.err, s.ended = o, at, err, time.Now() })
}

// unhandled returns the messages, acknowledged by the given time, that each consumer group has not got.
func (h *history) unhandled(by time.Time) map[string][]*send {
	h.mu.Lock()
	defer h.mu.Unlock()
	missing := map[string][]*send{}
	for group, list := range h.deliveries {
		got := make(map[string]bool, len(list))
		for _, d := range list {
			got[label(d.body)] = true
		}
		for _, s := range h.sends {
			if s.outcome == acknowledged && !s.ended.After(by) && !got[label(s.body)] {
				missing[group] = append(missing[group], s)
			}
		}
	}
	return missing
}

// nextAck returns when the first synchronous send that began after t was acknowledged. An earlier
// one would not do: its answer may have been on the way.
func (h *history) nextAck(t time.Time) (at time.Time, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := len(h.sends) - 1; i >= 0 && h.sends[i].begun.After(t); i-- {
		if s := h.sends[i]; s.producer == syncProducer && s.outcome == acknowledged {
			at, ok = s.ended, true
		}
	}
	return at, ok
}

// errorsSince returns the errors of the sends that have ended since t.
func (h *history) errorsSince(t time.Time) (errs []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.sends {
		if s.err != nil && !s.ended.Before(t) {
			errs = append(errs, s.err)
		}
	}
	return errs
}

// handledUpTo returns the offset after the newest message that the push consumer has got from a queue.
func (h *history) handledUpTo(queue int) (offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.deliveries[pushGroup] {
		if d.at != nil && d.at.queue == queue {
			offset = max(offset, d.at.offset+1)
		}
	}
	return offset
}
