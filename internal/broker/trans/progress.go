package trans

import (
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// progress holds back the group's offsets of the half and the op queue until the log is
// on disk up to the records that they depend on. If a power loss took away an op record
// whose transaction the offsets count as decided, nobody would ever ask about it.
type progress struct {
	mu       sync.Mutex // a leaf
	end      int64      // of the last record that decides something
	pending  bool
	half, op int64 // offsets that wait until the log is on disk up to upTo
	upTo     int64
}

// reset drops the offsets that wait, and forgets records beyond the end of the log.
func (p *progress) reset(end int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end, p.pending = min(p.end, end), false
}

// noteRecord notes the end of a record that decides something.
func (p *progress) noteRecord(end int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end = max(p.end, end)
}

// publishable returns the offsets to be committed now, given the newest ones; false if
// they have to wait.
func (p *progress) publishable(half, op, flushed int64) (int64, int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.pending || p.end <= flushed {
		p.pending, p.half, p.op, p.upTo = true, half, op, p.end
	}
	if p.upTo > flushed {
		return 0, 0, false
	}
	p.pending = false
	return p.half, p.op, true
}

// advance commits the group's offsets.
func (s *Service) advance() {
	s.mu.Lock()
	half, op := s.finished()
	s.mu.Unlock()
	half, op, ok := s.progress.publishable(half, op, s.store.FlushedTo())
	if !ok { // the log will be on disk soon
		s.runner.AskWithin(time.Second)
		return
	}
	s.commit(wire.TopicHalf, half)
	s.commit(wire.TopicOpHalf, op)
}

func (s *Service) commit(topic string, offset int64) {
	if old, ok := s.cfg.Offsets.Offset([]byte(Group), []byte(topic), 0); ok && old == offset {
		return
	}
	if offset > 0 {
		s.cfg.Offsets.Commit([]byte(Group), []byte(topic), 0, offset)
	}
}
