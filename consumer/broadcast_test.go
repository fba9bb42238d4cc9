package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// scriptedStore is an offset store that the test can inspect and make fail.
type scriptedStore struct {
	mu      sync.Mutex // guards all below
	table   map[rocketmq.Queue]int64
	groups  map[string]bool
	saves   int
	loadErr error
	saveErr error
}

func (s *scriptedStore) Load(_ context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note(group)
	if s.loadErr != nil {
		return nil, s.loadErr
	}
	out := map[rocketmq.Queue]int64{}
	for _, q := range queues {
		if off, ok := s.table[q]; ok {
			out[q] = off
		}
	}
	return out, nil
}

func (s *scriptedStore) Save(_ context.Context, group string, offsets map[rocketmq.Queue]int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note(group)
	s.saves++
	if s.saveErr != nil {
		return s.saveErr
	}
	if s.table == nil {
		s.table = map[rocketmq.Queue]int64{}
	}
	maps.Copy(s.table, offsets)
	return nil
}

func (s *scriptedStore) note(group string) {
	if s.groups == nil {
		s.groups = map[string]bool{}
	}
	s.groups[group] = true
}

func (s *scriptedStore) fail(load, save error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loadErr, s.saveErr = load, save
}

// offset returns the stored offset of a queue of topic T, or -1.
func (s *scriptedStore) offset(id int) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off, ok := s.table[queueT(id)]; ok {
		return off
	}
	return -1
}

func (s *scriptedStore) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saves
}

func newBroadcast(t testing.TB, cl *rocketmq.Client, opts ...consumer.PushOption) *consumer.Push {
	t.Helper()
	return newPush(t, cl, append([]consumer.PushOption{consumer.Broadcast(nil)}, opts...)...)
}

// Both members receive all messages. They send no requests for offsets, locks or group
// members to the broker.
func TestBroadcastAllMembersReceiveAll(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 3)
		b.topic("%RETRY%G", 1)
		var shared atomic.Int32
		for _, code := range []int32{wire.ReqGetConsumerListByGroup, wire.ReqQueryConsumerOffset, wire.ReqUpdateConsumerOffset} {
			b.on(code, func(*remoting.Request) bool {
				shared.Add(1)
				return false
			})
		}
		want := map[string]int{}
		put := func(n int) {
			for i := range 30 {
				body := fmt.Sprint(n, " ", i)
				b.put("T", i%3, body)
				want[body] = 1
			}
		}
		put(1)
		var first, second received
		a := start(t, newBroadcast(t, b.client(), subscribeT(first.handle), earliest))
		c := start(t, newBroadcast(t, b.client(), subscribeT(second.handle), earliest))
		put(2)
		synctest.Sleep(45 * time.Second)
		put(3)
		synctest.Wait()
		require.Equal(t, want, first.bodies())
		require.Equal(t, want, second.bodies())
		require.Len(t, a.Health().Queues, 3)
		require.Len(t, c.Health().Queues, 3)
		require.NoError(t, a.stop())
		require.NoError(t, c.stop())
		require.Zero(t, shared.Load())
		require.NotEmpty(t, b.beats)
		for _, hb := range b.beats {
			for _, g := range hb.Consumers {
				require.Equal(t, wire.Broadcasting, g.Model)
				require.Len(t, g.Subscriptions, 1, "there is no retry topic")
				require.Equal(t, "T", g.Subscriptions[0].Topic)
			}
		}
		for _, p := range b.pulls {
			require.Zero(t, p.SysFlag&wire.PullCommitOffset)
		}
	})
}

