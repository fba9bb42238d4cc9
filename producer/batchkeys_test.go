package producer_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// proxyMark is the field by which a route is known to come from Apache's proxy.
type proxyMark struct{}

func (proxyMark) EncodeExt(e *wire.Encoder) { e.Bool(wire.PropTraceOn, true) }

// behindProxy makes the cluster check message types as Apache's proxy does.
func (l *line) behindProxy(topicType string) {
	route := l.c.topics["orders"]
	l.c.ns.on(wire.ReqGetRouteInfoByTopic, func(q *remoting.Request) {
		q.Reply(wire.RespSuccess, "", proxyMark{}, route.AppendStrictJSON(nil))
	})
	l.b.refusing(func(r *poolRequest) (int32, string) {
		actual := "NORMAL"
		if r.head.Properties.Text(wire.PropDelay) != "" {
			actual = "DELAY"
		} else if r.head.Properties.Text(wire.PropShardingKey) != "" {
			actual = "FIFO"
		}
		if actual == topicType {
			return 0, ""
		}
		return wire.RespMessageIllegal, "TopicMessageType validate failed, the expected type is " + topicType + ", but actual type is " + actual
	})
}

// sendBatch passes the outcome of SendBatch to the callbacks.
func (l *line) sendBatch(ms []*rocketmq.Message, opts ...producer.SendOption) {
	res, err := l.p.SendBatch(l.t.Context(), ms, opts...)
	errs := make(producer.BatchError, len(ms))
	if err != nil {
		require.ErrorAs(l.t, err, &errs)
	}
	for i, m := range ms {
		l.callback(len(l.sent))(res[i], errs[i])
		l.sent = append(l.sent, m)
	}
}

// withKeys returns n messages that have the keys in turn.
func withKeys(n int, keys ...string) (ms []*rocketmq.Message) {
	for i := range n {
		ms = append(ms, keyed(keys[i%len(keys)]))
	}
	return ms
}

var tenKeys = strings.Fields("a b c d e f g h i j")

func TestBatchesReachFIFOTopicThroughProxy(t *testing.T) {
	t.Run("SendBatch", func(t *testing.T) {
		inLine(t, func(t *testing.T, l *line) {
			l.behindProxy("FIFO")
			l.sendBatch(withKeys(1, "a")) // the first message for a broker may go alone
			l.sendBatch(withKeys(100, tenKeys...))
			require.Len(t, l.b.handled(), 1+10)
			l.sendBatch(withKeys(9, "a", "a", "b"), producer.To(rocketmq.Queue{Broker: "b1"}))
			require.Len(t, l.b.handled(), 1+16)
			require.Empty(t, l.finish())
		})
	})
	inEachLine(t, func(t *testing.T, l *line) {
		l.behindProxy("FIFO")
		l.sendKeys(500, 10)
		require.Empty(t, l.finish())
		require.Len(t, l.b.messages(), 500)
		require.Less(t, len(l.b.handled()), 60)
	})
}

func TestBatchSmugglesNothingPastProxy(t *testing.T) {
	for topicType, refusedKey := range map[string]string{"FIFO": "", "NORMAL": "k"} {
		t.Run(topicType, func(t *testing.T) {
			inEachLine(t, func(t *testing.T, l *line) {
				l.behindProxy(topicType)
				ms, to := withKeys(12, "k", "k", "", ""), producer.To(rocketmq.Queue{Broker: "b1"})
				l.sendBatch(ms)
				for _, m := range ms {
					l.send(t.Context(), m, to)
					if m.ShardingKey == refusedKey { // those behind it would fail, too
						require.NoError(t, l.p.Flush(t.Context()))
					}
				}
				require.Len(t, l.finish(), 12)
				for i, m := range l.sent {
					require.Equal(t, m.ShardingKey == refusedKey, l.err(i) != nil)
				}
			})
		})
	}
}

func TestSendBatchFollowsKeysToOtherQueues(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		_, err := l.p.Queues(t.Context(), "orders")
		require.NoError(t, err)
		old := l.b
		old.refusing(func(*poolRequest) (int32, string) { return wire.RespServiceNotAvailable, "" })
		l.b = l.c.poolBroker("b2:0")
		l.c.topic("orders", 7, "b2=b2:0")
		l.sendBatch(withKeys(50, tenKeys...))
		require.Empty(t, l.finish())
		ids := fmt.Sprint(l.res)
		for _, m := range old.handled()[0].messages {
			require.Contains(t, ids, m.id, "a retry keeps the id")
		}
		for i, m := range l.sent {
			alone, err := l.p.Send(t.Context(), m)
			require.NoError(t, err)
			require.Equal(t, alone.Queue, l.res[i].Queue)
		}
	}, producer.WithKeepQueues(0))
}

func TestSendBatchLeavesNoGapInAKey(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.b.refusing(func(r *poolRequest) (int32, string) {
			if r.has("busy") {
				return wire.RespSystemBusy, ""
			}
			return 0, ""
		})
		ms := append(withKeys(6, "a"), keyed("b"))
		ms[2].Tag = "busy"
		l.sendBatch(ms)
		require.Len(t, l.finish(), 4)
		for i := 2; i < 6; i++ {
			require.ErrorIs(t, l.err(i), rocketmq.ErrBusy)
		}
	}, producer.WithMaxBody(1000)) // two messages fit into a request
}

func TestSendBatchSendsPrioritiesAlone(t *testing.T) {
	inLine(t, func(t *testing.T, l *line) {
		l.sendBatch(withKeys(1, "")) // the first message for a broker may go alone
		ms := withKeys(5, "")
		ms[2].Properties = map[string]string{wire.PropPriority: "1"}
		l.sendBatch(ms)
		require.Empty(t, l.finish())
		require.Len(t, l.b.handled(), 1+3)
	})
}

func TestWrongMessageTypeIsExplained(t *testing.T) {
	for topicType, want := range map[string]struct {
		err    error
		advice string
	}{"NORMAL": {rocketmq.ErrInvalidMessage, "a sharding key FIFO"}, "UNSPECIFIED": {rocketmq.ErrUnavailable, "its brokers are down"}} {
		inLine(t, func(t *testing.T, l *line) {
			l.behindProxy(topicType)
			_, err := l.p.Send(t.Context(), keyed("k"))
			require.ErrorIs(t, err, want.err)
			require.Equal(t, want.err == rocketmq.ErrUnavailable, rocketmq.IsRetryable(err))
			require.ErrorContains(t, err, want.advice)
			var refused *rocketmq.BrokerError
			require.ErrorAs(t, err, &refused)
		})
	}
}
