package pairs

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// accounts has the sharding keys. The first four have a queue each, and "e" shares the queue of "a".
var accounts = []string{"a", "b", "c", "d", "e"}

const bodyPadding = 1000

type tenantKey struct{}

// payment is the body of all events.
type payment struct {
	ID      string
	Account string
	Padding string // gives all bodies about the same size
}

// A script is one event, with the way in which the service treats it.
type script struct {
	id, tenant   string // set by prepare
	tag, account string // "paid" and "a" by default

	failures    int  // The handler fails this many attempts.
	rejected    bool // The handler returns DeadLetter.
	undecodable bool // Decoding fails in the first attempt.
	duplicated  bool // The broker stores the event twice.
	exhausted   bool // The failures use up all attempts.
	abandoned   bool // The service stops before the event is done.
	early       bool // It bypasses the outbox, before the service starts.

	// hold, if not nil, delays each call with the event until it is closed. The call has no transaction yet.
	hold chan struct{}
	// work, if not nil, runs in the handler, and in its transaction.
	work func(ctx context.Context, m *rocketmq.MessageView) error
}

// sendBacklog sends the events that every pair gets. Account "a" has a failure, an undecodable body and a
// duplicate for each route, with plain events between them, so that batches mix routes, tenants and outcomes.
func (s *service) sendBacklog() {
	var tags []string
	for _, r := range s.routes {
		if r.tag != "" && r.tag != "refunded" { // "refunded" has the same kind of route as "paid".
			tags = append(tags, r.tag)
		}
	}
	var backlog []*script
	for _, tag := range tags {
		backlog = append(backlog,
			&script{tag: tag},
			&script{tag: tag, failures: 1},
			&script{tag: "refunded"},
			&script{tag: tag, undecodable: true},
			&script{tag: tag, duplicated: true})
	}
	backlog = append(backlog, &script{account: "c", rejected: true}, &script{account: "d"}, &script{account: "e"})
	for _, tag := range tags {
		backlog = append(backlog, &script{tag: tag, account: "b"}, &script{tag: tag, account: "b"})
	}
	s.send(backlog...)
	for _, e := range backlog {
		if e.duplicated {
			s.sendAgain(e, true)
		}
	}
}

// send adds events to the outbox in one transaction, and waits until the broker has them.
func (s *service) send(events ...*script) {
	s.addTo(s.store, events...)
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	require.NoError(s.t, s.store.WaitSent(ctx))
}

// sendAndRest sends one event, and waits until the consumer has fetched it or has decided not to.
func (s *service) sendAndRest(e *script) {
	s.send(e)
	synctest.Wait()
}

func (s *service) addTo(store *sqlmq.Store, events ...*script) {
	require.NoError(s.t, store.Transact(s.t.Context(), func(ctx context.Context, tx *sql.Tx) error {
		for _, e := range events {
			m := s.prepare(e)
			if err := store.Add(context.WithValue(ctx, tenantKey{}, e.tenant), tx, m); err != nil {
				return err
			}
		}
		return nil
	}))
}

// prepare completes a script, enters it in the journal, and returns its message.
func (s *service) prepare(e *script) *rocketmq.Message {
	e.id = fmt.Sprintf("event-%02d", len(s.journal.allScripts()))
	e.tenant = "tenant-of-" + e.id
	e.tag = cmp.Or(e.tag, "paid")
	e.account = cmp.Or(e.account, "a")
	s.journal.addScript(e)

	m, err := s.eventType(e.tag).Message(&payment{ID: e.id, Account: e.account, Padding: strings.Repeat(".", bodyPadding)})
	require.NoError(s.t, err)
	if s.kind == streams {
		m.LiteTopic = m.ShardingKey
		m.ShardingKey = ""
	}
	return m
}

// sendAgain stores a second copy of an event. With the same id, that is what a relay does after a crash.
func (s *service) sendAgain(e *script, sameID bool) {
	first := s.stored(e)
	m := first.Message()
	m.LiteTopic = first.LiteTopic
	if sameID {
		m.Verbatim = &rocketmq.Verbatim{ID: first.ID}
	}
	_, err := s.producer.Send(s.t.Context(), m)
	require.NoError(s.t, err)
}

// stored returns the first message of an event at the broker.
func (s *service) stored(e *script) *rocketmq.MessageView {
	all := s.cluster.Messages(topic)
	i := slices.IndexFunc(all, func(m *rocketmq.MessageView) bool { return idOf(m) == e.id })
	require.GreaterOrEqual(s.t, i, 0, "%s is not stored", e.id)
	return all[i]
}

// idOf returns the id of the script of a message.
func idOf(m *rocketmq.MessageView) string { return m.Keys[0] }

// patience is the virtual time after which a wait fails the test.
const patience = time.Minute

// await waits until the journal fulfils a condition.
func (s *service) await(what string, condition func() bool) {
	s.t.Helper()
	timeout := time.After(patience)
	for !condition() {
		select {
		case <-s.journal.changed:
		case <-timeout:
			require.FailNow(s.t, "gave up waiting until "+what, "%v", s.journal)
		}
	}
}

// awaitCall waits until a call with the event has begun.
func (s *service) awaitCall(e *script) {
	s.t.Helper()
	s.await(e.id+" is in a call", func() bool { return len(s.journal.callsWith(e)) > 0 })
}

// settle waits until the consumer has finished all events so far.
func (s *service) settle() {
	s.t.Helper()
	for _, e := range s.journal.allScripts() {
		want := s.expect(e)
		s.await(fmt.Sprintf("%s has the outcome %+v", e.id, want), func() bool {
			done, failed := s.journal.results(e)
			return done >= want.done && failed >= want.failed
		})
	}
}
