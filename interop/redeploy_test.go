package interop

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
)

// A redeployLoad is the traffic of a group whose members are replaced.
type redeployLoad struct {
	name      string
	perSecond int
	slowEvery int // every such call takes 3 s, and the others 20 ms
}

var redeployLoads = []redeployLoad{{"some slow calls", 100, 50}, {"only slow calls", 8, 1}}

func TestRedeploymentRepeatsNothing(t *testing.T) {
	slow.Test(t)
	for _, v := range []*variant{&plainVariant, &leastRightsVariant, &proxyVariant, &grpcVariant} {
		for _, load := range redeployLoads {
			v.inBubble(t, load.name, nil, func(t *testing.T, d *deployment) {
				limit := 4 * time.Second
				if d.proxied {
					limit = 6 * time.Second
				}
				assert.LessOrEqual(t, newTrial(t, d).redeploys(load), limit, "the longest wait in virtual time")
			})
		}
	}
}

// redeploys replaces three members with default options. Each old one stops 5 s after its successor has started.
func (x *trial) redeploys(load redeployLoad) (longestWait time.Duration) {
	const members, overlap, seconds = 3, 5 * time.Second, 30
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, seconds*load.perSecond)
	var (
		mu                  sync.Mutex
		seen                = map[int]bool{}
		repeated, cancelled atomic.Int32
	)
	handle := func(ctx context.Context, m *rocketmq.MessageView) error {
		n := numberOf(m.Body)
		mu.Lock()
		if seen[n] {
			repeated.Add(1)
		}
		seen[n] = true
		longestWait = max(longestWait, time.Since(m.BornAt))
		mu.Unlock()
		takes := 20 * time.Millisecond
		if n%load.slowEvery == 0 {
			takes = 3 * time.Second
		}
		select {
		case <-time.After(takes):
			return nil
		case <-ctx.Done():
			cancelled.Add(1)
			return ctx.Err()
		}
	}
	var log logMessages
	options := append(slices.Clone(x.d.subscriber), rocketmq.WithLogger(warningsOf(x, &log)))
	var stops []func()
	join := func() {
		stop := x.start(consumer.NewPush(x.client(options), x.name, consumer.Subscribe(topic, selector.All(), consumer.Each(handle))))
		stops = append(stops, stop)
	}
	for range members {
		join()
	}
	p := x.producer()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		began := time.Now()
		for i, m := range ms {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(load.perSecond))))
			if _, err := p.Send(x.ctx, m); !assert.NoError(x, err) {
				return
			}
		}
	})
	time.Sleep(overlap)
	for i := range members {
		join()
		time.Sleep(overlap)
		stops[i]()
	}
	assert.True(x, x.eventually(func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(seen) == len(ms)
	}), "all messages have come")
	for _, stop := range stops[members:] {
		stop()
	}
	x.Logf("%d messages, %d repeated, %d cancelled, longest wait %v", len(ms), repeated.Load(), cancelled.Load(), longestWait)
	assert.Zero(x, repeated.Load(), "repeated calls")
	assert.Zero(x, cancelled.Load(), "cancelled calls")
	if x.d.cluster != nil { // a busy JVM may pause
		assert.Empty(x, log.read(), "warnings")
	}
	return longestWait
}
