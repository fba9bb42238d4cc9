package pop

import (
	"sync"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// With [Config.LikeApache] the service has the faults of both stores of Apache's broker, for tests of clients:
//
//   - A change of the invisible time acknowledges its own checkpoint if that has the key of the old one.
//     The default store tells checkpoints apart by first offset and pop time, and the KV store by the
//     time of return.
//   - Giving back an ordered message counts as an attempt.
//   - Only the number of messages limits an answer.
//   - With [Config.LikeKVStore], a POP that is not ordered continues after the group's last pull or POP. It
//     commits where it began, and names the revive queue 0. A POP gives the group offsets only in the
//     queues that it reads.

// clockStands reports whether the broker has a manual clock of its own. A client cannot wait for
// the next millisecond of such a clock.
func (s *Service) clockStands() bool { return s.clock != s.cfg.Liveness }

// collides reports whether a change can acknowledge its own checkpoint. While the clock stands, each
// repetition of the change would do so again, and the message would be lost.
func (s *Service) collides() bool { return s.cfg.LikeApache && !s.clockStands() }

// sameReturn reports whether a changed message would return in the same millisecond as before.
func sameReturn(old *wire.PopHandle, ck *wire.PopCheckpoint) bool {
	return old.PopTime+old.InvisibleMillis == ck.ReviveTime()
}

// pullEnds has the offset after the last pull of each queue, until a POP continues there.
type pullEnds struct {
	mu   sync.Mutex // guards next
	next map[queueKey]int64
}

func (p *pullEnds) take(k queueKey) (next int64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next, ok = p.next[k]
	delete(p.next, k)
	return next, ok
}

// Pulled notes where a pull of a group has ended.
func (s *Service) Pulled(topic, group string, queue int32, next int64) {
	if !s.cfg.LikeKVStore {
		return
	}
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	s.pulls.next[queueKey{topic, group, queue}] = next
}

// PullEnd returns where a POP would continue because of a pull, and otherwise 0.
func (s *Service) PullEnd(topic, group string, queue int32) int64 {
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	return s.pulls.next[queueKey{topic, group, queue}]
}
