package chaos

import (
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// sample is a correct history. Both replicas share their messages.
type sample struct {
	*history
	messages map[position]string
	replicas []replica
}

func newSample() sample {
	s := sample{history: newHistory(), messages: map[position]string{}}
	s.end(s.begin("", "key", "first"), acknowledged, &position{0, 0}, nil)
	s.end(s.begin("", "key", "second"), acknowledged, &position{0, 1}, nil)
	s.end(s.begin("", "key", "timed out"), unknown, nil, nil)
	s.end(s.begin("", "", "delayed"), acknowledged, nil, nil)
	s.end(s.begin("", "", "rolled back"), aborted, nil, nil)
	for i, body := range []string{"first", "second", "delayed", "first"} {
		at := position{0, int64(i)}
		s.messages[at] = body
		s.deliver(pushGroup, body, &at)
		s.deliver(orderedGroup, body, &at)
	}
	s.offsets = []offsetOp{{offset: 1, outcome: acknowledged}, {offset: 2, outcome: acknowledged}, {read: true, offset: 2}}
	s.lock(lockCall{client: "a"}, lockResult{true, true})
	s.lock(lockCall{client: "b"}, lockResult{true, false})
	s.replicas = []replica{{"n1", []byte("log"), s.messages}, {"n2", []byte("log"), s.messages}}
	return s
}

func (s sample) deliver(group, body string, at *position) {
	s.deliveries[group] = append(s.deliveries[group], delivery{body: body, at: at})
}

// call adds events of a member with ByKey. Offsets 0, 1 and 3 have one key, and 2 has none.
func (h *history) call(member string, offset int64, kinds ...keyEventKind) {
	for _, kind := range kinds {
		h.keyEvents = append(h.keyEvents, keyEvent{member, position{0, offset}, kind})
	}
}

func (h *history) lock(call lockCall, result lockResult) {
	op := porcupine.Operation{Input: call, Output: result, Call: int64(2 * len(h.locks)), Return: math.MaxInt64}
	if result.known {
		op.Return = op.Call + 1
	}
	h.locks = append(h.locks, op)
}

func TestCheckCounts(t *testing.T) {
	s := newSample()
	require.Equal(t, verdict{acknowledged: 3, duplicates: 1, found: map[violation][]string{}}, check(s.history, s.replicas))
}

func TestCheckDoctoredHistories(t *testing.T) {
	const legal = ""
	end := position{0, 4}
	for _, tt := range []struct {
		name   string
		want   violation
		doctor func(sample)
	}{
		{"failed send is stored", legal, func(s sample) { s.messages[end] = "timed out" }},
		{"message is missing", lost, func(s sample) {
			s.byBody["timed out"].outcome = acknowledged
			clear(s.deliveries)
		}},
		{"message is elsewhere", lost, func(s sample) { s.byBody["second"].at.offset++ }},
		{"queue has a gap", lost, func(s sample) { s.messages[position{0, 5}] = "first" }},
		{"body was not sent", invented, func(s sample) { s.messages[end] = "firsT" }},
		{"rollback is stored", invented, func(s sample) { s.messages[end] = "rolled back" }},
		{"uncommitted message is delivered", invented, func(s sample) { s.deliver(pushGroup, "timed out", nil) }},
		{"delivery is from elsewhere", invented, func(s sample) { s.deliver(pushGroup, "first", &end) }},
		{"key is overtaken", reordered, func(s sample) { slices.Reverse(s.sends) }},
		{"key is stored before a send that had ended", reordered, func(s sample) {
			s.byBody["first"].at.offset, s.byBody["first"].ended = 3, time.Time{}
		}},
		{"second copy of an overlapping send is acknowledged", legal, func(s sample) {
			s.byBody["first"].at.offset, s.byBody["second"].begun = 3, time.Time{}
		}},
		{"key changes its queue", reordered, func(s sample) {
			s.messages[position{1, 0}], s.byBody["first"].at.queue = "first", 1
		}},
		{"ordered consumer skips", reordered, func(s sample) { slices.Reverse(s.deliveries[orderedGroup][1:3]) }},
		{"ordered consumer repeats", legal, func(s sample) { s.deliver(orderedGroup, "second", &position{0, 1}) }},
		{"key passes another that runs", legal, func(s sample) {
			s.call("a", 0, callBegins)
			s.call("a", 2, callBegins, callSucceeds)
		}},
		{"key is retried, and repeated by the next owner", legal, func(s sample) {
			s.call("a", 0, callBegins, callFails, callBegins, callSucceeds)
			s.call("a", 1, callBegins, callSucceeds)
			s.call("b", 0, callBegins, callSucceeds)
		}},
		{"key skips a message", reordered, func(s sample) {
			s.call("a", 0, callBegins, callSucceeds)
			s.call("a", 3, callBegins)
		}},
		{"key passes its failed message", reordered, func(s sample) {
			s.call("a", 0, callBegins, callFails)
			s.call("a", 1, callBegins)
		}},
		{"key has two calls", overlap, func(s sample) {
			s.call("a", 0, callBegins, callSucceeds, callBegins)
			s.call("a", 1, callBegins)
		}},
		{"queue has two members", overlap, func(s sample) {
			s.call("a", 0, callBegins)
			s.call("b", 2, callBegins)
		}},
		{"group with keys gets nothing", notHandled, func(s sample) { s.deliveries[keyGroup] = nil }},
		{"consumer misses a message", notHandled, func(s sample) { s.deliveries[pushGroup] = s.deliveries[pushGroup][:2] }},
		{"consumer gets nothing", notHandled, func(s sample) { s.deliveries[popGroup] = nil }},
		{"offset falls back", offsetBehind, func(s sample) { s.offsets[2].offset = 1 }},
		{"unanswered commit arrives late", legal, func(s sample) { s.offsets[0].outcome, s.offsets[2].offset = unknown, 1 }},
		{"logs differ", unequal, func(s sample) { s.replicas[1].log[1]++ }},
		{"log is short", unequal, func(s sample) { s.replicas[1].log = s.replicas[1].log[:2] }},
		{"queues differ", unequal, func(s sample) { s.replicas[1].messages = nil }},
		{"lock has two holders", badLock, func(s sample) { s.lock(lockCall{client: "b"}, lockResult{true, true}) }},
		{"unlock is forgotten", badLock, func(s sample) {
			s.lock(lockCall{client: "a", unlock: true}, lockResult{known: true})
			s.lock(lockCall{client: "b"}, lockResult{true, false})
		}},
		{"unanswered unlock arrives late", legal, func(s sample) {
			s.lock(lockCall{client: "a", unlock: true}, lockResult{})
			s.lock(lockCall{client: "b"}, lockResult{true, false})
			s.lock(lockCall{client: "b"}, lockResult{true, true})
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSample()
			tt.doctor(s)
			if found := check(s.history, s.replicas).found; tt.want == legal {
				require.Empty(t, found)
			} else {
				require.Equal(t, []violation{tt.want}, slices.Collect(maps.Keys(found)), "%v", found)
			}
		})
	}
}
