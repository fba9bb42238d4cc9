package lite

import (
	"cmp"
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A poll only reads the lite topics for which the broker has noted news. Apache's brokers note 100 for a member,
// and lose a note if a poll takes it while the lite topic is locked, or if an acknowledgement makes it during a poll
// that has read the lite topic. Those messages would wait for the next one.
//
// A broker also makes a note for each name that a client begins to follow, and passes the notes of a client that
// leaves on to the others. So a reminder lets the auxiliary id follow some names and leave. Unlike removing and
// adding them, that leaves no moment in which the member would miss a loss.
const (
	// quietAfter is the time after its last run at which a name gets a reminder.
	quietAfter = time.Second
	// A burst is burstSize runs before the broker is out of news, or within burstTime. Each acknowledged run makes
	// further notes, so that may have been too many, and all names get a reminder.
	burstSize = wire.DefaultLiteEvents / 2
	burstTime = 250 * time.Millisecond
	// All names get a reminder at most every sweepPause, and at least every sweepEvery.
	sweepPause = time.Second
	sweepEvery = 30 * time.Second
	// reminderSize leaves room for other notes.
	reminderSize = 64
	// reminderPause lets a poll that is on its way take the notes of one reminder before the next. A poll does not
	// return for notes without messages, so nothing shows that they are gone.
	reminderPause = 5 * time.Millisecond
	// silentFor is when the log says that nothing has ever come, if the brokers' settings are unknown.
	silentFor = time.Minute
)

// doubts are the names for which a server may have lost its note. Set.mu guards them.
type doubts struct {
	active  map[string]time.Time // when they were added, or their last run ended
	runs    int                  // since counted
	counted time.Time
	burst   bool
	swept   time.Time
	looked  time.Time // at active
	due     []string
	dueFrom time.Time

	unverified time.Time // since when it has had names although its settings are unknown
}

func newDoubts() doubts { return doubts{active: make(map[string]time.Time), swept: time.Now()} }

// Answered is called for each answer with runs of messages. more says that the broker may have further news.
func (s *Set) Answered(broker string, runs int, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.servers[s.addrLocked(broker)]; v != nil {
		v.noteNewsLocked(runs, more)
	}
}

func (v *server) noteNewsLocked(n int, more bool) {
	if v.runs += n; v.runs >= burstSize && len(v.names) >= burstSize && !v.burst {
		v.burst = true
		run.Kick(v.wake)
	}
	if now := time.Now(); !more && (v.burst || now.Sub(v.counted) >= burstTime) {
		v.runs, v.counted = 0, now
	}
}

// Finished is called when a run is done, or was given back.
func (s *Set) Finished(broker, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, e := s.servers[s.addrLocked(broker)], s.names[name]
	if v == nil || e == nil {
		return
	}
	if len(v.active) == 0 {
		run.Kick(v.wake)
	}
	v.active[e.name] = time.Now()
}

// remind sends a reminder if one is due. It returns when to call it again.
func (v *server) remind(ctx context.Context) (next time.Duration, _ error) {
	polling := v.cfg.Polling()
	v.mu.Lock()
	now := time.Now()
	if len(v.due) == 0 {
		v.collectLocked(now)
	}
	silent := v.silentLocked(now)
	var names []string
	pause := reminderPause - now.Sub(v.reminded)
	for ; polling && pause <= 0 && len(v.due) > 0 && len(names) < reminderSize; v.due = v.due[1:] {
		if v.names[v.due[0]] != nil {
			names = append(names, v.due[0])
		}
	}
	switch next = refreshEvery; {
	case len(v.due) > 0 && polling:
		next = cmp.Or(max(pause, 0), reminderPause)
	case len(v.due) > 0: // the member is busy with a backlog, or paused
		next = max(time.Millisecond, min(now.Sub(v.dueFrom)/8, quietAfter))
	case v.burst || len(v.active) > 0:
		next = quietAfter / 4
	}
	v.mu.Unlock()
	if silent {
		v.log.Warn("no lite topic has had a message yet; if some were sent, check with rmq doctor that all brokers have "+indexSettings, "topic", v.cfg.Topic)
	}
	if len(names) == 0 {
		return next, v.clearAux(ctx)
	}
	v.auxUsed = true
	err := cmp.Or(v.send(ctx, wire.LiteChange{Action: wire.LiteReplace, ClientID: v.auxID(), Names: names}), v.clearAux(ctx))
	v.reminded = time.Now()
	return next, err
}

// collectLocked finds the names that are due.
func (v *server) collectLocked(now time.Time) {
	since := now.Sub(v.swept)
	sweep := since >= sweepEvery || v.burst && since >= sweepPause
	if !sweep && now.Sub(v.looked) < quietAfter/4 {
		return
	}
	v.due, v.dueFrom, v.looked = nil, now, now
	for name, at := range v.active {
		if now.Sub(at) >= quietAfter {
			if delete(v.active, name); !sweep {
				v.due = append(v.due, name)
			}
		}
	}
	if !sweep {
		return
	}
	v.burst, v.swept = false, now
	for name := range v.held {
		if _, soon := v.active[name]; !soon {
			v.due = append(v.due, name)
		}
	}
}

// silentLocked reports true once, if the settings are unknown and nothing has come.
func (v *server) silentLocked(now time.Time) bool {
	switch {
	case v.indexes || v.delivered || len(v.held) == 0:
	case v.unverified.IsZero():
		v.unverified = now
	case now.Sub(v.unverified) >= silentFor:
		v.delivered = true
		return true
	}
	return false
}
