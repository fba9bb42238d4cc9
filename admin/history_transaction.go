package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// transactionState says why the message of a transaction is not in its topic.
type transactionState int

const (
	openOrCommitted transactionState = iota // or there is no transaction
	rolledBack
	givenUp
	unknownOutcome
)

type transaction struct {
	state  transactionState
	last   *record   // the newest half message, or the copy that was given up
	copies []*record // those that were found for this
}

// transactionOf finds out what has become of a message's transaction. Brokers do not record a rollback: it is
// what remains if they have finished with the last half message, and no other copy has followed.
func (a *Client) transactionOf(ctx context.Context, copies []*record, topic string) (t transaction, err error) {
	unsent := func(r *record) bool { return r.half() || r.givenUp() }
	candidates := slices.DeleteFunc(slices.Clone(copies), func(r *record) bool { return !unsent(r) })
	if len(candidates) == 0 {
		return t, nil
	}
	committed := len(candidates) < len(copies)
	before := slices.MaxFunc(candidates, (*record).compare)
	var done, known bool
	if before.half() && !committed {
		done, known, err = decided(ctx, a.h.Runtime, before)
	}
	// What a decision stores comes before its mark, so a search after the mark finds it.
	topics := []string{wire.TopicHalf, wire.TopicTranCheckMax, topic}
	if before.hasDelay() {
		topics = append(topics, wire.TopicSchedule, wire.TopicTimer)
	}
	found, denied, searchErr := a.copiesAt(ctx, before.broker, before.addr, topics, before.id())
	t.copies, t.last, err = found, slices.MaxFunc(append(candidates, found...), (*record).compare), cmp.Or(err, searchErr)
	switch {
	case committed || slices.ContainsFunc(found, func(r *record) bool { return !unsent(r) }):
	case denied != nil || searchErr != nil:
		t.state = unknownOutcome
	case t.last.givenUp():
		t.state = givenUp
	case t.last.compare(before) != 0: // it has just been copied for a check
	case done:
		t.state = rolledBack
	case !known:
		t.state = unknownOutcome
	}
	return t, err
}

func (t transaction) givenUpEvent(r *record) Event {
	e := Event{Time: time.UnixMilli(r.StoreTime), Kind: EventGivenUp, By: r.broker}
	e.Detail = "producer group " + r.Properties.Text(wire.PropProducerGroup) + " has not decided in time"
	if t.state == givenUp && r.compare(t.last) == 0 {
		e.Detail += "; it will never be delivered unless it is rechecked"
	}
	return e
}
