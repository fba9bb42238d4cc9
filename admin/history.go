package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// History is what has happened to a message.
type History struct {
	Message *rocketmq.MessageView
	Events  []Event      // oldest first, by the clocks of the machines involved
	Groups  []GroupState // of the groups that consume the topic, sorted by name; none if it was recalled, rolled back or given up
	Traced  bool         // at least one consumer has recorded a delivery
}

// Event is a step in a [History].
type Event struct {
	Time    time.Time
	Kind    EventKind
	Group   string        // the consumer group; "" before the message is delivered
	By      string        // the client's id or address, or the broker's name
	Attempt int           // the delivery that it belongs to, from 1; 0 if there is none
	Took    time.Duration // how long the handler ran, for EventSucceeded and EventFailed
	Detail  string        // the queue and offset, or why the handler failed
}

// EventKind says what has happened. Only traces record EventDelivered, EventSucceeded and EventFailed,
// and the time of EventRolledBack; without them it has that of the last half message.
type EventKind string

// The kinds of events.
const (
	EventSent           EventKind = "sent"
	EventPrepared       EventKind = "prepared" // stored as the half message of a transaction
	EventRolledBack     EventKind = "rolled back"
	EventGivenUp        EventKind = "given up" // see [GivenUpTransaction]
	EventDelayed        EventKind = "delayed"
	EventRecalled       EventKind = "recalled"
	EventStored         EventKind = "stored" // visible to consumers
	EventResent         EventKind = "resent"
	EventRetried        EventKind = "retried" // visible to the group again
	EventDelivered      EventKind = "delivered"
	EventSucceeded      EventKind = "succeeded"
	EventFailed         EventKind = "failed"
	EventRetryScheduled EventKind = "retry scheduled"
	EventDeadLettered   EventKind = "dead-lettered"
)

// withdraws reports whether e keeps a message from being delivered.
func (e Event) withdraws() bool { return e.Kind == EventRecalled || e.Kind == EventRolledBack }

// compare orders events by time. Within a millisecond, causes come before their effects.
func (e Event) compare(o Event) int {
	order := []EventKind{
		EventSent, EventPrepared, EventRolledBack, EventGivenUp, EventDelayed, EventRecalled, EventStored, EventResent, EventRetried,
		EventDelivered, EventSucceeded, EventFailed, EventRetryScheduled, EventDeadLettered,
	}
	return cmp.Or(e.Time.Compare(o.Time), cmp.Compare(e.Attempt, o.Attempt), slices.Index(order, e.Kind)-slices.Index(order, o.Kind))
}

// GroupState is the progress of a group with a message.
type GroupState struct {
	Group string
	State State
}

// State is the state of a message for one group.
type State string

// The states of a message.
const (
	StateWaiting  State = "waiting"  // not delivered yet, or the offset is not committed yet
	StateConsumed State = "consumed" // a trace says that a handler has succeeded
	// StatePassed means that the group's offset is beyond the message, and there is no retry. The
	// group has consumed it, unless its filter or a change of offsets has skipped it. With POP,
	// it may not be acknowledged yet.
	StatePassed State = "passed"
	// StateSkipped is StatePassed with a sign that no handler has succeeded: the traces end with
	// repeated failures or a call that never ended, or there are none and all members subscribe to the same other tags.
	// It becomes StateConsumed if the trace of a later success arrives, which takes up to 5 s.
	StateSkipped  State = "skipped"
	StateRetrying State = "retrying"
	StateDead     State = "dead"
	// StateUnknown means that the group uses broadcasting or lite topics, or that the user may not search its
	// retries and dead letters, or the records of a transaction.
	StateUnknown State = "unknown"
)

