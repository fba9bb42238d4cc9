package consumer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const (
	warnSubscriptions = filter.DifferentSubscriptions
	warnSameID        = filter.SameClientID
)

// Members of a group subscribe to different tags, so each skips messages that the other
// wants. Both members log that once and name each other.
func TestMembersWithDifferentSubscriptionsAreReported(t *testing.T) {
	slow.Test(t)
	for name, join := range map[string]func(t *testing.T, cl *rocketmq.Client, tag string){
		"push": func(t *testing.T, cl *rocketmq.Client, tag string) {
			start(t, newPush(t, cl, consumer.Subscribe("T", selector.Tags(tag), consumer.Each(ignore))))
		},
		"lite pull": func(t *testing.T, cl *rocketmq.Client, tag string) {
			require.NoError(t, newLite(t, cl, consumer.FromTopic("T", selector.Tags(tag))).Ready(t.Context()))
		},
		"simple": func(t *testing.T, cl *rocketmq.Client, tag string) {
			s := newSimple(t, cl, consumer.FromTopic("T", selector.Tags(tag)))
			go func() {
				for err := error(nil); !errors.Is(err, rocketmq.ErrClosed); {
					ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
					_, err = s.Receive(ctx, 1, time.Minute)
					cancel()
				}
			}()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
				var cls []*rocketmq.Client
				var logs []*logRecords
				for _, tag := range []string{"a", "b"} {
					l := &logRecords{}
					cl := b.Client(t, l.option())
					join(t, cl, tag)
					time.Sleep(time.Second)
					cls, logs = append(cls, cl), append(logs, l)
				}
				synctest.Sleep(4 * time.Minute)
				for i, l := range logs {
					found := l.attrs(warnSubscriptions)
					require.Len(t, found, 1)
					a := found[0]
					require.Equal(t, "T", a["topic"])
					require.Equal(t, cls[i].ID(), a["client"])
					require.Equal(t, cls[1-i].ID(), a["other_client"])
					require.Equal(t, []string{"a", "b"}[i], a["subscription"])
					require.Equal(t, []string{"b", "a"}[i], a["other_subscription"])
					require.Empty(t, l.find(warnSameID))
				}
			})
		})
	}
}

// Members with equal subscriptions are not reported, even if the order of tags differs.
// Neither is a single member, nor a LitePull, which does not subscribe to the retry
// topic.
func TestMembersWithEqualSubscriptionsAreNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
		logs := &logRecords{}
		cl := func() *rocketmq.Client { return b.Client(t, logs.option()) }
		start(t, newPush(t, cl(), consumer.Subscribe("T", selector.Tags("a", "b"), consumer.Each(ignore))))
		time.Sleep(2 * time.Minute)
		start(t, newPush(t, cl(), consumer.Subscribe("T", selector.Tags("b", "a"), consumer.Each(ignore))))
		time.Sleep(2 * time.Minute)
		l := newLite(t, cl(), consumer.FromTopic("T", selector.Tags("a", "b")))
		require.NoError(t, l.Ready(t.Context()))
		synctest.Sleep(2 * time.Minute)
		require.Empty(t, logs.find(warnSubscriptions))
		require.Empty(t, logs.find(warnSameID))
	})
}

// Two clients with the same id get the same queues. At least one of them reports it:
// the broker sends requests for both to the client that it heard from last.
func TestClientsWithTheSameIDAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
		var logs []*logRecords
		for range 2 {
			l := &logRecords{}
			cl := b.Client(t, l.option(), rocketmq.WithInstanceName("one"))
			start(t, newPush(t, cl, subscribeT(ignore)))
			time.Sleep(time.Second)
			logs = append(logs, l)
		}
		synctest.Sleep(4 * time.Minute)
		warnings := 0
		for _, l := range logs {
			n := len(l.find(warnSameID))
			require.LessOrEqual(t, n, 1)
			require.Empty(t, l.find(warnSubscriptions))
			warnings += n
		}
		require.NotZero(t, warnings)
	})
}

// For up to two minutes, a broker may still list the broken connection of a client.
// This is not reported as a second client.
func TestOldConnectionIsNotReported(t *testing.T) {
	for name, code := range map[string]int32{"asked": wire.RespSuccess, "nobody is": wire.RespConsumeMsgTimeout} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				logs := &logRecords{}
				cl := b.client(logs.option())
				began := time.Now()
				b.on(wire.ReqGetConsumerConnectionList, func(r *remoting.Request) bool {
					group := wire.ConsumerConnection{Connections: []wire.Connection{{ClientID: cl.ID(), ClientAddr: "h:2"}}}
					if time.Since(began) < 130*time.Second {
						group.Connections = append(group.Connections, wire.Connection{ClientID: cl.ID(), ClientAddr: "h:1"})
					}
					r.Reply(wire.RespSuccess, "", nil, group.AppendJSON(nil))
					return true
				})
				var questions atomic.Int32
				b.on(wire.ReqGetConsumerRunningInfo, func(r *remoting.Request) bool {
					questions.Add(1)
					reply, conn := r.Replier(), r.Conn()
					if code != wire.RespSuccess {
						reply.Reply(code, "", nil, nil)
						return true
					}
					go func() {
						f, err := conn.Call(context.Background(), &wire.Command{Code: wire.ReqGetConsumerRunningInfo, Ext: &wire.RunningInfoRequest{Group: "G", ClientID: cl.ID()}})
						if err == nil {
							reply.Reply(f.Code, "", nil, f.Body)
						}
					}()
					return true
				})
				c := start(t, newPush(t, cl, subscribeT(ignore)))
				time.Sleep(4 * time.Minute)
				require.InDelta(t, 2, questions.Load(), 1, "once a minute while the broker lists both")
				require.Empty(t, logs.find(warnSameID))
				require.NoError(t, c.stop())
			})
		})
	}
}
