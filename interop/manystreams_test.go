package interop

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func TestManyLiteTopics(t *testing.T) {
	slow.Test(t)
	for v, names := range map[*variant]int{&plainVariant: 10000, &grpcVariant: 4400} {
		v.inBubble(t, "restart", nil, func(t *testing.T, d *deployment) {
			newTrial(t, d).movesManyNames(names, func() { d.cluster.Restart("broker-a") })
		})
	}
}

// A streamLedger judges the calls of all members. Each body is the number of its round.
type streamLedger struct {
	mu                sync.Mutex
	next              map[string]int // the round that a name has not had yet
	busy              map[string]int
	done              int
	gaps              []string
	repeats, overlaps map[string]int // by broker
}

func (l *streamLedger) handle(_ context.Context, m *rocketmq.MessageView) error {
	round, _ := strconv.Atoi(string(m.Body))
	l.mu.Lock()
	if l.busy[m.LiteTopic]++; l.busy[m.LiteTopic] > 1 {
		l.overlaps[m.Queue.Broker]++
	}
	switch next := l.next[m.LiteTopic]; {
	case round > next:
		l.gaps = append(l.gaps, m.LiteTopic+"#"+string(m.Body))
	case round < next:
		l.repeats[m.Queue.Broker]++
	default:
		l.next[m.LiteTopic]++
		l.done++
	}
	l.mu.Unlock()
	time.Sleep(5 * time.Millisecond) // so that moves meet calls
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy[m.LiteTopic]--
	return nil
}

// movesManyNames sends rounds of messages to n names of an exclusive group, while some move between its 8 members.
// restart restarts broker-a.
func (x *trial) movesManyNames(n int, restart func()) {
	const members, rounds, moved = 8, 6, 1000
	topic, names := x.parent(true), liteNames(n)
	l := &streamLedger{next: map[string]int{}, busy: map[string]int{}, repeats: map[string]int{}, overlaps: map[string]int{}}
	var all []*consumer.Streams
	for share := range slices.Chunk(names, len(names)/members) {
		c, err := consumer.NewStreams(x.subscriber(), x.name, consumer.OnNameLost(func(context.Context, string) {}),
			consumer.Subscribe(topic, selector.All(), consumer.Each(l.handle)))
		x.start(c, err)
		x.ok(c.Follow(x.ctx, share...))
		all = append(all, c)
	}
	p, err := producer.New(x.client(x.d.direct), unhurried...)
	x.ok(err)
	send := func(round int) {
		var rest []*rocketmq.Message
		for _, name := range names {
			rest = append(rest, &rocketmq.Message{Topic: topic, LiteTopic: name, Body: strconv.AppendInt(nil, int64(round), 10)})
		}
		assert.True(x, x.eventually(func() bool {
			results, _ := p.SendBatch(x.ctx, rest)
			var failed []*rocketmq.Message
			for i, m := range rest {
				if i >= len(results) || results[i].Status == 0 {
					failed = append(failed, m)
				}
			}
			rest = failed
			return len(rest) == 0
		}), "round %d is sent", round)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for round := range rounds {
		var work sync.WaitGroup
		work.Go(func() { send(round) })
		if round == rounds/2 {
			work.Go(restart)
		}
		for some := range slices.Chunk(random.Perm(len(names))[:moved], moved/members/5) {
			var taken []string
			for _, i := range some {
				taken = append(taken, names[i])
			}
			assert.NoError(x, all[random.IntN(members)].Follow(x.ctx, taken...))
		}
		work.Wait()
		time.Sleep(100 * time.Millisecond) // in virtual time, the work above takes none
	}
	complete := x.eventually(func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.done == rounds*len(names) || len(l.gaps) > 0
	})
	x.awaitOneMemberEach(names, all)
	l.mu.Lock()
	defer l.mu.Unlock()
	x.Logf("%d messages; repeats %v, overlaps %v", l.done, l.repeats, l.overlaps)
	require.Zero(x, len(l.gaps), "out of order: %.200s", l.gaps)
	require.True(x, complete, "all messages have arrived")
	// A broker forgets at a restart which messages are out.
	require.Zero(x, l.overlaps["broker-b"]+l.repeats["broker-b"])
}

// awaitOneMemberEach waits for the notices that are on their way. The limit allows for a proxy, which
// caches routes for 20 s, and for retaking thousands of names.
func (x *trial) awaitOneMemberEach(names []string, members []*consumer.Streams) {
	x.Helper()
	var followed []string
	began := time.Now()
	x.eventually(func() bool {
		followed = nil
		for _, c := range members {
			followed = append(followed, c.Following()...)
		}
		return len(followed) <= len(names) || time.Since(began) > time.Minute
	})
	x.Logf("waited %v for notices", time.Since(began).Round(time.Millisecond))
	slices.Sort(followed)
	var shared []string
	for i := 1; i < len(followed); i++ {
		if followed[i] == followed[i-1] {
			shared = append(shared, followed[i])
		}
	}
	assert.True(x, slices.Equal(slices.Sorted(slices.Values(names)), followed),
		"each of %d names has one member; %d are followed; shared: %v", len(names), len(followed), shared[:min(len(shared), 20)])
}
