package consumer_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// damage makes the stored record of a message unreadable.
type damage func(rec []byte)

const (
	recMagicAt   = 4
	recSysFlagAt = 36
	recBodyLenAt = 84
)

// damages lists the ways in which a message can be unreadable.
var damages = map[string]damage{
	"body cannot be inflated": func(rec []byte) {
		binary.BigEndian.PutUint32(rec[recSysFlagAt:], uint32(wire.SysCompressed|wire.SysCompressionZLIB))
	},
	"unknown compression type": func(rec []byte) { binary.BigEndian.PutUint32(rec[recSysFlagAt:], uint32(wire.SysCompressed|0x700)) },
	"inner batch without messages in it": func(rec []byte) {
		binary.BigEndian.PutUint32(rec[recSysFlagAt:], uint32(wire.SysInnerBatch|wire.SysNeedUnwrap))
	},
	"body longer than the record": func(rec []byte) { binary.BigEndian.PutUint32(rec[recBodyLenAt:], 1<<20) },
	"unknown magic":               func(rec []byte) { binary.BigEndian.PutUint32(rec[recMagicAt:], 42) },
	"size is 0":                   func(rec []byte) { binary.BigEndian.PutUint32(rec, 0) },
}

// eachDamage runs f with a queue of eleven messages, 0 to 10, some of which are damaged.
func eachDamage(t *testing.T, damaged []int, f func(t *testing.T, b *fake)) {
	for name, d := range damages {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topic("%RETRY%G", 1)
				putMany(b, 0, 0, 11)
				b.mu.Lock()
				for _, i := range damaged {
					d(b.topics["T"].queues[0][i].record)
				}
				b.mu.Unlock()
				f(t, b)
			})
		})
	}
}

// deadLetters returns the offsets of dead letters: messages sent back with a negative
// delay level, and copies sent to the retry topic.
func (f *fake) deadLetters() (offsets []int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.sendBacks {
		if s.DelayLevel >= 0 {
			f.tb.Errorf("offset %d is retried", s.Offset)
		}
		offsets = append(offsets, int(s.Offset))
	}
	for _, s := range f.sends {
		if s.h.ReconsumeTimes <= s.h.MaxReconsumeTimes {
			f.tb.Errorf("%q is retried", s.body)
		}
		_, phy, err := wire.ParseOffsetMsgID(s.props.Text(wire.PropOriginMessageID))
		if err != nil {
			f.tb.Error(err)
		}
		offsets = append(offsets, int(phy))
	}
	slices.Sort(offsets)
	return offsets
}

// An unreadable message becomes a dead letter at once. The other messages of its batch
// are handled.
func TestUnreadableMessagesBecomeDeadLetters(t *testing.T) {
	for _, damaged := range [][]int{{5}, {0}, {10}, {0, 1, 5, 10}} {
		t.Run(fmt.Sprint(damaged), func(t *testing.T) {
			eachDamage(t, damaged, func(t *testing.T, b *fake) {
				var got received
				logs := &logRecords{}
				c := start(t, newPush(t, b.client(logs.option()), earliest,
					subscribeT(got.handle, consumer.Batch(16))))
				synctest.Sleep(time.Minute)
				want := map[string]int{}
				for i := range 11 {
					if !slices.Contains(damaged, i) {
						want[fmt.Sprint(i)] = 1
					}
				}
				require.Equal(t, want, got.bodies())
				require.Equal(t, damaged, b.deadLetters())
				require.Equal(t, len(damaged), logs.times("message cannot be read, sending it to the dead letters"))
				require.NoError(t, c.stop())
				require.EqualValues(t, 11, b.stored("T", 0))
			})
		})
	}
}

// With a limit of attempts, an ordered consumer continues after an unreadable message as soon as the dead letter
// is stored.
func TestUnreadableMessagesInOrder(t *testing.T) {
	for _, batch := range []int{1, 16} {
		t.Run(fmt.Sprint("batches of ", batch), func(t *testing.T) {
			eachDamage(t, []int{0, 4, 5, 10}, func(t *testing.T, b *fake) {
				var refusing atomic.Bool
				refusing.Store(true)
				b.on(wire.ReqSendMessageV2, func(r *remoting.Request) bool { return refusing.Load() && reject(r) })
				b.on(wire.ReqConsumerSendMsgBack, func(r *remoting.Request) bool { return refusing.Load() && reject(r) })
				var o sequence
				c := start(t, newOrdered(t, b.client(), consumer.WithMaxAttempts(1), subscribeT(o.handle, consumer.Batch(batch))))
				synctest.Sleep(time.Minute)
				require.Empty(t, o.String(), "the dead letter of the first message is not stored yet")
				refusing.Store(false)
				synctest.Sleep(time.Minute)
				require.Equal(t, "1 2 3 6 7 8 9", o.String())
				require.Equal(t, []int{0, 4, 5, 10}, b.deadLetters())
				require.NoError(t, c.stop())
				require.EqualValues(t, 11, b.stored("T", 0))
			})
		})
	}
}

