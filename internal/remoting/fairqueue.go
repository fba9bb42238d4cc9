package remoting

import (
	"container/list"
	"net/netip"
	"sync"
)

// fairQueue is a bounded queue of jobs in which hosts take turns. A host that floods it delays a job
// of another host by one of its own, and loses its own jobs when the queue is full.
type fairQueue struct {
	limit int

	mu    sync.Mutex // guards all below; nothing is called under it
	size  int
	hosts map[netip.Addr]*hostJobs // those that have jobs
	turns list.List                // the values of hosts; the first is served next
}

type hostJobs struct {
	host netip.Addr
	jobs []*job // oldest first
	turn *list.Element
}

func newFairQueue(limit int) *fairQueue {
	return &fairQueue{limit: limit, hosts: map[netip.Addr]*hostJobs{}}
}

// push adds a job. If the queue was full, it removes and returns the newest job of the host that has
// the most. That may be j, whose host loses a tie.
func (q *fairQueue) push(host netip.Addr, j *job) (dropped *job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	h := q.hosts[host]
	if h == nil {
		h = &hostJobs{host: host}
		q.hosts[host], h.turn = h, q.turns.PushBack(h)
	}
	h.jobs = append(h.jobs, j)
	if q.size++; q.size <= q.limit {
		return nil
	}
	for _, other := range q.hosts {
		if len(other.jobs) > len(h.jobs) {
			h = other
		}
	}
	last := len(h.jobs) - 1
	dropped, h.jobs[last] = h.jobs[last], nil
	h.jobs = h.jobs[:last]
	q.removed(h)
	return dropped
}

// pop removes the oldest job of the host whose turn it is. The queue must not be empty.
func (q *fairQueue) pop() (j *job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	h := q.turns.Front().Value.(*hostJobs)
	j, h.jobs[0] = h.jobs[0], nil
	h.jobs = h.jobs[1:]
	q.turns.MoveToBack(h.turn)
	q.removed(h)
	return j
}

// removed records that h has one job less.
func (q *fairQueue) removed(h *hostJobs) {
	q.size--
	if len(h.jobs) == 0 {
		q.turns.Remove(h.turn)
		delete(q.hosts, h.host)
	}
}

func (q *fairQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.size
}
