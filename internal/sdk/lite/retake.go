package lite

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// A member retakes a name, by adding it again, if it may have lost it unnoticed or has to move the group.
// Another member may add the name at the same time, and behind a proxy both can then be told that they have lost it.
// The notice travels apart from the answers, so it may be older than the retake. Nor does it say which broker has
// sent it, and after an outage two take themselves for the home.
//
// So a member does not believe a notice that comes around its retake. It retakes the name once more, after a random
// pause, because the other may do the same.
//
// Follow and FollowFrom must not end in such a contest: a reader may move on within milliseconds, and the member would take
// the name back from its true owner. So they wait for late notices before they add a name, and believe all after that.
//
// The opposite happens, too. If two members take a name from a third at the same time, Apache's broker tells the third
// twice, and leaves the name with both. After an outage all members retake their names at the same time. So a member
// repeats each retake once, when the third has had time to give up.
const (
	// A notice is expected to lag behind an answer by at most lagFactor times what the requests took, within these limits.
	// That is kept short, because a member that follows the name meanwhile loses it again.
	lagFactor    = 4
	minNoticeLag = 50 * time.Millisecond
	maxNoticeLag = time.Second
	// A pause lasts up to pauseFactor times the lag, so that two mostly differ by more than that.
	pauseFactor = 4
)

// expectedLag returns how long a notice may take, if requests take some time.
func expectedLag(took time.Duration) time.Duration {
	return min(max(lagFactor*took, minNoticeLag), maxNoticeLag)
}

// awaitNotices waits behind a proxy until the notices that brokers have sent before some time have arrived. Those to this
// member would be taken for news of the names that it is about to add. A previous owner without its notice would still
// handle and acknowledge messages, if its poll takes them after the move.
func (v *server) awaitNotices(ctx context.Context, sent time.Time) {
	left := time.Until(sent.Add(expectedLag(time.Duration(v.roundTrip.Load()))))
	if v.proxied && left > 0 {
		clock.Sleep(ctx, clock.Real(), left)
	}
}

// retakeLocked has a name added again in the next pass.
func (v *server) retakeLocked(e *entry) {
	v.pending[e.name] = true
	delete(v.contested, e)
	v.repeats[e] = time.Time{}
	if v.proxied {
		e.retaking = time.Now()
	}
}

// planRepeatsLocked is called after the requests that add names, with their duration.
// Names whose request has failed are pending again, and get no repeat yet.
func (v *server) planRepeatsLocked(added map[string]*entry, took time.Duration) {
	lag := expectedLag(took)
	due := time.Now().Add(lag + rand.N(lag))
	for _, e := range added {
		if _, retaken := v.repeats[e]; retaken && !v.pending[e.name] {
			v.repeats[e] = due
		}
	}
}

// repeatRetakes repeats the retakes that are due. It returns when the next pass is needed.
func (v *server) repeatRetakes() (next time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	next, now := refreshEvery, time.Now()
	for e, due := range v.repeats {
		_, contested := v.contested[e]
		switch {
		case v.names[e.name] != e || contested:
			delete(v.repeats, e)
		case due.IsZero():
		case now.Before(due):
			next = min(next, max(due.Sub(now), minNoticeLag/2)) // so that many names share a request
		default:
			v.retakeLocked(e)
			delete(v.repeats, e) // a repeat is not repeated
			v.repeating = append(v.repeating, e.name)
			next = 0
		}
	}
	return next
}

// omitRepeating takes the names whose retake is being repeated from the server, by a refresh without them. A request
// for their removal would move a group with the attribute lite.sub.reset.offset.unsubscribe back to offset 0.
func (v *server) omitRepeating(ctx context.Context) error {
	if len(v.repeating) == 0 {
		return nil
	}
	for _, name := range v.repeating {
		delete(v.held, name)
	}
	if err := v.refresh(ctx); err != nil {
		return err
	}
	v.repeating = nil
	return nil
}

// noteAdded is called when a server has confirmed the name.
func (e *entry) noteAdded() {
	if !e.retaking.IsZero() {
		e.lag = e.noticeLag()
		e.retaking, e.settled = time.Time{}, time.Now().Add(e.lag)
	}
}

// noticeLag never shrinks, because the retake of a few names is quick even at a busy proxy.
func (e *entry) noticeLag() time.Duration {
	if e.retaking.IsZero() {
		return e.lag
	}
	return max(expectedLag(time.Since(e.retaking)), e.lag)
}

// contestLocked reports whether the notice of a loss is in doubt, and if so plans a retake.
func (s *Set) contestLocked(e *entry) (doubted bool) {
	now := time.Now()
	for _, v := range s.servers {
		if _, planned := v.contested[e]; planned {
			doubted = true
		} else if !e.retaking.IsZero() || now.Before(e.settled) {
			doubted, v.contested[e] = true, now.Add(rand.N(pauseFactor*e.noticeLag()))
			run.Kick(v.wake)
		}
	}
	return doubted
}

// retakeContested retakes the names whose pause is over. It returns when the next pass is needed.
func (v *server) retakeContested() (next time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	next, now := refreshEvery, time.Now()
	for e, due := range v.contested {
		switch {
		case v.names[e.name] != e:
			delete(v.contested, e)
		case now.Before(due):
			next = min(next, max(due.Sub(now), minNoticeLag/2)) // so that many names share a request
		default:
			v.retakeLocked(e)
			next = 0
		}
	}
	return next
}
