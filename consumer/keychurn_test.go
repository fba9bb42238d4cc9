package consumer_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var churnSeed = flag.Uint64("churn-seed", 0, "the seed of TestKeyChurn; 0: a new one")

// keyChecker observes the calls of all members. The body of a message is its number within its key.
type keyChecker struct {
	t *testing.T

	mu       sync.Mutex
	rand     *rand.Rand
	busy     map[string]bool
	next     map[string]int // the first number that has not been handled
	repeated int
}

func (k *keyChecker) handle(ctx context.Context, m *rocketmq.MessageView) (err error) {
	key := m.ShardingKey
	k.mu.Lock()
	assert.False(k.t, k.busy[key], "two calls for key %s", key)
	assert.LessOrEqual(k.t, number(m), k.next[key], "key %s skips a message", key)
	k.busy[key] = true
	takes := time.Duration(k.rand.IntN(400)) * time.Millisecond
	if k.rand.IntN(200) == 0 {
		takes = 8 * time.Second
	}
	if m.Attempt < 3 && k.rand.IntN(20) == 0 {
		err = errRandom
	}
	k.mu.Unlock()
	select {
	case <-time.After(takes):
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch k.busy[key] = false; {
	case err != nil:
	case number(m) == k.next[key]:
		k.next[key]++
	default:
		k.repeated++
	}
	return err
}

// Handlers fail and hang while members come and go, lose their network and so their locks, and
// brokers are killed. No two calls for a key overlap, no key skips a message, and every message is
// handled. If members only come and go, nothing is repeated.
func TestKeyChurn(t *testing.T) {
	slow.Test(t)
	kinds := map[string]func(t *testing.T, cl *rocketmq.Client, k *keyChecker) handlerConsumer{
		"by key": func(t *testing.T, cl *rocketmq.Client, k *keyChecker) handlerConsumer {
			return newOrdered(t, cl, subscribeT(k.handle, consumer.ByKey(), consumer.Concurrency(32), consumer.Span(64)), consumer.WithDrainTimeout(2*time.Minute))
		},
		"pop in order": func(t *testing.T, cl *rocketmq.Client, k *keyChecker) handlerConsumer {
			return newPop(t, cl, subscribeT(k.handle), consumer.InOrder(), consumer.WithInvisible(20*time.Second))
		},
	}
	for name, kind := range kinds {
		for _, faults := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", faults ", faults), func(t *testing.T) {
				seed := *churnSeed
				if seed == 0 {
					seed = rand.Uint64()
				}
				t.Logf("-churn-seed %d", seed)
				virtual(t, 2, func(t *testing.T, b *testbroker.Cluster) { keyChurn(t, b, seed, faults, kind) }, testbroker.Brokers(2))
			})
		}
	}
}

func keyChurn(t *testing.T, b *testbroker.Cluster, seed uint64, faults bool, kind func(*testing.T, *rocketmq.Client, *keyChecker) handlerConsumer) {
	r := rand.New(rand.NewPCG(seed, 1))
	k := &keyChecker{t: t, rand: rand.New(rand.NewPCG(seed, 2)), busy: map[string]bool{}, next: map[string]int{}}
	type member struct {
		*running
		network *breakableNetwork
	}
	join := func() member {
		network := &breakableNetwork{dial: b.Dial}
		cl := b.Client(t, rocketmq.WithDialer(network.Dial), rocketmq.WithInstanceName(fmt.Sprint(r.Uint64())))
		return member{start(t, kind(t, cl, k)), network}
	}
	p, err := producer.New(b.Client(t))
	require.NoError(t, err)
	queues := map[string]rocketmq.Queue{} // a key stays in its queue also while a broker is missing
	sent := map[string]int{}
	members := []member{join()}
	for range 20 {
		for range 100 {
			key := fmt.Sprint(r.IntN(1 + r.IntN(40)))
			if _, ok := queues[key]; !ok {
				queues[key] = rocketmq.Queue{Topic: "T", Broker: b.Brokers()[r.IntN(2)], ID: r.IntN(2)}
			}
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", ShardingKey: key, Body: fmt.Append(nil, sent[key])}, producer.To(queues[key]))
			require.NoError(t, err)
			sent[key]++
		}
		time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
		i := r.IntN(len(members))
		switch what := r.IntN(6); {
		case faults && what == 0:
			members[i].network.interrupt()
			time.Sleep(time.Duration(r.IntN(90)) * time.Second)
			members[i].network.restore()
		case faults && what == 1:
			// A broker that restarts has no locks, so it must stay away for longer than members trust theirs.
			broker := b.Brokers()[r.IntN(2)]
			b.Kill(broker)
			time.Sleep(45 * time.Second)
			b.Restart(broker)
			time.Sleep(35 * time.Second)
		case len(members) < 2 || len(members) < 5 && what%2 == 0:
			members = append(members, join())
		default:
			if err := members[i].stop(); !faults {
				require.NoError(t, err)
			}
			members = slices.Delete(members, i, i+1)
		}
	}
	require.NoError(t, b.WaitConsumed(within(t, time.Hour), "G", "T", 2000))
	for _, m := range members {
		require.NoError(t, m.stop())
	}
	require.Equal(t, sent, k.next)
	if t.Logf("%d repeated", k.repeated); !faults {
		require.Zero(t, k.repeated)
	}
}
