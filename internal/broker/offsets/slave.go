package offsets

import (
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A slave has a copy of its master's table. While consumers cannot reach the master, they commit
// offsets to the slave. Those are kept until the master knows them.

// Committed is the offset of a group in a queue.
type Committed struct {
	Group, Topic string
	QueueID      int32
	Offset       int64
}

// SetSlave is called when the broker becomes a slave or a master. A master forgets which offsets
// were committed while it was a slave, because no other broker has to know them.
func (t *Table) SetSlave(slave bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slave = slave
	if slave {
		t.taken = nil
		return
	}
	t.eachAhead(func(o Committed) { t.markKnown(&o) })
}

// Merge replaces the table by that of the master, in the format of the file. Only offsets that
// were committed here remain, if they are ahead of the master's. The table depends on the commit
// log up to logEnd, as after [Table.DependOn]. If Merge returns an error, it has changed nothing.
func (t *Table) Merge(doc []byte, logEnd int64) error {
	s, err := wire.DecodeConsumerOffsets(doc)
	if err != nil {
		return err
	}
	t.DependOn(logEnd)
	t.mu.Lock()
	defer t.mu.Unlock()
	var own []Committed
	t.eachAhead(func(o Committed) { own = append(own, o) })
	t.groups = map[string]map[string]map[int32]entry{}
	t.put(s.Offsets, entry{stored: true})
	for _, o := range own {
		q := t.ensureQueues([]byte(o.Group), []byte(o.Topic))
		if e := q[o.QueueID]; !e.stored || e.offset < o.Offset {
			q[o.QueueID] = entry{offset: o.Offset, stored: true, ahead: true}
		}
	}
	t.version = s.Version
	t.revision++
	return nil
}

// Adopt advances to the offsets that were committed to a slave. doc is the table of that slave.
func (t *Table) Adopt(doc []byte) error {
	s, err := wire.DecodeConsumerOffsets(doc)
	if err != nil {
		return err
	}
	for key, queues := range s.Ahead {
		if topic, group, ok := strings.Cut(key, "@"); ok {
			for id, offset := range queues {
				t.Advance([]byte(group), []byte(topic), id, offset)
			}
		}
	}
	return nil
}

// Ahead returns the offsets that were committed here and that the master may not know.
func (t *Table) Ahead() (list []Committed) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.eachAhead(func(o Committed) { list = append(list, o) })
	return list
}

func (t *Table) eachAhead(f func(Committed)) {
	for group, byTopic := range t.groups {
		for topic, queues := range byTopic {
			for id, e := range queues {
				if e.ahead {
					f(Committed{Group: group, Topic: topic, QueueID: id, Offset: e.offset})
				}
			}
		}
	}
}

// MarkKnown records that the master knows an offset, unless it has changed since
// [Table.Ahead]. From now on the master's offset counts.
func (t *Table) MarkKnown(o *Committed) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markKnown(o)
}

func (t *Table) markKnown(o *Committed) {
	q := t.queues([]byte(o.Group), []byte(o.Topic))
	if e := q[o.QueueID]; e.ahead && e.offset == o.Offset {
		e.ahead = false
		q[o.QueueID] = e
		t.revision++
	}
}