// History returns what has happened to the message that [Client.MessageByID] finds.
//
// Brokers know when it was sent, stored, retried and moved to the dead letters, with the reason that
// the letter has. Who handled it, and why earlier attempts failed, is only known for consumers that
// use rocketmq.WithTrace or Java's enableMsgTrace; their records arrive within 5 s. traceTopics names
// where they go, by default RMQ_SYS_TRACE_TOPIC.
//
// Groups and traces that the user may not read are left out. If the message is found but a later
// step fails, History returns what it knows together with the error.
func (a *Client) History(ctx context.Context, topic, id string, traceTopics ...string) (History, error) {
	found, err := a.find(ctx, topic, id)
	if err != nil {
		return History{}, err
	}
	h := History{Message: a.view(found)}
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return h, err
	}
	if found.givenUp() {
		h.Message.Topic = rt.Unwrap(found.Properties.Text(wire.PropRealTopic))
	}
	topic, id = h.Message.Topic, h.Message.ID
	groups, groupsErr := a.TopicGroups(ctx, topic)
	traced, traceErr := a.tracedEvents(ctx, brokers, id, traceTopics)

	// The topics that can have a copy, and the group that each belongs to.
	owners := map[string]string{rt.Wrap(topic): ""}
	for _, group := range groups {
		g, t := rt.Wrap(group), rt.Wrap(topic)
		for _, name := range [...]string{wire.RetryTopic(g), wire.DLQTopic(g), wire.PopRetryTopic(g, t), wire.PopRetryTopicV2(g, t)} {
			owners[name] = group
		}
	}
	var hidden atomic.Bool // the user may not search some of them
	copies, copiesErr := gatherMessages(ctx, "searching for message "+id, brokers, func(ctx context.Context, broker, addr string) ([]*record, error) {
		copies, denied, err := a.copiesAt(ctx, broker, addr, slices.AppendSeq(waitingTopics(), maps.Keys(owners)), id)
		hidden.CompareAndSwap(false, denied != nil)
		return copies, err
	})
	if len(copies) == 0 { // it is not in the index
		copies = append(copies, found)
	}
	txn, txnErr := a.transactionOf(ctx, copies, rt.Wrap(topic))
	copies = append(copies, txn.copies...)
	slices.SortFunc(copies, (*record).compare)
	copies = slices.CompactFunc(copies, func(a, b *record) bool { return a.compare(b) == 0 })

	h.Events = append(traced, Event{Time: time.UnixMilli(copies[0].BornTime), Kind: EventSent, By: copies[0].BornHost.String()})
	newest := map[string]*record{"": found} // by group
	for _, r := range copies {
		switch group, ok := owners[r.destination()]; {
		case r.givenUp():
			h.Events = append(h.Events, txn.givenUpEvent(r))
		case ok && r.continuesWait():
			// The copy before was not the retry yet.
			isEarly := func(e Event) bool {
				return e.Kind == EventRetried && e.Group == group && e.Attempt == int(r.ReconsumeTimes)+1
			}
			h.Events, newest[group] = slices.DeleteFunc(h.Events, isEarly), r
			if !r.waiting() {
				h.Events = append(h.Events, r.event(group))
			}
		case ok && r.half() && !newest[""].waiting(): // Apache's brokers may go on checking after a commit
			h.Events = append(h.Events, r.event(group))
		case ok:
			h.Events, newest[group] = append(h.Events, r.event(group)), r
		}
	}
	if txn.state == rolledBack && !slices.ContainsFunc(h.Events, Event.withdraws) {
		h.Events = append(h.Events, Event{
			Time: time.UnixMilli(txn.last.StoreTime), Kind: EventRolledBack, By: txn.last.broker, Detail: "at this time or later; it will never be delivered",
		})
	}
	slices.SortStableFunc(h.Events, Event.compare)
	h.Traced = slices.ContainsFunc(traced, func(e Event) bool { return e.Group != "" })
	if txn.state == givenUp || newest[""].waiting() && slices.ContainsFunc(h.Events, Event.withdraws) {
		groups = nil
	}
	h.Groups, err = collect(ctx, groups, func(ctx context.Context, group string) ([]GroupState, error) {
		if txn.state == unknownOutcome {
			return []GroupState{{group, StateUnknown}}, nil
		}
		r := cmp.Or(newest[group], newest[""])
		state, err := stateOf(ctx, rt, group, r, h.Events)
		if err == nil && state != StateDead && state != StateConsumed && a.bindingsAt(ctx, rt, r.addr).parents[rt.Wrap(group)] != "" {
			state = StateUnknown
		}
		if err == nil && hidden.Load() && (state == StatePassed || state == StateSkipped || state == StateDead) {
			var denied error
			_, denied, err = a.copiesAt(ctx, r.broker, r.addr, []string{wire.RetryTopic(rt.Wrap(group)), wire.DLQTopic(rt.Wrap(group))}, id)
			if denied != nil {
				state = StateUnknown
			}
		}
		if err != nil {
			return nil, unlessDenied(err)
		}
		return []GroupState{{group, state}}, nil
	})
	return h, cmp.Or(copiesErr, txnErr, unlessDenied(groupsErr), traceErr, err)
}

func unlessDenied(err error) error {
	if errors.Is(err, rocketmq.ErrNoPermission) {
		return nil
	}
	return err
}

// continuesWait reports whether a record is a further step of the wait for a retry; see consumer.RetryAfter.
func (r *record) continuesWait() bool { return wire.IsRetryStep(r.Properties, r.ReconsumeTimes) }

