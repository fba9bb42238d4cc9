package pop

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
)

const (
	// parallelTopics is how many routes a [Consumer] looks up at a time.
	parallelTopics = 128
	// startingQueues is how many queues of one broker a member starts at a time. Each has about one request in flight.
	startingQueues = 1024
)

// Brokers is what a member knows about its brokers, apart from any topic. The sources of a member share it, so that
// they ask once. The zero value is ready for concurrent use.
type Brokers struct {
	limits client.AttemptLimits

	mu     sync.Mutex // guards byName
	byName map[string]*brokerState
}

type brokerState struct {
	starting *semaphore.Weighted // counts queues, see startingQueues
	asking   run.Turn            // for the limit of attempts
	notKV    atomic.Int64        // responses that cannot have come from the KV store
}

func (b *Brokers) state(name string) *brokerState {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.byName[name]
	if s == nil {
		if b.byName == nil {
			b.byName = make(map[string]*brokerState)
		}
		s = &brokerState{starting: semaphore.NewWeighted(startingQueues), asking: run.NewTurn()}
		b.byName[name] = s
	}
	return s
}

// attempts is [client.AttemptLimits.Get], with one request for all topics that ask at the same time.
func (b *Brokers) attempts(ctx context.Context, rt *client.Runtime, group, broker, addr string) int {
	asking := b.state(broker).asking
	if asking.TakeContext(ctx) != nil {
		return b.limits.Known(broker)
	}
	defer asking.Release()
	return b.limits.Get(ctx, rt, group, broker, addr)
}
