package trans

import "sync"

// opBatch collects half offsets for op records. Without an OpInterval these are only those
// whose record could not be written at once.
type opBatch struct {
	mu     sync.Mutex // a leaf
	halves []int64
	bytes  int
	at     int64 // ms: when they are due
}

func (b *opBatch) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.halves, b.bytes = nil, 0
}

// addOp adds an offset.
func (s *Service) addOp(half int64) {
	wait := s.cfg.OpInterval.Milliseconds()
	if wait <= 0 {
		wait = retryMs
	}
	b := &s.batch
	b.mu.Lock()
	if len(b.halves) == 0 {
		b.at = s.now() + wait
	}
	b.halves = append(b.halves, half)
	b.bytes += len(opBody(nil, []int64{half})) + 1
	full := b.bytes > s.cfg.OpSize
	first := len(b.halves) == 1
	if full {
		b.at = s.now()
	}
	b.mu.Unlock()
	if full || first {
		s.runner.Ask()
	}
}

// due returns when the batch is to be written in ms, 0 if it is empty.
func (b *opBatch) due() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.halves) == 0 {
		return 0
	}
	return b.at
}

// writeBatch writes op records for the collected offsets, if they are due or all is true.
func (s *Service) writeBatch(all bool) {
	b := &s.batch
	for {
		b.mu.Lock()
		if len(b.halves) == 0 || !all && b.at > s.now() {
			b.mu.Unlock()
			return
		}
		n := len(b.halves)
		for n > 1 && len(opBody(nil, b.halves[:n])) > s.cfg.OpSize {
			n /= 2
		}
		some := append([]int64(nil), b.halves[:n]...)
		b.mu.Unlock()
		m := s.opMessage(opBody(nil, some))
		m.NoWait = true
		res, _ := s.cfg.Put(&m, nil)
		if !res.Status.Stored() {
			res.LogFailure(s.cfg.Log, "op record not stored, trying again", "status", res.Status, "err", res.Err)
			b.mu.Lock()
			b.at = s.now() + retryMs
			b.mu.Unlock()
			return
		}
		s.noteOp(res.QueueOffset, res.End, some)
		b.mu.Lock()
		b.halves = append(b.halves[:0], b.halves[n:]...)
		b.bytes = 0
		for _, half := range b.halves {
			b.bytes += len(opBody(nil, []int64{half})) + 1
		}
		b.mu.Unlock()
	}
}

// noteOp notes an op record that was stored.
func (s *Service) noteOp(offset, end int64, halves []int64) {
	last := int64(-1)
	for _, n := range halves {
		last = max(last, n)
	}
	s.mu.Lock()
	s.ops[offset] = last
	s.mu.Unlock()
	s.progress.noteRecord(end)
}