// A broadcast drops a message after its last attempt. Nothing is sent back to the broker.
func TestFailedMessageIsDropped(t *testing.T) {
	fail := errors.New("no")
	outcomes := map[string]func(msgs []*rocketmq.MessageView) error{
		"error":       func([]*rocketmq.MessageView) error { return fail },
		"retry after": func([]*rocketmq.MessageView) error { return consumer.RetryAfter(time.Second, fail) },
		"dead letter": func([]*rocketmq.MessageView) error { return consumer.DeadLetter(fail) },
		"panic":       func([]*rocketmq.MessageView) error { panic(fail) },
		"batch error": func(msgs []*rocketmq.MessageView) error {
			return consumer.BatchError(append(make([]error, len(msgs)-1), fail))
		},
	}
	for name, outcome := range outcomes {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				for i := range 40 {
					b.put("T", 0, fmt.Sprint(i))
				}
				store := &scriptedStore{}
				logs := &logRecords{}
				var calls received
				c := start(t, newBroadcast(t, b.client(logs.option()), consumer.Broadcast(store), earliest, consumer.WithMaxAttempts(1),
					consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
						calls.add(msgs...)
						return outcome(msgs)
					}), consumer.Batch(4))))
				synctest.Sleep(6 * time.Second)
				require.Len(t, calls.bodies(), 40)
				require.Len(t, calls.msgs, 40, "each message is handled once")
				h := c.Health().Queues[0]
				require.EqualValues(t, 40, h.Committed)
				require.Zero(t, h.Cached+h.InFlight)
				require.EqualValues(t, 40, store.offset(0))
				require.NotZero(t, logs.with("err")+logs.with("panic"))
				require.NoError(t, c.stop())
				require.Empty(t, b.sendBacks)
				require.Empty(t, b.sends)
			})
		})
	}
}

// By default a broadcast gives up on no message. One that fails holds the stored offset, and later ones pass it.
func TestBroadcastRetriesInItsProcess(t *testing.T) {
	for name, failure := range map[string]error{"error": errNo, "undecodable": consumer.Undecodable(errNo)} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 3)
				store := &scriptedStore{}
				var got received
				c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					got.add(m)
					if m.Offset == 1 && m.Attempt < 30 {
						return failure
					}
					return nil
				})))
				synctest.Sleep(20 * time.Second)
				require.Equal(t, map[string]int{"0": 1, "1": 4, "2": 1}, got.bodies(), "after 1 s, 5 s and 10 s")
				require.EqualValues(t, 1, store.offset(0))
				synctest.Sleep(30 * time.Minute)
				require.Equal(t, map[string]int{"0": 1, "1": 30, "2": 1}, got.bodies())
				require.EqualValues(t, 3, store.offset(0))
				require.NoError(t, c.stop())
				require.Empty(t, b.sendBacks)
				require.Empty(t, b.sends)
			})
		})
	}
}

// Messages that the handler has not attempted are delivered again.
func TestBroadcastRedeliversUntried(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 8 {
			b.put("T", 0, fmt.Sprint(i))
		}
		var got received
		c := start(t, newBroadcast(t, b.client(), earliest, consumer.WithMaxAttempts(1),
			consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
				got.add(msgs[0])
				return consumer.Acked(0, errors.New("no"))
			}), consumer.Batch(4))))
		synctest.Wait()
		require.Len(t, got.bodies(), 8)
		require.Len(t, got.msgs, 8)
		require.EqualValues(t, 8, c.Health().Queues[0].Committed)
		require.NoError(t, c.stop())
	})
}

// If the drain timeout interrupts a handler, its message is not finished: the offset
// stays before it, and the next run delivers it again.
func TestBroadcastCloseSavesOffset(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		store := consumer.MemoryOffsets()
		var got received
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), earliest, consumer.WithDrainTimeout(time.Second),
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				if string(m.Body) == "6" {
					<-ctx.Done()
					return ctx.Err()
				}
				got.add(m)
				return nil
			})))
		synctest.Wait()
		require.Len(t, got.bodies(), 9)
		var de *consumer.DrainError
		require.ErrorAs(t, c.stop(), &de)
		require.Equal(t, []consumer.Unfinished{{Queue: queueT(0), Offsets: []int64{6}}}, de.Queues)
		b.put("T", 0, "10")
		var again received
		c = start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), subscribeT(again.handle)))
		synctest.Wait()
		require.Equal(t, map[string]int{"6": 1, "7": 1, "8": 1, "9": 1, "10": 1}, again.bodies())
		require.NoError(t, c.stop())
	})
}

// By default a new run begins at the start position.
func TestBroadcastWithoutStore(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for run := 1; run <= 2; run++ {
			b.put("T", 0, fmt.Sprint("before ", run))
			var got received
			c := start(t, newBroadcast(t, b.client(), subscribeT(got.handle)))
			b.put("T", 0, fmt.Sprint("during ", run))
			synctest.Wait()
			require.Equal(t, map[string]int{fmt.Sprint("during ", run): 1}, got.bodies(), "Latest is the end, even for a new queue")
			require.NoError(t, c.stop())
		}
	})
}

