package store

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// DefaultDelayLevels returns the default delays, level 1 first: 1 s to 2 h.
func DefaultDelayLevels() []time.Duration {
	const s, m, h = time.Second, time.Minute, time.Hour
	return []time.Duration{s, 5 * s, 10 * s, 30 * s, m, 2 * m, 3 * m, 4 * m, 5 * m, 6 * m, 7 * m, 8 * m, 9 * m, 10 * m, 20 * m, 30 * m, h, 2 * h}
}

// NextUnit returns the first unit of a queue at or after an offset, and its offset.
// If there is none, ok is false and at is the offset of the next unit: the queue's
// maximum, or 0 if the queue does not exist.
func (s *Store) NextUnit(topic string, queueID int32, offset int64) (at int64, u cq.Unit, ok bool) {
	q := s.queues.find(topic, queueID)
	if q == nil {
		return 0, cq.Unit{}, false
	}
	// Load the maximum first, as in Get.
	limit := q.cq.Max()
	for at = max(offset, q.cq.Min()); at < limit; at++ {
		v := q.cq.View(at)
		n := v.Len()
		for i := range n {
			if u = v.At(i); !u.IsFiller() {
				v.Release()
				return at + int64(i), u, true
			}
		}
		v.Release()
		at = (at/q.cq.FileUnits()+1)*q.cq.FileUnits() - 1 // the file is missing or empty
	}
	return limit, cq.Unit{}, false
}

// Record calls f with the record that a unit points to. r is only valid during the
// call. It returns false without calling f if the log does not have the record, or if it
// is damaged; that is logged and counted.
func (s *Store) Record(u cq.Unit, f func(r *wire.Record)) bool {
	if s.closed.Load() {
		return false
	}
	log := logReader{log: s.log}
	defer log.release()
	var r wire.Record
	if b, damage := log.record(u, &r); b == nil {
		if damage != "" {
			s.log.reportDamage(u.Phy, damage)
		}
		return false
	}
	f(&r)
	return true
}

// FlushedTo returns the log position up to which everything is on disk, or in an elected group
// committed.
func (s *Store) FlushedTo() int64 {
	if s.cfg.Elected {
		return s.log.visible.Load()
	}
	return s.flushed.Load()
}

// LogFileSize returns the size of a commit log file in bytes.
func (s *Store) LogFileSize() int64 { return s.cfg.CommitLogFileSize }