// event returns why a copy of a message was stored. group is "" if it is meant for all groups.
func (r *record) event(group string) Event {
	e := Event{Time: time.UnixMilli(r.StoreTime), Group: group, By: r.broker, Attempt: int(r.ReconsumeTimes)}
	switch {
	case r.half():
		e.Kind = EventPrepared
	case r.waiting() && r.Properties.Text(wire.PropTimerDelUniqKey) != "":
		e.Kind = EventRecalled
	case group == "" && r.waiting():
		e.Kind = EventDelayed
		if due, ok := wire.ParseInt([]byte(r.Properties.Text(wire.PropTimerOutMs))); ok {
			e.Detail = "for " + (time.Duration(max(due-r.StoreTime, 0)) * time.Millisecond).Round(time.Second).String()
		}
	case group == "":
		e.Kind, e.Detail = EventStored, fmt.Sprintf("queue %d, offset %d", r.QueueID, r.QueueOffset)
	case r.waiting():
		e.Kind = EventRetryScheduled
		if wait, ok := wire.ParseRetryWait(r.Properties.Text(wire.PropRetryWait), r.ReconsumeTimes); ok {
			e.Detail = "for " + (time.Duration(max(wait.Due-wait.Sent, 0)) * time.Millisecond).Round(time.Second).String()
		}
	case wire.IsDLQTopic(string(r.Topic)):
		e.Kind, e.Detail = EventDeadLettered, r.reason()
	case r.ReconsumeTimes == 0:
		e.Kind, e.Attempt = EventResent, 1
	default:
		e.Kind, e.Attempt = EventRetried, e.Attempt+1
	}
	return e
}

// stateOf returns the state of a message for a group. r is the newest copy for that group.
func stateOf(ctx context.Context, rt *client.Runtime, group string, r *record, events []Event) (State, error) {
	if wire.IsDLQTopic(string(r.Topic)) {
		return StateDead, nil
	}
	state := StateWaiting
	for _, e := range events {
		switch {
		case e.Group != group, e.Kind == EventDelivered:
		case e.Kind == EventSucceeded:
			state = StateConsumed
		default:
			state = StateRetrying
		}
	}
	if state == StateConsumed || r.waiting() {
		return state, nil
	}
	offset, found, err := offsetAt(ctx, rt, r.addr, rt.Wrap(group), string(r.Topic), r.QueueID)
	if !found && err == nil {
		members, err := connectionsAt(ctx, rt, r.addr, group)
		if members.Model == wire.Broadcasting {
			state = StateUnknown
		}
		return state, unlessDenied(err)
	}
	if offset <= r.QueueOffset || err != nil {
		return state, err
	}
	if skipped(ctx, rt, group, r, events) {
		return StateSkipped, nil
	}
	return StatePassed, nil
}

// traceDelay is twice the time that the trace of a handler's end takes to arrive.
const traceDelay = 10 * time.Second

// skipped reports whether something shows that a group has passed a copy without handling it.
func skipped(ctx context.Context, rt *client.Runtime, group string, r *record, events []Event) bool {
	var last Event
	deliveries := 0 // of this copy
	for _, e := range events {
		if e.Group != group {
			continue
		}
		if last = e; e.Kind == EventDelivered {
			deliveries++
		} else if e.Kind != EventFailed {
			deliveries = 0
		}
	}
	// With POP the offset moves before the handler runs, and a retry appears only when it is due. But
	// then each copy is delivered once.
	unfinished := last.Kind == EventDelivered && time.Since(last.Time) > traceDelay
	if deliveries > 1 {
		return last.Kind == EventFailed || unfinished
	}
	members, err := connectionsAt(ctx, rt, r.addr, group)
	if err != nil || len(members.Connections) == 0 { // StatePassed is less exact, but true
		return false
	}
	if last.Kind != "" {
		return unfinished && members.ConsumeType != wire.ConsumePop
	}
	sub := members.Subscriptions[string(r.Topic)]
	excluded := sub.ExprType != wire.ExprSQL && len(sub.Tags) > 0 && !slices.Contains(sub.Tags, r.Properties.Text(wire.PropTags))
	return excluded && (len(members.Connections) == 1 || sameFilter(ctx, rt, r.addr, group, rt.Unwrap(string(r.Topic))))
}

// sameFilter reports whether all members of a group are known to have the same filter for a topic. A broker
// keeps only that of one member.
func sameFilter(ctx context.Context, rt *client.Runtime, addr, group, topic string) bool {
	conns, err := connectionsOf(ctx, rt, addr, group)
	if err != nil {
		return false
	}
	members, err := collect(ctx, conns, func(ctx context.Context, c Connection) ([]GroupMember, error) {
		m := askMember(ctx, rt, group, c, false).GroupMember
		return []GroupMember{m}, m.Err
	})
	markConflicts(members)
	return err == nil && !slices.ContainsFunc(members, func(m GroupMember) bool { return slices.Contains(m.Conflicts, topic) })
}
