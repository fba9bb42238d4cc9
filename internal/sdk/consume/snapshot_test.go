package consume

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

func TestWhyASourceWaits(t *testing.T) {
	busy, failure := dispatch.Status{Busy: time.Now()}, errors.New("no")
	for name, test := range map[string]struct {
		s      snapshot
		state  QueueState
		why    rocketmq.StuckReason
		unsure bool
	}{
		"idle":               {s: snapshot{}, state: StatePulling},
		"handover":           {s: snapshot{wait: waitHandover}, state: StateTakingOver},
		"lock":               {s: snapshot{wait: waitLock, paused: true}, state: StateWaitingLock, why: rocketmq.StuckLock},
		"lock, no answer":    {s: snapshot{wait: waitLostLock, err: failure}, state: StateLockLost, why: rocketmq.StuckBroker},
		"earlier handler":    {s: snapshot{wait: waitHandler}, state: StateWaitingHandler, why: rocketmq.StuckEarlierHandler},
		"suspended":          {s: snapshot{cached: 1, calls: dispatch.Status{Suspended: true}}, state: StateSuspended, why: rocketmq.StuckSuspended},
		"key":                {s: snapshot{wait: waitRoom, byKey: true, cached: 1, calls: dispatch.Status{Suspended: true, KeyBound: true}}, state: StateWaitingKey, why: rocketmq.StuckSuspended},
		"long call":          {s: snapshot{cached: 1, begun: 1, calls: busy}, state: StatePulling},
		"behind a call":      {s: snapshot{wait: waitRoom, cached: 2, begun: 1, calls: busy}, state: StateCacheFull, why: rocketmq.StuckHandler},
		"overtaken call":     {s: snapshot{byKey: true, cached: 1, begun: 1, next: 5, max: 5, calls: busy}, state: StatePulling, why: rocketmq.StuckHandler},
		"rate":               {s: snapshot{cached: 1, calls: dispatch.Status{Blocked: rocketmq.StuckRate}}, state: StatePulling, why: rocketmq.StuckRate},
		"copy not stored":    {s: snapshot{cached: 1, begun: 1}, state: StatePulling, why: rocketmq.StuckRetry},
		"dead letter":        {s: snapshot{cached: 1, begun: 1, waitsHere: failure}, state: StatePulling, why: rocketmq.StuckSuspended},
		"broker":             {s: snapshot{wait: waitBackoff, failing: true}, state: StateBackingOff, why: rocketmq.StuckBroker},
		"after a failure":    {s: snapshot{failing: true}, state: StatePulling, unsure: true},
		"pull not answered":  {s: snapshot{failing: true, overdue: true}, state: StatePulling, why: rocketmq.StuckBroker},
		"messages not given": {s: snapshot{max: 1}, state: StatePulling, why: rocketmq.StuckPulling},
	} {
		why, sure, _ := test.s.explain()
		require.Equal(t, test.state, test.s.state(), name)
		require.Equal(t, test.why, why, name)
		require.Equal(t, test.unsure, !sure, name)
	}
}

func TestEveryWaitHasAState(t *testing.T) {
	for w := range waitNothing + 1 {
		require.NotEmpty(t, waits[w].state, w)
	}
}
