package consumer_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// sendCold sends n messages to the queues of T in turn, and lets them leave the memory. Their bodies begin with name.
func sendCold(t *testing.T, b *testbroker.Cluster, name string, n int) {
	t.Helper()
	p, err := producer.New(b.Client(t))
	require.NoError(t, err)
	for i := range n {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, name, i)})
		require.NoError(t, err)
	}
	require.NoError(t, p.Close(t.Context()))
	b.EvictFromMemory()
}

// named counts the different bodies that begin with name.
func (r *received) named(name string) (n int) {
	for body := range r.bodies() {
		if strings.HasPrefix(body, name) {
			n++
		}
	}
	return n
}

// A new group gets only the last old message of each queue, and all that is sent later, even if its
// members start together and stop at once.
func TestPopStartsAtLatest(t *testing.T) {
	check := func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
		sendCold(t, b, "old", 80)
		var got received
		var members []*running
		for range 3 {
			members = append(members, launch(t, newPop(t, b.Client(t), form, consumer.StartFrom(rocketmq.Latest()), subscribeT(got.handle))))
		}
		for _, c := range members {
			require.NoError(t, c.Ready(t.Context()))
		}
		for _, c := range members {
			require.NoError(t, c.stop())
		}
		sendCold(t, b, "new", 80)
		popMember(form)(t, b.Client(t), rocketmq.Latest(), &got)
		time.Sleep(5 * time.Second)
		require.Equal(t, []int{8, 80}, []int{got.named("old"), got.named("new")})
	}
	for _, form := range []consumer.PopOption{nil, consumer.InOrder()} {
		atBothBrokers(t, 4, func(t *testing.T, b *testbroker.Cluster) { check(t, b, form) }, testbroker.Brokers(2))
	}
}

// The first Receive fixes the start in all queues, although it reads only one.
func TestSimpleStartsEverywhereAtOnce(t *testing.T) {
	atBothBrokers(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		sendCold(t, b, "old", 80)
		s, err := consumer.NewSimple(b.Client(t), "G", fromT, consumer.StartFrom(rocketmq.Latest()))
		require.NoError(t, err)
		first, err := s.Receive(t.Context(), 1, time.Minute)
		require.NoError(t, err)
		require.NoError(t, first[0].Ack(t.Context()))
		require.NoError(t, s.Close(t.Context()))
		sendCold(t, b, "new", 80)
		var got received
		simpleMember(t, b.Client(t), rocketmq.Latest(), &got)
		require.Equal(t, []int{7, 80}, []int{got.named("old"), got.named("new")})
	}, testbroker.Brokers(2))
}

// A broker that is away when the group starts delivers what it has stored since then, and not its history.
func TestPopStartsLaterAtAbsentBroker(t *testing.T) {
	slow.Test(t)
	eachPopKind(t, 1, func(t *testing.T, b *testbroker.Cluster, join popKind) {
		sendCold(t, b, "old", 20)
		b.Kill("broker-b")
		time.Sleep(time.Second)
		var got received
		join(t, b.Client(t), rocketmq.Latest(), &got)
		b.Restart("broker-b")
		sendCold(t, b, "new", 20)
		time.Sleep(40 * time.Second)
		require.Equal(t, []int{1, 20}, []int{got.named("old"), got.named("new")})
	}, testbroker.Brokers(2))
}

// markAsPopping leaves the mark of a member that has started at a broker. Later members do not rewind the group's pulls there.
func markAsPopping(t *testing.T, b *testbroker.Cluster, broker string) {
	t.Helper()
	at := client.Place{Addr: b.Addr(broker), Broker: broker, Group: "G", Topic: "T", ID: wire.MaxQueues - 1}
	_, err := bridge.Of(b.Client(t)).Runtime.CallForGroup(t.Context(), at, &wire.Command{
		Code: wire.ReqUpdateConsumerOffset,
		Ext:  &wire.UpdateOffsetRequest{Group: at.Group, Topic: at.Topic, QueueID: at.ID, BrokerName: broker},
	})
	require.NoError(t, err)
	time.Sleep(10 * time.Second) // until the broker has stored it
}

