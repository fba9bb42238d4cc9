package lite

import (
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
)

const anyOffset = -1

// savedAfter is when a broker has surely saved an offset. Apache's do so every 5 s.
const savedAfter = 15 * time.Second

// An entry is a name that is followed. Set.mu guards it.
type entry struct {
	name string
	*claim
	from      rocketmq.Position // where the group is to be moved; unset when that is done
	continues bool              // it was added without a position
	sent      bool              // brokers may have heard of it, so a loss is about this entry
	// first is the offset at which the next run must begin, or anyOffset. Others were popped before the move.
	first int64
	// retaken is when it was last added again, because another member had had messages.
	retaken time.Time
	// lostAt has the addresses of brokers whose notice of a loss was ignored, because they were not its home.
	lostAt []string

	// A move has two steps. If it fails after the first, the group is one message ahead; see addAll.
	movesInFlight int
	failedMoves   map[string]rocketmq.Position // by the address of the server

	// Behind a proxy, notices of a loss are in doubt around a retake, see retake.go.
	retaking time.Time     // since when one awaits its answer
	settled  time.Time     // when notices are believed again
	lag      time.Duration // how long that is after the answer

	// A broker that is killed may lose the first offset of the group, and then begin at the last message.
	origin    int64     // the offset at which the group has begun, or anyOffset
	begun     time.Time // when it has
	broker    string    // of the last run
	next      int64     // the offset after that run
	doubted   string    // the broker that may have lost the offset
	floor     int64     // what next was then
	restoring *server   // moves the group on its own, see moveLocked
}

// A claim says whether a name stays when a call of Follow fails. The entries that FollowFrom replaces pass it on.
type claim struct {
	calls int  // that wait for the name
	kept  bool // one has succeeded
}

func newEntry(name string, from rocketmq.Position) *entry {
	e := &entry{name: strings.Clone(name), claim: new(claim), from: from, continues: from.Kind() == rocketmq.PositionUnset, first: anyOffset, origin: anyOffset}
	if k := from.Kind(); k == rocketmq.PositionEarliest || k == rocketmq.PositionOffset {
		e.first, e.origin, e.next, e.begun = from.Offset(), from.Offset(), from.Offset(), time.Now()
	}
	return e
}

// moveAtLocked returns where a server has to move the group. The position is unset if it has nothing to move.
// A failed move is repeated even after FollowFrom has returned, because the broker may become the name's home.
func (e *entry) moveAtLocked(v *server) rocketmq.Position {
	if e.from.Kind() != rocketmq.PositionUnset {
		return e.from
	}
	return e.failedMoves[v.addr]
}

// endMoveLocked records the result of a move in two steps.
func (e *entry) endMoveLocked(v *server, to rocketmq.Position, err error) {
	e.movesInFlight--
	if err == nil {
		delete(e.failedMoves, v.addr)
		return
	}
	if e.failedMoves == nil {
		e.failedMoves = make(map[string]rocketmq.Position)
	}
	e.failedMoves[v.addr] = to
}

// doubtLocked is called when a broker may have been killed.
func (s *Set) doubtLocked(broker string) {
	for _, e := range s.names {
		if e.doubted == "" && e.origin != anyOffset && time.Since(e.begun) < savedAfter && (e.broker == broker || e.broker == "") {
			e.doubted, e.floor = broker, e.next
		}
	}
}

// Admit reports whether the handlers get a run of messages. Otherwise it must be given back.
func (s *Set) Admit(got []*pop.Delivery) bool {
	ok, warning := s.admit(got)
	if m := got[0]; warning != "" {
		s.log.Warn(warning, "lite_topic", m.LiteTopic, "broker", m.Queue.Broker, "offset", m.Offset)
	}
	return ok
}

func (s *Set) admit(got []*pop.Delivery) (ok bool, warning string) {
	broker, offset := got[0].Queue.Broker, got[0].Offset
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivered = true
	e, v := s.names[got[0].LiteTopic], s.servers[s.addrLocked(broker)]
	if e == nil || !e.sent || v == nil {
		return e != nil && e.sent, ""
	}
	moving := e.from.Kind() != rocketmq.PositionUnset
	if e.doubted == broker {
		if e.doubted = ""; offset > e.floor && !moving {
			v.moveLocked(e, e.origin)
			return false, "a broker has skipped messages of a lite topic after an outage, going back"
		}
	}
	switch next := afterStray(got); {
	case offset != e.first && moving:
		return false, ""
	case offset != e.first && e.first != anyOffset:
		e.first = anyOffset // if it comes again, the messages before it are deleted, or another member of a shared group has had them
		return false, ""
	case next > 0 && e.first == anyOffset:
		v.moveLocked(e, next)
		return false, "the broker has put a dead letter in place of a message of a lite topic, which only the parent has now; going past it"
	case e.broker == "" && offset < e.origin:
		warning = "a lite topic is shorter than the offset of FollowFrom, and the messages before this one are left out; it may have expired"
	case e.broker == "" && offset == 0 && e.origin == anyOffset:
		e.origin, e.begun = 0, time.Now()
	case e.broker == broker && offset > e.next && !moving && time.Since(e.retaken) >= sweepEvery:
		// Brokers tell of a loss once, and may fail to. If the group is exclusive, a retake leaves one owner, and tells the other.
		// But the gap may be the move of a new owner, so the retake waits for the notice of that.
		e.retaken = time.Now()
		v.repeats[e] = e.retaken.Add(maxNoticeLag)
		run.Kick(v.wake)
	}
	if e.restoring == nil {
		e.from = rocketmq.Position{} // a repeated request must not move the group back
	}
	e.first, e.broker, e.next = anyOffset, broker, got[len(got)-1].Offset+1
	return true, warning
}

// moveLocked moves the group at this server. The request for that also takes the name.
func (v *server) moveLocked(e *entry, offset int64) {
	e.from, e.first, e.restoring = rocketmq.AtOffset(offset), offset, v
	v.retakeLocked(e)
	run.Kick(v.wake)
}

// afterStray returns the offset of the first true message, if a run begins with the dead letter that view.BrokerCanCopy describes.
// That claims offset 0, so it cannot be acknowledged, and its run would come for ever.
func afterStray(got []*pop.Delivery) int64 {
	i := slices.IndexFunc(got, func(d *pop.Delivery) bool { return d.Offset > 0 })
	if i > 0 && got[i].Offset > int64(i) && got[0].Attempt > 1 {
		return got[i].Offset
	}
	return 0
}
