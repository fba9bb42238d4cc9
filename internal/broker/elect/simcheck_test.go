package elect

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ack is an acknowledged message.
type ack struct {
	store.PutResult
	body []byte
}

type queueName struct {
	topic string
	id    int32
}

// history is everything that any member has ever made readable. All members must agree with it
// for ever, and must have all of it in the end. So nothing that it contains can be lost.
type history struct {
	log       []byte
	queues    map[queueName][]int64 // positions, by offset
	storeTime int64
	sent      map[string]bool // bodies; false once they are in the log
	acked     int
}

func newHistory() history {
	return history{queues: map[queueName][]int64{}, sent: map[string]bool{}}
}

// check compares what has happened since the last call with the history.
func (s *sim) check() {
	synctest.Wait()
	for _, m := range s.running() {
		s.checkMember(m)
	}
	s.mu.Lock()
	acks := s.acks
	s.acks = nil
	s.mu.Unlock()
	h := &s.history
	for _, a := range acks {
		var r wire.Record
		_, err := wire.DecodeRecord(h.log[min(int(a.PhyOffset), len(h.log)):], &r)
		if err != nil || !bytes.Equal(r.Body, a.body) || r.QueueOffset != a.QueueOffset {
			s.violate("acknowledged message is not committed: position %d", a.PhyOffset)
		}
		h.acked++
	}
}

func (s *sim) checkMember(m *machine) {
	if err := s.history.read(m.store, &m.checked); err != nil {
		s.violate("%v, on %s", err, m.Name)
	}
	id := m.node.hello.Load().ID
	if m.id != 0 && id != m.id && !m.lostData {
		s.violate("vote lost without a reason: %s", m.Name)
	}
	m.id = id
}

// read compares the readable log of a store from *pos on with the history, and adds what is new.
func (h *history) read(st *store.Store, pos *int64) error {
	log := st.LogRange()
	for *pos = max(*pos, log.Begin); *pos < log.End; {
		c, err := st.ReadLog(*pos, simFileSize)
		if err != nil {
			return err
		}
		b := bytes.Clone(c.Data)
		c.Release()
		known := min(len(b), len(h.log)-int(*pos))
		if known < 0 || !bytes.HasPrefix(h.log[*pos:], b[:known]) {
			return fmt.Errorf("committed logs differ: after position %d", *pos)
		}
		if err := h.extend(b[known:]); err != nil {
			return fmt.Errorf("%w: position %d", err, len(h.log))
		}
		*pos += int64(len(b))
	}
	return nil
}

func (h *history) extend(b []byte) error {
	for len(b) > 0 {
		var r wire.Record
		n, err := wire.DecodeRecord(b, &r)
		if err == nil {
			err = h.addRecord(&r)
		}
		if err != nil && !errors.Is(err, wire.ErrBlank) {
			return err
		}
		h.log, b = append(h.log, b[:n]...), b[n:]
	}
	return nil
}

func (h *history) addRecord(r *wire.Record) error {
	q := queueName{string(r.Topic), r.QueueID}
	switch {
	case r.QueueOffset != int64(len(h.queues[q])):
		return fmt.Errorf("offsets have a gap or repeat: %v has %d instead of %d", q, r.QueueOffset, len(h.queues[q]))
	case r.StoreTime < h.storeTime:
		return errors.New("store time decreases")
	case q == queueName{wire.TopicJournal, 1}: // a topic is deleted
		h.queues[queueName{string(r.Body), 0}] = nil
	case q.topic == wire.TopicJournal:
	case !h.sent[string(r.Body)]:
		return errors.New("message is invented or repeated")
	default:
		h.sent[string(r.Body)] = false
	}
	h.queues[q], h.storeTime = append(h.queues[q], r.PhyOffset), r.StoreTime
	return nil
}

// checkQueues checks that consumers of a member find exactly the records of its log.
func (h *history) checkQueues(m *machine) error {
	log := m.store.LogRange()
	if log.End != int64(len(h.log)) {
		return nil // the leader has just written metadata
	}
	for q, positions := range h.queues {
		first, _ := slices.BinarySearch(positions, log.Begin)
		for offset := first; offset < len(positions); offset++ {
			if at, u, _ := m.store.NextUnit(q.topic, q.id, int64(offset)); at != int64(offset) || u.Phy != positions[offset] {
				return fmt.Errorf("queues differ: %s lacks offset %d of %v", m.Name, offset, q)
			}
		}
		if end := m.store.MaxOffset(q.topic, q.id); end > int64(len(positions)) {
			return fmt.Errorf("queues differ: %v of %s ends at %d instead of %d", q, m.Name, end, len(positions))
		}
	}
	return nil
}
