package offsets

import "github.com/gorocketmq/rocketmq/internal/wire"

// takeover is what a broker knew when it became the master in place of another one. Consumers may
// have handled messages that it does not have. Their offsets are then ahead of its queues, or soon
// seem to be of its own new messages, which they would miss. So each group is checked in each queue
// at its first pull: offsets after the end that the queue had belong to the old master.
type takeover struct {
	ends      map[string]map[int32]int64 // of queues, by topic
	groups    map[string]struct{}        // that existed; others cannot be ahead
	reading   map[[2]string]bool         // groups and topics of connected members
	unchecked map[memberQueue]struct{}   // members with offsets of their own
}

// memberQueue is a queue that one member of a broadcasting group reads.
type memberQueue struct {
	conn         any
	group, topic string
	queueID      int32
}

// Reader is a group whose connected members read a topic.
type Reader struct {
	Group, Topic string
	Broadcast    []any // the connections of the members if each has offsets of its own
}

// TakeOver is called when the broker becomes the master in place of another one. ends has the ends
// of all queues, by topic. The caller must not change it later. groups are all consumer groups.
func (t *Table) TakeOver(ends map[string]map[int32]int64, groups []string, readers []Reader) {
	now := &takeover{ends: ends, groups: map[string]struct{}{}, reading: map[[2]string]bool{}, unchecked: map[memberQueue]struct{}{}}
	for _, r := range readers {
		now.groups[r.Group], now.reading[[2]string{r.Group, r.Topic}] = struct{}{}, true
		for _, conn := range r.Broadcast {
			for id := range ends[r.Topic] {
				now.unchecked[memberQueue{conn, r.Group, r.Topic, id}] = struct{}{}
			}
		}
	}
	for _, group := range groups {
		if !wire.IsSystemGroup(group) {
			now.groups[group] = struct{}{}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.taken = now
}

// Begins is called when a member has been told that its group has no offset in a queue. It will
// begin at any offset, unless the group was reading the topic already.
func (t *Table) Begins(group, topic []byte, queueID int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.taken == nil || t.taken.reading[[2]string{string(group), string(topic)}] {
		return
	}
	q := t.ensureQueues(group, topic)
	e := q[queueID]
	e.checked = t.taken
	q[queueID] = e
}

// movedBack returns the entry of a group that was ahead. The answer to p tells it where to continue.
func (t *Table) movedBack(end int64, p *Pull) entry {
	t.revision++
	return entry{offset: end, stored: true, reset: &reset{target: end, toldOver: p.Conn, toldAt: p.Offset, lost: true}, checked: t.taken}
}

// endBefore returns where a queue ended when the broker took over. check is false if an offset of
// the group needs no check.
func (t *Table) endBefore(e *entry, group, topic []byte, queueID int32) (end int64, check bool) {
	if t.taken == nil || t.taken == e.checked {
		return 0, false
	}
	if _, known := t.taken.groups[string(group)]; !known {
		return 0, false
	}
	end, check = t.taken.ends[string(topic)][queueID]
	return end, check
}

// memberAhead reports whether a member of a broadcasting group pulls at an offset of the old
// master, and where it has to continue.
func (t *Table) memberAhead(p *Pull) (end int64, ahead bool) {
	if t.taken == nil || len(t.taken.unchecked) == 0 {
		return 0, false
	}
	q := memberQueue{p.Conn, string(p.Group), string(p.Topic), p.QueueID}
	if _, ok := t.taken.unchecked[q]; !ok {
		return 0, false
	}
	if end = t.taken.ends[q.topic][q.queueID]; p.Offset > end {
		return end, true
	}
	delete(t.taken.unchecked, q)
	return 0, false
}