// The start position is saved at once. If the member crashed before the first save, its
// next run would otherwise skip messages.
func TestBroadcastSavesStartPosition(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("NS%T", 2)
		b.put("NS%T", 1, "old")
		store := &scriptedStore{}
		var got received
		c := start(t, newBroadcast(t, b.client(rocketmq.WithNamespace("NS")), consumer.Broadcast(store), strictLatest, subscribeT(got.handle)))
		kept := maps.Clone(store.table)
		require.Equal(t, map[rocketmq.Queue]int64{queueT(0): 0, queueT(1): 1}, kept)
		require.Equal(t, map[string]bool{"NS%G": true}, store.groups)
		require.NoError(t, c.stop())

		b.put("NS%T", 0, "while it was dead")
		c = start(t, newBroadcast(t, b.client(rocketmq.WithNamespace("NS")), consumer.Broadcast(&scriptedStore{table: kept}), subscribeT(got.handle)))
		synctest.Wait()
		require.Equal(t, map[string]int{"while it was dead": 1}, got.bodies())
		require.NoError(t, c.stop())
	})
}

// The store is written at most every 5 s, no matter how fast messages arrive.
func TestBroadcastSaveRate(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		store := &scriptedStore{}
		var got received
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), subscribeT(got.handle)))
		synctest.Wait() // the round of commits that follows the start would otherwise save the first message
		for i := range 1000 {
			b.put("T", 0, fmt.Sprint(i))
			time.Sleep(20 * time.Millisecond)
		}
		require.Len(t, got.bodies(), 1000)
		require.LessOrEqual(t, store.count(), 1+4)
		require.GreaterOrEqual(t, store.count(), 1+3)
		time.Sleep(6 * time.Second)
		n := store.count()
		time.Sleep(time.Minute)
		require.Equal(t, n, store.count(), "unchanged offsets are not saved")
		b.put("T", 0, "last")
		synctest.Wait()
		require.NoError(t, c.stop())
		require.Equal(t, n+1, store.count())
		require.EqualValues(t, 1001, store.offset(0))
	})
}

// A queue that is added while the member runs is read from the time when the member
// started. Starting at its end would lose messages, and its beginning may be days ago.
func TestBroadcastQueueAddedLater(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.put("T", 1, "long ago")
		top := b.topics["T"]
		away := top.queues[1]
		top.queues = top.queues[:1]
		time.Sleep(time.Hour)
		var got received
		store := &scriptedStore{}
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), strictLatest, subscribeT(got.handle)))
		time.Sleep(time.Minute)
		require.Len(t, c.Health().Queues, 1)
		b.mu.Lock()
		top.queues = append(top.queues, away)
		b.mu.Unlock()
		b.put("T", 1, "before it was found")
		synctest.Sleep(time.Minute)
		require.Len(t, c.Health().Queues, 2)
		require.Equal(t, map[string]int{"before it was found": 1}, got.bodies())

		// The offset of a removed queue is kept. If the queue returns, consumption
		// continues there.
		b.mu.Lock()
		away, top.queues = top.queues[1], top.queues[:1]
		b.mu.Unlock()
		time.Sleep(time.Minute)
		require.Len(t, c.Health().Queues, 1)
		require.EqualValues(t, 2, store.offset(1))
		b.mu.Lock()
		top.queues = append(top.queues, away)
		b.mu.Unlock()
		b.put("T", 1, "while it was away")
		synctest.Sleep(time.Minute)
		require.Equal(t, map[string]int{"before it was found": 1, "while it was away": 1}, got.bodies())
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, store.offset(1))
	})
}

// If a queue is removed while its handler is running, the handler may finish, and its
// result counts.
func TestBroadcastQueueRemovedDuringHandler(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		store := &scriptedStore{}
		begun := make(chan struct{})
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store),
			consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(ctx context.Context, _ []*rocketmq.MessageView) error {
				close(begun)
				<-ctx.Done()
				return nil // returns before the drain timeout
			}))))
		b.put("T", 1, "m")
		<-begun
		b.mu.Lock()
		b.topics["T"].queues = b.topics["T"].queues[:1]
		b.mu.Unlock()
		synctest.Sleep(time.Minute)
		require.Len(t, c.Health().Queues, 1)
		require.EqualValues(t, 1, store.offset(1))
		require.NoError(t, c.stop())
	})
}

