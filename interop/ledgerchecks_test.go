package interop

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// The checks of the ledger return how much they have compared, so that a run can tell if that was nothing.

// A storedMessage is one copy of a message at a broker.
type storedMessage struct {
	place
	number int
	key    string
	tag    string
	parent rocketmq.Queue // the queue of the topic, also for a message of a lite topic
}

// locate returns the places of messages, each queue in the order of its offsets.
func locate(messages []*rocketmq.MessageView) (stored []storedMessage) {
	slices.SortStableFunc(messages, func(a, b *rocketmq.MessageView) int { return cmp.Compare(a.OffsetID, b.OffsetID) })
	next := map[rocketmq.Queue]int64{}
	for _, m := range messages {
		here := place{queueOf(m), m.Offset}
		if m.LiteTopic != "" {
			here.offset = next[here.queue]
			next[here.queue]++
		}
		stored = append(stored, storedMessage{here, numberOf(m.Body), m.ShardingKey, m.Tag, m.Queue})
	}
	return stored
}

// copiesOf returns the stored copies by the number of their message.
func copiesOf(stored []storedMessage) map[int][]storedMessage {
	copies := map[int][]storedMessage{}
	for _, m := range stored {
		copies[m.number] = append(copies[m.number], m)
	}
	return copies
}

// unstored returns how many messages were confirmed, and the numbers of confirmed messages that are not stored.
func (l *ledger) unstored(stored []storedMessage) (confirmed int, numbers []int) {
	copies := copiesOf(stored)
	for n, s := range l.sends {
		if !s.certain || s.receipt.err != nil {
			continue
		}
		confirmed++
		if copies[n] == nil {
			numbers = append(numbers, n)
		}
	}
	return confirmed, numbers
}

// A lane is what has an order: a queue, or a key within a queue.
type lane struct {
	queue rocketmq.Queue
	key   string
}

// judgeStoredOrder checks that the first copies of the confirmed messages of each producer and key are in
// the order of their sends.
func (l *ledger) judgeStoredOrder(stored []storedMessage) (compared int, err error) {
	type producerLane struct {
		lane
		way *path
	}
	copies, last, seen := copiesOf(stored), map[producerLane]int{}, map[int]bool{}
	for _, m := range stored {
		s := l.sends[m.number]
		if !s.ordered || s.receipt.err != nil || seen[m.number] || !inConfirmedQueue(m, s.receipt, copies[m.number]) {
			continue
		}
		key := producerLane{lane{m.queue, m.key}, s.way}
		if before, ok := last[key]; ok {
			compared++
			if m.number < before {
				return compared, fmt.Errorf("message %d of key %q is stored after message %d in %v", m.number, m.key, before, m.queue)
			}
		}
		last[key] = m.number
		seen[m.number] = true
	}
	return compared, nil
}

// inConfirmedQueue reports whether a copy is in the queue that has confirmed it. A copy in another queue is
// from an attempt before the key moved. Over gRPC a result names no queue, so that must be the only one with a copy.
func inConfirmedQueue(m storedMessage, r *receipt, copies []storedMessage) bool {
	if r.Queue.Broker != "" {
		return r.Queue == m.parent
	}
	return !slices.ContainsFunc(copies, func(other storedMessage) bool { return other.parent != m.parent })
}

// raise records the offsets before which a skip has excused messages.
func raise(floors map[rocketmq.Queue]int64, skipped []admin.QueueOffset) {
	for _, s := range skipped {
		floors[s.Queue] = max(floors[s.Queue], s.Offset)
	}
}

// unhandled returns the stored messages that a group still owes: all since its last reset, but for those skipped.
func (l *ledger) unhandled(group string, stored []storedMessage) (numbers []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	done, floors := map[int]bool{}, map[rocketmq.Queue]int64{}
	for _, e := range l.historyLocked(group).events {
		switch {
		case e.reset:
			clear(done)
			clear(floors)
		case e.skipped != nil:
			raise(floors, *e.skipped)
		default:
			done[e.number] = true
		}
	}
	for _, m := range stored {
		if !done[m.number] && !l.historyLocked(group).mayLackRetry[m.number] && m.offset >= floors[m.queue] {
			numbers = append(numbers, m.number)
		}
	}
	return numbers
}