// Apache's KV store continues after a group's last pull. A member pulls to create the group,
// and to search by time without the permission for that.
func TestPopSkipsNothingAfterItsOwnPulls(t *testing.T) {
	slow.Test(t)
	denyGet := func(b *testbroker.Cluster, op testbroker.Op) {
		b.On(op).Optional().Reply(rocketmq.CodeNoPermission, "no Get")
	}
	search := testbroker.Op(wire.ReqSearchOffsetByTimestamp)
	firstCommit := func(b *testbroker.Cluster) *testbroker.Rule {
		return b.On(testbroker.Op(wire.ReqUpdateConsumerOffset)).Server("broker-b").Times(1).Optional()
	}
	for name, prepare := range map[string]func(*testbroker.Cluster){
		"search": func(b *testbroker.Cluster) {
			b.On(search).Reply(rocketmq.CodeNoPermission, "no Get")
		},
		"interrupted search": func(b *testbroker.Cluster) {
			denyGet(b, search)
			firstCommit(b).AfterApply().Reply(rocketmq.CodeSystemError, "failed")
		},
		"unknown group": func(b *testbroker.Cluster) {
			firstCommit(b).Reply(rocketmq.Code(wire.RespSubscriptionGroupNotExist), "no such group")
		},
	} {
		for _, old := range []int{0, 20} {
			t.Run(fmt.Sprintf("%s, %d old", name, old), func(t *testing.T) {
				eachPopKind(t, 1, func(t *testing.T, b *testbroker.Cluster, join popKind) {
					denyGet(b, testbroker.Op(wire.ReqGetConsumeStats))
					sendCold(t, b, "old", old)
					markAsPopping(t, b, "broker-b")
					prepare(b)
					b.Kill("broker-b")
					time.Sleep(time.Second)
					var got received
					join(t, b.Client(t), rocketmq.Latest(), &got)
					early := b.On(testbroker.QueryOffset).Optional().Hold() // a queue that is still in memory needs no search
					b.Restart("broker-b")
					sendCold(t, b, "new", 20)
					early.Release()
					time.Sleep(40 * time.Second)
					require.Equal(t, []int{min(old, 1), 20}, []int{got.named("old"), got.named("new")})
				}, testbroker.Brokers(2))
			})
		}
	}
}

// After a Push, the group continues at its committed offsets, not after what was pulled.
func TestPopContinuesWherePushCommitted(t *testing.T) {
	for _, handled := range []int{0, 5} {
		for _, allowed := range []bool{true, false} {
			t.Run(fmt.Sprintf("%d handled, statistics allowed: %t", handled, allowed), func(t *testing.T) {
				eachPopKind(t, 1, func(t *testing.T, b *testbroker.Cluster, join popKind) {
					sendKeyed(t, b, 20, modulo(1))
					var got received
					push := start(t, newOrdered(t, b.Client(t), earliest, subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
						if number(m) >= handled {
							return errRandom
						}
						return got.handle(ctx, m)
					})))
					time.Sleep(time.Second)
					require.NoError(t, push.stop())
					if !allowed {
						b.On(testbroker.Op(wire.ReqGetConsumeStats)).Optional().Reply(rocketmq.CodeNoPermission, "no Get")
					}
					join(t, b.Client(t), rocketmq.Latest(), &got)
					time.Sleep(client.PullsHeldFor)
					require.Equal(t, []int{20, 20}, []int{got.count(), len(got.bodies())})
				})
			})
		}
	}
}