// An ordered consumer retries a failed message before it goes on to an unreadable one. It waits there, too.
func TestUnreadableMessageAfterFailureInOrder(t *testing.T) {
	eachDamage(t, []int{2}, func(t *testing.T, b *fake) {
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if o.add(m); m.Attempt < 3 && string(m.Body) == "1" {
				return errNo
			}
			return nil
		}, consumer.Batch(16))))
		synctest.Sleep(time.Minute)
		require.Equal(t, "0 1 1#2 1#3", o.String())
		require.Empty(t, b.deadLetters())
		require.Equal(t, rocketmq.StuckSuspended, health(t, c, 0).Stuck)
		require.NoError(t, c.stop())
	})
}

// With broadcasting there are no dead letters. After its last attempt, the unreadable message
// is logged and dropped.
func TestUnreadableMessagesWithBroadcasting(t *testing.T) {
	eachDamage(t, []int{0, 4}, func(t *testing.T, b *fake) {
		var got received
		logs := &logRecords{}
		s := &hookRecorder{}
		c := start(t, newPush(t, b.client(logs.option(), rocketmq.WithHooks(s)), consumer.Broadcast(nil), consumer.WithMaxAttempts(2),
			earliest, subscribeT(got.handle, consumer.Batch(16))))
		synctest.Sleep(time.Minute)
		require.Len(t, got.bodies(), 9)
		require.Equal(t, 2, logs.times("message cannot be read, skipping it because a broadcast has no dead letters"))
		dropped := 0
		for _, i := range s.consumed {
			if i.Outcome == rocketmq.ConsumeDropped {
				require.Error(t, i.Err)
				dropped++
			}
		}
		require.Equal(t, 2, dropped)
		require.EqualValues(t, 11, health(t, c, 0).Committed)
		require.NoError(t, c.stop())
		require.Empty(t, b.deadLetters())
	})
}

// A loop that continues at Next after any error sees every readable message and ends.
func TestUnreadableMessagesInPullLoop(t *testing.T) {
	eachDamage(t, []int{0, 4, 5, 10}, func(t *testing.T, b *fake) {
		p := newPull(t, b.client())
		var seen []string
		next := int64(0)
		for range 20 {
			page, err := p.Pull(t.Context(), consumer.Request{Queue: queueT(0), Offset: next})
			for _, m := range page.Messages {
				seen = append(seen, string(m.Body))
			}
			if be, ok := errors.AsType[*consumer.BodyError](err); ok {
				seen = append(seen, fmt.Sprint("damaged ", be.Message.Offset))
				require.NotEmpty(t, be.Message.Body)
			}
			next = page.Next
		}
		require.Equal(t, "damaged 0,1,2,3,damaged 4,damaged 5,6,7,8,9,damaged 10", strings.Join(seen, ","))
		require.EqualValues(t, 11, next)
	})
}

func TestUnreadableMessagesAndPoll(t *testing.T) {
	eachDamage(t, []int{0, 4, 5, 10}, func(t *testing.T, b *fake) {
		l := newLite(t, b.client(), fromT, earliest)
		var seen []string
		for len(seen) < 11 {
			msgs, err := l.Poll(within(t, time.Minute))
			var be *consumer.BodyError
			if err != nil {
				require.ErrorAs(t, err, &be)
				seen = append(seen, fmt.Sprint("damaged ", be.Message.Offset))
			}
			seen = append(seen, bodiesOf(msgs)...)
		}
		require.Equal(t, "damaged 0,1,2,3,damaged 4,damaged 5,6,7,8,9,damaged 10", strings.Join(seen, ","))
		require.NoError(t, l.Commit(t.Context()))
		require.EqualValues(t, 11, b.stored("T", 0))
	})
}

// sendRaw sends a message with flags and properties that a producer would not set.
func sendRaw(t testing.TB, cl *rocketmq.Client, topic string, sysFlag int32, body string, props ...string) {
	t.Helper()
	rt := bridge.Of(cl).Runtime
	route, err := rt.Route(t.Context(), rt.Wrap(topic))
	require.NoError(t, err)
	h := wire.SendRequest{
		Group: []byte("raw"), Topic: []byte(rt.Wrap(topic)), DefaultTopic: []byte("TBW102"), DefaultTopicQueues: 1, SysFlag: sysFlag, BornTime: 1,
	}
	for i := 0; i < len(props); i += 2 {
		h.Properties = wire.AppendProperty(h.Properties, props[i], props[i+1])
	}
	_, err = rt.Call(t.Context(), route.MasterOf(route.Publish[0].Broker), &wire.Command{Code: wire.ReqSendMessageV2, Ext: &h, Body: []byte(body)})
	require.NoError(t, err)
}

// The same with our broker. The dead letter is identical to the message.
func TestClusterUnreadableMessage(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, newConsumer constructor) {
		b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
		cl := b.Client(t)
		for i := range 11 {
			flags := int32(0)
			if i == 5 {
				flags = wire.SysCompressed
			}
			sendRaw(t, cl, "T", flags, fmt.Sprint(i))
		}
		got := newCounter(10)
		c := start(t, newConsumer(t, cl, consumer.WithMaxAttempts(1), subscribeT(got.handle, consumer.Batch(16))))
		got.wait(t)
		require.Eventually(t, func() bool { return len(b.DeadLetters("G")) == 1 }, eventTimeout, time.Millisecond)
		require.NoError(t, c.stop())
		require.Equal(t, "5", string(b.DeadLetters("G")[0].Body))
		require.Zero(t, got.bodies()["5"])
		require.Zero(t, b.Lag("G", "T"))
		require.Zero(t, b.Delayed())
	})
}