// If the store cannot be read, the consumer waits. It neither skips messages nor uses
// the start position.
func TestBroadcastStoreLoadFails(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		time.Sleep(time.Minute)
		store := &scriptedStore{table: map[rocketmq.Queue]int64{queueT(0): 7}}
		store.fail(errors.New("down"), nil)
		time.AfterFunc(2500*time.Millisecond, func() {
			b.put("T", 0, "10")
			b.put("T", 1, "meanwhile")
			store.fail(nil, nil)
		})
		began := time.Now()
		var got received
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), subscribeT(got.handle)))
		require.GreaterOrEqual(t, time.Since(began), 2500*time.Millisecond)
		synctest.Wait()
		require.Equal(t, map[string]int{"7": 1, "8": 1, "9": 1, "10": 1, "meanwhile": 1}, got.bodies())
		require.NoError(t, c.stop())
	})
}

// A store that cannot be written is reported once, and again at the end. Messages are
// still handled.
func TestBroadcastStoreSaveFails(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		down := errors.New("down")
		store := &scriptedStore{saveErr: down}
		logs := &logRecords{}
		var got received
		c := start(t, newBroadcast(t, b.client(logs.option()), consumer.Broadcast(store), subscribeT(got.handle)))
		for i := range 30 {
			b.put("T", 0, fmt.Sprint(i))
			time.Sleep(time.Second)
		}
		require.Len(t, got.bodies(), 30)
		require.Equal(t, 1, logs.count(slog.LevelWarn))
		store.fail(nil, nil)
		time.Sleep(6 * time.Second)
		require.EqualValues(t, 30, store.offset(0))
		store.fail(nil, down)
		b.put("T", 0, "last")
		synctest.Wait()
		require.ErrorIs(t, c.stop(), down)
	})
}

// The stored offset is outside the queue, because messages have expired or the topic
// was recreated. It is corrected and saved.
func TestBroadcastOffsetOutsideTheQueue(t *testing.T) {
	const want int64 = 2020
	for _, stored := range []int64{0, 5000} {
		t.Run(fmt.Sprint(stored), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topics["T"].min[0] = 2020
				for range 10 {
					b.put("T", 0, "there")
				}
				store := &scriptedStore{table: map[rocketmq.Queue]int64{queueT(0): stored}}
				logs := &logRecords{}
				var block atomic.Bool
				block.Store(true)
				c := start(t, newBroadcast(t, b.client(logs.option()), consumer.Broadcast(store),
					consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(ctx context.Context, _ []*rocketmq.MessageView) error {
						if block.Load() {
							<-ctx.Done()
						}
						return ctx.Err()
					})), consumer.WithDrainTimeout(time.Second)))
				synctest.Sleep(6 * time.Second)
				require.Equal(t, want, store.offset(0))
				require.Equal(t, 1, logs.with("asked"), "one log line")
				require.LessOrEqual(t, len(b.pulls), 3, "the consumer does not loop")
				block.Store(false)
				require.Error(t, c.stop(), "ten handlers do not return")
				require.Equal(t, want, store.offset(0))
			})
		})
	}
}

// An operator resets the offsets of a running member, backwards and forwards.
func TestBroadcastReset(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		for i := range 10 {
			b.put("T", 0, fmt.Sprint(i))
		}
		store := &scriptedStore{}
		var got received
		c := start(t, newBroadcast(t, b.client(), consumer.Broadcast(store), earliest, subscribeT(got.handle)))
		synctest.Wait()
		reset := func(off int64) {
			b.resetOffset("T", 0, off)
			synctest.Sleep(6 * time.Second)
		}
		reset(7)
		require.Equal(t, 2, got.bodies()["7"])
		require.Equal(t, 1, got.bodies()["6"])
		require.EqualValues(t, 10, store.offset(0))
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			r.Reply(wire.RespSystemError, "", nil, nil)
			return true
		})
		reset(3)
		require.EqualValues(t, 3, store.offset(0), "the new offset is saved before the next pull")
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, store.offset(0), "Close does not overwrite it")
	})
}

func TestBroadcastOptions(t *testing.T) {
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"))
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close(context.Background())) }()
	sub := subscribeT(ignore)
	broadcast := consumer.Broadcast(nil)
	_, err = consumer.NewPush(cl, "G", sub, broadcast, consumer.Broadcast(consumer.MemoryOffsets()))
	require.NoError(t, err, "the last option counts")
}
