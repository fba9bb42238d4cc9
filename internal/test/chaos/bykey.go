package chaos

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

const keyGroup = "by-key"

// keyEvent is the start or the end of a call in keyGroup.
type keyEvent struct {
	member string
	at     position
	kind   keyEventKind
}

type keyEventKind int

const (
	callBegins keyEventKind = iota
	callFails
	callSucceeds
)

// consumeByKey runs two members with ByKey. One keeps leaving and returning, so that queues move during faults.
func (l *load) consumeByKey() {
	stays, returns := l.keyMember("by-key-1"), l.keyMember("by-key-2")
	l.runConsumer(stays)
	l.consuming.repeat(500*time.Millisecond, func(int) {
		ctx, cancel := context.WithTimeout(l.consuming.ctx, rand.N(4*time.Second))
		defer cancel()
		if err := returns(ctx); err != nil { // it cannot start or commit without a leader
			l.c.log.Info("CHAOS: a member has left", "err", err)
		}
	})
}

// keyMember returns a function that runs a new consumer. Calls take some time and some fail, so that keys overtake each other.
func (l *load) keyMember(name string) func(context.Context) error {
	cl, deliver := l.client(name), l.handler(keyGroup)
	handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		record := func(kind keyEventKind) {
			l.locked(func() { l.keyEvents = append(l.keyEvents, keyEvent{name, position{m.Queue.ID, m.Offset}, kind}) })
		}
		record(callBegins)
		time.Sleep(rand.N(8 * time.Millisecond))
		if rand.N(50) == 0 {
			record(callFails)
			return consumer.RetryAfter(100*time.Millisecond, errors.New("planned failure"))
		}
		record(callSucceeds)
		return deliver(ctx, m)
	})
	return func(ctx context.Context) error {
		c, err := consumer.NewOrdered(cl, keyGroup, consumer.Subscribe(topic, selector.All(), handler, consumer.ByKey()), consumer.StartFrom(rocketmq.Earliest()))
		if !assert.NoError(l.c.t, err) {
			return err
		}
		return c.Run(ctx)
	}
}

// checkKeys checks that a call begins only when no other of its key runs, no other member has a call
// in its queue, and the message before it with that key is done. Messages may be repeated.
func (v *verdict) checkKeys(h *history, r replica) {
	type lane struct {
		queue int
		key   string
	}
	lanes, before, last := map[position]lane{}, map[position]position{}, map[lane]position{}
	for _, at := range slices.SortedFunc(maps.Keys(r.messages), func(a, b position) int { return cmp.Compare(a.offset, b.offset) }) {
		l := lane{queue: at.queue}
		if s := h.byBody[r.messages[at]]; s != nil {
			l.key = s.key
		}
		if p, ok := last[l]; ok {
			before[at] = p
		}
		lanes[at], last[l] = l, at
	}
	var running []keyEvent
	done := map[position]bool{}
	for _, e := range h.keyEvents {
		if e.kind != callBegins {
			running = slices.DeleteFunc(running, func(o keyEvent) bool { return o.member == e.member && o.at == e.at })
			done[e.at] = done[e.at] || e.kind == callSucceeds
			continue
		}
		if p, ok := before[e.at]; ok && !done[p] {
			v.add(reordered, "%s began %v before %v of key %q was done", e.member, e.at, p, lanes[p].key)
		}
		for _, o := range running {
			if o.at.queue == e.at.queue && (o.member != e.member || lanes[o.at] == lanes[e.at]) {
				v.add(overlap, "%s began %v while %s handled %v", e.member, e.at, o.member, o.at)
			}
		}
		running = append(running, e)
	}
}
