package consumer_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// newVirtualPair returns a master and a replica in a bubble, at master:1 and replica:1.
func newVirtualPair(t *testing.T, b *fake) *replicatedBroker {
	t.Helper()
	b.topic("T", 1)
	return newReplicatedBroker(t, b, func(role string) (net.Listener, string) {
		ln, err := b.net.Listen(role + ":1")
		require.NoError(t, err)
		return ln, role + ":1"
	})
}

// kill ends a server at once.
func (p *replicatedBroker) kill(role string) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = p.servers[role].Close(ctx)
}

// restart starts a server again.
func (p *replicatedBroker) restart(t *testing.T, role string) {
	t.Helper()
	ln, err := p.net.Listen(role + ":1")
	require.NoError(t, err)
	p.start(t, role, ln)
}

// register sets the addresses in the route: of the master, and of the replica after a comma.
func (p *replicatedBroker) register(addrs string) { p.setRoute("T", routeTo(1, "b="+addrs)) }

// freeze stops a server like SIGSTOP does: after thaw, it responds to the requests that have waited.
func (p *replicatedBroker) freeze(role string) (thaw func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	thawed := make(chan struct{})
	p.frozen = role
	p.thawed = thawed
	return sync.OnceFunc(func() { close(thawed) })
}

// forget drops the recorded requests.
func (p *replicatedBroker) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = nil
}

// lastPull returns the role that was pulled last.
func (p *replicatedBroker) lastPull() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range slices.Backward(p.requests) {
		if q.code == wire.ReqPullMessage {
			return q.role
		}
	}
	return ""
}

// consumers start a consumer of each mode that is not in order. Messages go to got.
var consumers = map[string]func(t *testing.T, b *fake, got *received) (stop func() error){
	"push": func(t *testing.T, b *fake, got *received) func() error {
		return start(t, newPush(t, b.client(), earliest, subscribeT(got.handle))).stop
	},
	"lite pull": func(t *testing.T, b *fake, got *received) func() error {
		return pollInto(t, newLite(t, b.client(), earliest, fromT), got)
	},
	"assigned queues": func(t *testing.T, b *fake, got *received) func() error {
		return pollInto(t, newLite(t, b.client(), earliest, consumer.FromQueues(queueT(0))), got)
	},
}

// pollInto polls until stop is called.
func pollInto(t *testing.T, l *consumer.LitePull, got *received) (stop func() error) {
	t.Helper()
	require.NoError(t, l.Ready(t.Context()))
	go func() {
		for {
			msgs, err := l.Poll(context.Background())
			if err != nil {
				return
			}
			got.add(msgs...)
		}
	}()
	return func() error { return l.Close(context.Background()) }
}

// The master dies, and its replica serves at once. Offsets are committed there. When the master
// is back, or another one appears, consumers return to it, and commit there. No message comes
// twice.
func TestMasterDies(t *testing.T) {
	for mode, begin := range consumers {
		for name, back := range map[string]string{"and returns": "master:1", "and is replaced by the replica": "replica:1"} {
			t.Run(mode+" "+name, func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fake) {
					p := newVirtualPair(t, b)
					var got received
					stop := begin(t, b, &got)
					n := 0
					put := func() {
						t.Helper()
						n++
						b.put("T", 0, fmt.Sprint(n))
						before := time.Now()
						for len(got.bodies()) < n {
							time.Sleep(time.Millisecond)
							require.Less(t, time.Since(before), 200*time.Millisecond)
						}
					}
					put()
					time.Sleep(time.Minute)
					require.Equal(t, master, p.lastPull())

					p.forget()
					p.kill(master)
					put()
					p.register(",replica:1")
					put()
					time.Sleep(10 * time.Second)
					put()
					time.Sleep(10 * time.Second)
					require.Equal(t, []string{replica}, p.roles(wire.ReqUpdateConsumerOffset))

					p.forget()
					if back == "master:1" {
						p.restart(t, master)
						p.register(back + ",replica:1")
					} else {
						p.register(back)
					}
					time.Sleep(5 * time.Second)
					put()
					time.Sleep(10 * time.Second)
					if back == "master:1" {
						require.Equal(t, master, p.lastPull())
						require.Contains(t, p.roles(wire.ReqUpdateConsumerOffset), master)
					}
					require.NoError(t, stop())
					for body, times := range got.bodies() {
						require.Equal(t, 1, times, body)
					}
					require.EqualValues(t, n, b.stored("T", 0))
				})
			})
		}
	}
}

