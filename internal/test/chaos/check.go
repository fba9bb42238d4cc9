package chaos

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

type violation string

const (
	lost         violation = "lost"
	invented     violation = "invented"
	reordered    violation = "reordered"
	overlap      violation = "overlapping calls"
	notHandled   violation = "not handled"
	offsetBehind violation = "offsets behind"
	unequal      violation = "unequal logs"
	badLock      violation = "lock violations"
)

var violations = []violation{lost, invented, reordered, overlap, notHandled, offsetBehind, unequal, badLock}

// verdict is the result of check.
type verdict struct {
	acknowledged int
	duplicates   int // legal: a send is repeated if its answer is lost
	found        map[violation][]string
}

func (v *verdict) add(kind violation, format string, args ...any) {
	v.found[kind] = append(v.found[kind], fmt.Sprintf(format, args...))
}

// label returns a body without its padding.
func label(body string) string {
	name, _, _ := strings.Cut(body, padding)
	return name
}

// check judges a finished history.
func check(h *history, replicas []replica) verdict {
	v := verdict{found: map[violation][]string{}}
	v.checkEqual(replicas)
	v.checkStored(h, replicas[0]) // and with that the others, if they are equal
	v.checkSendOrder(h.sends, replicas[0])
	v.checkDeliveries(h, replicas[0])
	v.checkKeys(h, replicas[0])
	v.checkOffsets(h.offsets)
	v.checkLocks(h.locks)
	return v
}

func (v *verdict) checkEqual(replicas []replica) {
	first := replicas[0]
	for _, r := range replicas[1:] {
		if !bytes.Equal(first.log, r.log) {
			at := 0
			for at < min(len(first.log), len(r.log)) && first.log[at] == r.log[at] {
				at++
			}
			v.add(unequal, "the logs of %s and %s differ at byte %d", first.name, r.name, at)
		} else if !maps.Equal(first.messages, r.messages) {
			v.add(unequal, "the queues of %s (%d messages) and %s (%d) differ", first.name, len(first.messages), r.name, len(r.messages))
		}
	}
}

func (v *verdict) checkStored(h *history, r replica) {
	stored := map[string]bool{}
	for at, body := range r.messages {
		stored[body] = true
		if s := h.byBody[body]; s == nil {
			v.add(invented, "%q at %v was never sent", label(body), at)
		} else if s.outcome == aborted {
			v.add(invented, "%s at %v was rolled back or recalled", label(body), at)
		}
		if _, ok := r.messages[position{at.queue, at.offset - 1}]; !ok && at.offset > 0 {
			v.add(lost, "%s has a gap before %v", r.name, at)
		}
	}
	v.duplicates = len(r.messages) - len(stored)
	for _, s := range h.sends {
		if s.outcome != acknowledged {
			continue
		}
		v.acknowledged++
		if !stored[s.body] {
			v.add(lost, "%s lacks %s, acknowledged at %s", r.name, label(s.body), s.ended.Format(timeFormat))
		} else if s.at != nil && r.messages[*s.at] != s.body {
			v.add(lost, "%s was acknowledged for %v, where %s has %q", label(s.body), *s.at, r.name, label(r.messages[*s.at]))
		}
	}
}

// checkSendOrder compares each acknowledged send with the one before it that has the same key. If
// they overlapped in time, an earlier copy of the first counts too: its attempt has timed out, so it
// was stored in order and then once more.
func (v *verdict) checkSendOrder(sends []*send, r replica) {
	last := map[string]*send{}
	inOrder := map[string]int64{} // by key: the offset after the earliest copy of last that is in order
	for _, s := range sends {
		if s.key == "" || s.at == nil {
			continue
		}
		p, at := last[s.key], position{s.at.queue, inOrder[s.key]}
		if p != nil && (p.at.queue != s.at.queue || at.offset > s.at.offset || p.ended.Before(s.begun) && p.at.offset > s.at.offset) {
			v.add(reordered, "%s is at %v, but the later %s at %v (%s)", label(p.body), *p.at, label(s.body), *s.at, s.ended.Format(timeFormat))
		}
		for at.offset < s.at.offset && r.messages[at] != s.body {
			at.offset++
		}
		last[s.key], inOrder[s.key] = s, min(at.offset, s.at.offset)+1
	}
}

func (v *verdict) checkDeliveries(h *history, r replica) {
	for group, list := range h.unhandled(time.Now()) {
		for _, s := range list {
			v.add(notHandled, "%s never got %s, acknowledged at %s", group, label(s.body), s.ended.Format(timeFormat))
		}
	}
	stored := map[string]bool{}
	for _, body := range r.messages {
		stored[body] = true
	}
	for group, list := range h.deliveries {
		for _, d := range list {
			if !stored[d.body] || d.at != nil && r.messages[*d.at] != d.body {
				v.add(invented, "%s got %q from %v, which the log does not have there", group, label(d.body), d.at)
			}
		}
	}
	next := map[int]int64{} // an ordered consumer may repeat messages, but not skip any
	for _, d := range h.deliveries[orderedGroup] {
		if d.at == nil {
			v.add(reordered, "%s got %s from a retry topic", orderedGroup, label(d.body))
			continue
		}
		if d.at.offset > next[d.at.queue] {
			v.add(reordered, "%s got %v before offset %d", orderedGroup, *d.at, next[d.at.queue])
		}
		next[d.at.queue] = max(next[d.at.queue], d.at.offset+1)
	}
}

func (v *verdict) checkOffsets(ops []offsetOp) {
	var confirmed int64
	open := map[int64]bool{} // commits without an answer may take effect at any time
	for _, op := range ops {
		switch {
		case op.read && op.offset != confirmed && !open[op.offset]:
			v.add(offsetBehind, "the leader has offset %d after %d was confirmed", op.offset, confirmed)
		case op.outcome == acknowledged:
			confirmed = op.offset
		case op.outcome == unknown:
			open[op.offset] = true
		}
	}
}

// lockCall is the input of an operation on a lock, and lockResult its output.
type lockCall struct {
	queue  int32
	client string
	unlock bool
}

type lockResult struct{ known, granted bool }

// lockModel is the lock of one queue; its state is the holder. It has no expiry, because no fault
// lasts nearly as long as a lock.
var lockModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(holder, input, output any) (bool, any) {
		call, result := input.(lockCall), output.(lockResult)
		switch available := holder == "" || holder == call.client; {
		case !available:
			return !result.granted, holder
		case call.unlock:
			return true, ""
		default:
			return result.granted || !result.known, call.client
		}
	},
}

func (v *verdict) checkLocks(ops []porcupine.Operation) {
	byQueue := map[int32][]porcupine.Operation{}
	for _, op := range ops {
		queue := op.Input.(lockCall).queue
		byQueue[queue] = append(byQueue[queue], op)
	}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		if !porcupine.CheckOperations(lockModel, byQueue[queue]) {
			v.add(badLock, "the operations on lock %d are not linearizable: %v", queue, byQueue[queue])
		}
	}
}