// judgeHandledOrder checks that a group never handled a message before an earlier one of its lane,
// unless that was skipped.
func (l *ledger) judgeHandledOrder(group string, byKey bool, stored []storedMessage) (compared int, err error) {
	previous, last, numbers := map[place]place{}, map[lane]place{}, map[place]int{}
	for _, m := range stored {
		numbers[m.place] = m.number
		key := lane{queue: m.queue}
		if byKey {
			key.key = m.key
		}
		if before, ok := last[key]; ok {
			previous[m.place] = before
		}
		last[key] = m.place
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	done, floors := map[place]bool{}, map[rocketmq.Queue]int64{}
	for _, e := range l.historyLocked(group).events {
		if e.skipped != nil {
			raise(floors, *e.skipped)
		}
		if e.handlerCall == nil {
			continue
		}
		if now, ok := numbers[e.place]; ok && now != e.number { // The broker has lost the message.
			continue
		}
		done[e.place] = true
		before, ok := previous[e.place]
		if !ok || l.disturbedLocked(group, moving, e.began.Add(-longestDelay), e.began) {
			continue
		}
		compared++
		if !done[before] && before.offset >= floors[e.queue] {
			return compared, fmt.Errorf("%s was handled before offset %d", l.describe(group, e.handlerCall), before.offset)
		}
	}
	return compared, nil
}

// aftermath is how long a disturbance can have an effect after its end. Clients need that long to notice
// a lost response or lock, and messages stay invisible.
const aftermath = 70 * time.Second

// judgeOverlaps checks that no two calls of a lane ran at the same time. A disturbance can excuse that only
// for two members.
func (l *ledger) judgeOverlaps(group string, byKey bool) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, call := range l.historyLocked(group).calls {
		excused := l.disturbedLocked(group, overlaps, call.began.Add(-aftermath), call.began)
		if !excused {
			compared++
		}
		for _, other := range call.overlaps {
			sameLane := !byKey || other.key == call.key
			if sameLane && (other.member == call.member || !excused) {
				return compared, fmt.Errorf("%s overlaps %s", l.describe(group, call), l.describe(group, other))
			}
		}
	}
	return compared, nil
}

// judgeRepeats checks that a group has handled no message more often than it is stored, unless a
// disturbance explains that.
func (l *ledger) judgeRepeats(group string, stored []storedMessage) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	copies, calls := copiesOf(stored), map[int][]*handlerCall{}
	for _, e := range l.historyLocked(group).events {
		if e.handlerCall != nil {
			calls[e.number] = append(calls[e.number], e.handlerCall)
		}
	}
	for n, sent := range l.sends {
		handled := calls[n]
		if handled == nil {
			continue
		}
		first, last := handled[0], handled[len(handled)-1]
		if l.disturbedLocked(group, repeats, sent.at.Add(-aftermath), last.ended) {
			continue
		}
		compared++
		if len(handled) > max(len(copies[n]), 1) { // A broker may have lost it since.
			return compared, fmt.Errorf("%s repeats %s", l.describe(group, last), l.describe(group, first))
		}
	}
	return compared, nil
}

// judgeFirstCalls checks that a call for each of some messages has begun by a time.
func (l *ledger) judgeFirstCalls(group string, numbers map[rocketmq.Queue]int, by time.Time) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for q, n := range numbers {
		compared++
		if at, ok := l.historyLocked(group).passedOver[n]; ok && !at.After(by) {
			continue // It has failed together with a message of another queue in its batch.
		}
		if !slices.ContainsFunc(l.historyLocked(group).calls, func(c *handlerCall) bool { return c.number == n && !c.began.After(by) }) {
			return compared, fmt.Errorf("%s has not begun with message %d of %v by %s", group, n, q, l.clock(by))
		}
	}
	return compared, nil
}

// judgeCancelled checks that no call of a group was cancelled, unless a disturbance explains that.
func (l *ledger) judgeCancelled(group string) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, call := range l.historyLocked(group).calls {
		if call.ended.IsZero() || l.disturbedLocked(group, repeats, call.began.Add(-aftermath), call.ended) {
			continue
		}
		compared++
		if call.cancelled {
			return compared, fmt.Errorf("%s was cancelled", l.describe(group, call))
		}
	}
	return compared, nil
}

// judgeCopies checks that each message is stored once, unless a disturbance of the servers explains more copies.
func (l *ledger) judgeCopies(stored []storedMessage) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	copies := copiesOf(stored)
	for n, sent := range l.sends {
		if l.disturbedLocked(allGroups, repeats, sent.at.Add(-aftermath), sent.at.Add(aftermath)) {
			continue
		}
		compared++
		if len(copies[n]) > 1 {
			return compared, fmt.Errorf("message %d, sent at %s by %s, is stored %d times", n, l.clock(sent.at), sent.way.name, len(copies[n]))
		}
	}
	return compared, nil
}

func (l *ledger) describe(group string, c *handlerCall) string {
	return fmt.Sprintf("message %d (offset %d of %v) at %s/%d from %s to %s", c.number, c.offset, c.queue, group, c.member, l.clock(c.began), l.clock(c.ended))
}

// logHistory adds to the trace where a message is stored, and the calls of a group in its queues.
func (l *ledger) logHistory(group string, number int, stored []storedMessage) {
	for _, m := range copiesOf(stored)[number] {
		l.log("message %d is stored at offset %d of %v", number, m.offset, m.queue)
		l.mu.Lock()
		calls := slices.Clone(l.historyLocked(group).calls)
		l.mu.Unlock()
		for _, call := range calls {
			nearby := call.queue == m.queue && call.offset >= m.offset-1 && call.offset <= m.offset+1
			if nearby || call.number == number {
				l.log("  %s", l.describe(group, call))
			}
		}
	}
}