// The KV store commits one POP late, which must not be mistaken for an uncommitted pull.
func TestPopRestartsWithBacklog(t *testing.T) {
	atBothBrokers(t, 2, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 200, modulo(8))
		var got received
		for range 12 {
			c := start(t, newPop(t, b.Client(t), subscribeT(got.after(time.Second), consumer.Concurrency(8))))
			time.Sleep(2500 * time.Millisecond)
			require.NoError(t, c.stop())
		}
		require.Equal(t, []int{200, 200}, []int{got.count(), len(got.bodies())})
	})
}

// A group that returns to POP gets what it has pulled meanwhile, unless that is as little as a POP leaves behind.
func TestPopAfterPushAfterPop(t *testing.T) {
	const warning = "if the group was last consumed by pulling, this broker skips what it did not commit; reset the offsets to get that"
	for n, want := range map[int][]int{100: {100, 0}, 20: {0, 1}} {
		virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
			var got received
			stop := popMember(nil)(t, b.Client(t), rocketmq.Earliest(), &got)
			time.Sleep(10 * time.Second)
			stop()
			sendKeyed(t, b, n, modulo(1))
			push := start(t, newOrdered(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error { return errRandom })))
			time.Sleep(time.Second)
			require.NoError(t, push.stop())
			var log logRecords
			popMember(nil)(t, b.Client(t, log.option()), rocketmq.Earliest(), &got)
			time.Sleep(time.Second)
			require.Equal(t, want, []int{got.count(), len(log.find(warning))})
		}, knob.ApachePOP())
	}
}

// The log tells of retries in a topic that the group does not read any more.
func TestPopWarnsOfUnreadRetries(t *testing.T) {
	const warning = "retries of the group wait in a topic that this consumer does not read"
	fail := func(err error) consumer.HandlerOption {
		return subscribeT(func(context.Context, *rocketmq.MessageView) error { return err })
	}
	for name, c := range map[string]struct {
		before func(t *testing.T, b *testbroker.Cluster)
		join   popKind
		want   int
	}{
		"Simple after Push": {func(t *testing.T, b *testbroker.Cluster) {
			c := start(t, newPush(t, b.Client(t), earliest, fail(errRandom)))
			time.Sleep(time.Second)
			require.NoError(t, c.stop())
		}, simpleMember, 1},
		"Simple after a resent dead letter": {func(t *testing.T, b *testbroker.Cluster) {
			c := start(t, newPop(t, b.Client(t), fail(consumer.DeadLetter(errRandom))))
			time.Sleep(time.Second)
			require.NoError(t, c.stop())
			_, err := admin.New(b.Client(t)).Resend(t.Context(), "G")
			require.NoError(t, err)
		}, simpleMember, 1},
		"InOrder after Pop": {func(t *testing.T, b *testbroker.Cluster) {
			c := start(t, newPop(t, b.Client(t), fail(errRandom)))
			time.Sleep(time.Second)
			require.NoError(t, c.stop())
		}, popMember(consumer.InOrder()), 1},
		"Simple alone": {func(*testing.T, *testbroker.Cluster) {}, simpleMember, 0},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 1, modulo(1))
				c.before(t, b)
				var log logRecords
				c.join(t, b.Client(t, log.option()), rocketmq.Earliest(), &received{})
				time.Sleep(3 * time.Minute)
				require.Len(t, log.find(warning), c.want)
			})
		})
	}
}

// The broker still holds the pulls of the Push when the next messages arrive.
func TestPopRightAfterPush(t *testing.T) {
	virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		var got received
		push := start(t, newPush(t, b.Client(t), earliest, consumer.Subscribe("T", selector.All(), got.handler())))
		sendKeyed(t, b, 20, modulo(20))
		require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", 20))
		require.NoError(t, push.stop())

		start(t, newPop(t, b.Client(t), consumer.Subscribe("T", selector.All(), got.handler())))
		time.Sleep(time.Second)
		sendKeyed(t, b, 20, modulo(20))
		time.Sleep(time.Minute)
		require.Equal(t, 40, got.count())
	}, knob.ApachePOP())
}
