package pairs

import (
	"context"
	"slices"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
)

// An outcome is what has become of one event.
type outcome struct {
	done, failed int // deliveries
	effects      int
	deadLetters  int
}

// expect returns the outcome that the comments promise for an event.
func (s *service) expect(e *script) outcome {
	copies := 1
	if e.duplicated {
		copies = 2
	}
	r := s.routeOf(e.tag)
	retriesUndecodable := s.retryUndecodable || s.broadcast || s.kind.keepsOrder()
	deadLetters := 1
	if s.broadcast {
		deadLetters = 0 // It drops what it gives up on.
	}
	switch {
	case e.abandoned:
		return outcome{}
	case r.filtered && !s.hasRoute(event.NoTag):
		return outcome{}
	case r.filtered, r.ignored:
		return outcome{done: copies}
	case e.exhausted:
		return outcome{failed: e.failures, deadLetters: deadLetters}
	case e.undecodable && retriesUndecodable:
		return outcome{failed: 1, done: 1, effects: 1}
	case e.undecodable, e.rejected:
		return outcome{failed: 1, deadLetters: deadLetters}
	case r.once:
		return outcome{failed: e.failures, done: copies, effects: 1}
	}
	return outcome{failed: e.failures, done: copies, effects: copies}
}

// checkIdle checks that the brokers, too, regard all messages as finished.
func (s *service) checkIdle() {
	if s.broadcast {
		return // The brokers do not know the offsets.
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	require.NoError(s.t, s.cluster.WaitIdle(ctx))
	require.Zero(s.t, s.cluster.Delayed(), "retries are pending")
}

// checkInvariants checks what holds for every service.
func (s *service) checkInvariants() {
	s.checkOutcomes()
	s.checkDeadLetters()
	s.checkContexts()
	for _, c := range s.journal.allCalls() {
		assert.LessOrEqual(s.t, len(c.msgs), s.batch, "messages in one call")
	}
	if s.kind.keepsOrder() {
		s.checkOrder()
	}
	if s.t.Failed() {
		s.t.Log("calls:\n", s.journal)
	}
}

// checkOutcomes checks that no event is lost or repeated, and that no event fails because another one has.
func (s *service) checkOutcomes() {
	effects := map[string]int{}
	for _, r := range s.effects() {
		effects[r.script.id]++
	}
	deadLetters := map[string]int{}
	for _, m := range s.cluster.DeadLetters(group) {
		deadLetters[idOf(m)]++
	}
	for _, e := range s.journal.allScripts() {
		got := outcome{effects: effects[e.id], deadLetters: deadLetters[e.id]}
		if !e.abandoned {
			got.done, got.failed = s.journal.results(e)
		}
		assert.Equal(s.t, s.expect(e), got, "%+v", *e)
	}
}

func (s *service) checkDeadLetters() {
	for _, m := range s.cluster.DeadLetters(group) {
		switch e := s.journal.script(idOf(m)); {
		case e.undecodable:
			assert.Contains(s.t, m.DecodeFailure(), errFormat.Error(), e.id)
		case s.hidesReasons:
			assert.Empty(s.t, m.DeadLetterReason(), e.id)
		case e.rejected:
			assert.Contains(s.t, m.DeadLetterReason(), errRejected.Error(), e.id)
		default:
			assert.Contains(s.t, m.DeadLetterReason(), errFailed.Error(), e.id)
		}
	}
}

// checkContexts checks that each event sees its consumer, and no tenant but its own.
func (s *service) checkContexts() {
	info := consumer.Info{Group: group, Topics: []string{topic}, Ordered: s.kind.keepsOrder(), Broadcast: s.broadcast}
	if s.overflows {
		info.Topics = append(info.Topics, overflowTopic)
	}
	for _, r := range s.journal.allRuns() {
		assert.Equal(s.t, info, consumer.InfoOf(r.ctx))
		if s.carriesTenant {
			assert.Equal(s.t, r.script.tenant, r.ctx.Value(tenantKey{}))
		} else {
			assert.Nil(s.t, r.ctx.Value(tenantKey{}))
		}
	}
}

// checkOrder checks that the events of an account take effect in the order in which they were added,
// and that a queue, or with ByKey a key, has one call at a time.
func (s *service) checkOrder() {
	firstEffects := map[string][]string{}
	for _, r := range s.effects() {
		if e := r.script; !slices.Contains(firstEffects[e.account], e.id) {
			firstEffects[e.account] = append(firstEffects[e.account], e.id)
		}
	}
	for account, ids := range firstEffects {
		assert.IsIncreasing(s.t, ids, "account %s", account)
	}
	for a, b := range pairsOf(s.journal.allCalls()) {
		if a.overlaps(b) {
			assert.NotEqual(s.t, s.laneOf(a.msgs[0]), s.laneOf(b.msgs[0]), "two calls at a time")
		}
	}
	for _, c := range s.journal.allCalls() {
		for _, m := range c.msgs[1:] {
			assert.Equal(s.t, s.laneOf(c.msgs[0]), s.laneOf(m), "one call mixes lanes")
		}
	}
}

// laneOf returns the key or the queue within which the consumer keeps the order of a message.
func (s *service) laneOf(m *rocketmq.MessageView) any {
	if s.byKey {
		return m.ShardingKey
	}
	return m.Queue
}
