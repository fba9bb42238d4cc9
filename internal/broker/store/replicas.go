package store

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// ReplicaPolicy determines when producers are answered. Messages that do not want
// to wait ([Message.NoWait]) are not affected.
type ReplicaPolicy struct {
	// Acks is how many replicas must have a message before its producer is answered. 0
	// means none.
	Acks int
	// Optional is how many of these may be absent, or more than OptionalLag bytes behind.
	Optional    int
	OptionalLag int64
	// MaxLag is how many bytes replicas may be behind (haSlaveFallbehindMax). If they are
	// further behind, or if there are fewer than Acks for some time, the result is
	// [SlaveNotAvailable]. So producers wait a moment for replicas that connect again, as after
	// a change of the master. Apache's 4.9 broker never waits for those. With 0, as in 5.x,
	// producers always wait until Timeout.
	MaxLag int64
	// Timeout is how long a producer waits (slaveTimeout), with a precision of 0.1 s.
	// After that the result is [FlushSlaveTimeout], and the message stays in the log.
	// Default: 3 s.
	Timeout time.Duration
}

// joinTime is how long producers wait for missing replicas. It is shorter than the time that
// clients give a broker for an answer. Otherwise they would send such messages again.
//
// Apache 4.9 answers SLAVE_NOT_AVAILABLE (11) at once. With that code and with FLUSH_SLAVE_TIMEOUT (12), the message is
// stored.
const joinTime = 700 * time.Millisecond

// tooFewReplicas is the position that enough replicas have if there are not enough.
const tooFewReplicas = -1

// replicas holds what is known about the replicas, and the producers that wait for
// them.
type replicas struct {
	waiters  waiters      // results of messages that only replicas lack
	acked    atomic.Int64 // log position that as many replicas have as required
	missing  atomic.Int64 // since when there are too few replicas, if there are; see Store.now
	watching sync.Once    // starts watchWaiters

	mu        sync.Mutex // guards the fields below
	positions []int64    // what each connected replica has
	spare     []waiting  // reused
}

// SetReplicaPolicy sets how many replicas must have a message before its producer
// is answered. It also applies to those who wait already.
func (s *Store) SetReplicaPolicy(p ReplicaPolicy) {
	setDefault(&p.Timeout, 3*time.Second)
	s.changeReplication(func(r *replication) { r.policy = p })
	if p.Acks > 0 && s.sync == nil {
		s.replicas.watching.Do(func() { s.every(timeoutCheckInterval, s.watchWaiters) })
	}
	s.answerReplicated()
}

// SetReplicas sets the log positions that the connected replicas have, in any
// order. It answers the producers whose messages have enough replicas now.
func (s *Store) SetReplicas(acked []int64) {
	s.replicas.mu.Lock()
	s.replicas.positions = append(s.replicas.positions[:0], acked...)
	s.replicas.mu.Unlock()
	s.answerReplicated()
}

// answerReplicated answers the producers that wait for replicas and need not wait
// any longer.
func (s *Store) answerReplicated() {
	r := &s.replicas
	r.mu.Lock()
	need := 0
	if rep := s.replication.Load(); rep != nil { // under the lock, so that the newest policy counts in the end
		need = rep.policy.needed(r.positions, s.log.visible.Load())
	}
	at := commonPosition(r.positions, need)
	if at == tooFewReplicas && r.acked.Load() != tooFewReplicas {
		r.missing.Store(int64(s.now()))
	}
	r.acked.Store(at)
	buf := r.spare
	r.spare = nil
	r.mu.Unlock()
	buf = r.waiters.removeWhile(buf[:0], func(x *waiting) bool { return x.end <= at })
	answerAll(buf)
	r.mu.Lock()
	r.spare = buf
	r.mu.Unlock()
}

// needed returns Acks without the optional replicas that are not in sync.
func (p *ReplicaPolicy) needed(positions []int64, end int64) int {
	inSync := 0
	for _, at := range positions {
		if end-at <= p.OptionalLag {
			inSync++
		}
	}
	return max(min(p.Acks, inSync), p.Acks-p.Optional)
}

// commonPosition returns the highest position that at least n replicas have.
func commonPosition(positions []int64, n int) int64 {
	if n <= 0 {
		return math.MaxInt64
	}
	best := int64(tooFewReplicas)
	for _, p := range positions { // there are few
		have := 0
		for _, q := range positions {
			if q >= p {
				have++
			}
		}
		if have >= n {
			best = max(best, p)
		}
	}
	return best
}

// needReplicas returns whether a message that ends at end has to wait for replicas,
// and if not, its status. now is the result of Store.now.
func (s *Store) needReplicas(p *ReplicaPolicy, end int64, now time.Duration) (Status, bool) {
	if p.Acks == 0 {
		return PutOK, false
	}
	acked := s.replicas.acked.Load()
	switch {
	case p.Optional > 0 && acked == math.MaxInt64: // none is needed
		return PutOK, false
	case p.MaxLag == 0:
	case s.replicas.mayJoin(now):
	case acked == tooFewReplicas || end-acked >= p.MaxLag:
		return SlaveNotAvailable, false
	}
	return PutOK, true
}

// mayJoin reports whether there are too few replicas, but only for a moment yet.
func (r *replicas) mayJoin(now time.Duration) bool {
	return r.acked.Load() == tooFewReplicas && now-time.Duration(r.missing.Load()) < joinTime
}