// A master that hangs is noticed, and its replica serves until it answers again.
func TestMasterFreezes(t *testing.T) {
	for mode, begin := range consumers {
		t.Run(mode, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				p := newVirtualPair(t, b)
				var got received
				stop := begin(t, b, &got)
				time.Sleep(time.Minute)
				synctest.Wait() // a poll is renewed at this very moment
				await := func(body string, limit time.Duration) {
					t.Helper()
					b.put("T", 0, body)
					before := time.Now()
					for got.bodies()[body] == 0 {
						time.Sleep(time.Millisecond)
					}
					t.Log(body, "after", time.Since(before))
					require.Less(t, time.Since(before), limit)
				}
				b.mu.Lock()
				b.polls = nil // the one that is held is not answered either
				b.mu.Unlock()
				thaw := p.freeze(master)
				defer thaw()
				await("one", 25*time.Second)
				for i := range 40 {
					await(fmt.Sprint("more ", i), 200*time.Millisecond)
					time.Sleep(time.Second)
				}
				thaw()
				time.Sleep(10 * time.Second) // the next probe
				require.Equal(t, master, p.lastPull())
				p.forget()
				await("last", 200*time.Millisecond)
				synctest.Wait()
				require.Equal(t, []string{master}, p.roles(wire.ReqPullMessage))
				require.NoError(t, stop())
				require.EqualValues(t, 42, b.stored("T", 0))
			})
		})
	}
}

// Ordered consumers wait for the master, because it has the locks. Then they continue at once.
func TestOrderedWaitsForTheMaster(t *testing.T) {
	for _, outage := range []time.Duration{time.Second, 30 * time.Second, 5 * time.Minute} {
		t.Run(outage.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				p := newVirtualPair(t, b)
				var got received
				c := start(t, newOrdered(t, b.client(), subscribeT(got.handle)))
				b.put("T", 0, "0")
				time.Sleep(time.Minute)
				p.kill(master)
				p.register(",replica:1")
				for i := range 10 {
					b.put("T", 0, fmt.Sprint(i+1))
				}
				time.Sleep(outage)
				require.Len(t, got.bodies(), 1)
				p.restart(t, master)
				p.register("master:1,replica:1")
				back := time.Now()
				for len(got.bodies()) < 11 {
					time.Sleep(time.Millisecond)
				}
				t.Log("continues after", time.Since(back))
				require.Less(t, time.Since(back), max(outage/9, 100*time.Millisecond)+500*time.Millisecond)
				require.NoError(t, c.stop())
				got.mu.Lock()
				for i, m := range got.msgs {
					require.EqualValues(t, i, m.Offset)
				}
				got.mu.Unlock()
				require.EqualValues(t, 11, b.stored("T", 0))
			})
		})
	}
}

// An offset is never moved back at a master that returns: while it was away, the queue was taken
// over from a replica that was behind.
func TestOffsetOfTheMasterIsHigher(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		p := newVirtualPair(t, b)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		queue := wire.MessageQueue{Topic: "T", Broker: "b"}
		offset := func(off int64) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.offsets[queue] = off
		}
		offset(5) // the replica's copy
		p.kill(master)
		p.register(",replica:1")
		release := make(chan struct{})
		c := start(t, newPush(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 7 {
				<-release
			}
			return nil
		})))
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 7, b.stored("T", 0))
		offset(9) // the master's
		p.restart(t, master)
		p.register("master:1,replica:1")
		time.Sleep(time.Minute)
		require.EqualValues(t, 9, b.stored("T", 0))
		close(release)
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 10, b.stored("T", 0))
		require.NoError(t, c.stop())
	})
}
