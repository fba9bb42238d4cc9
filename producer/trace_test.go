package producer_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// parsePub decodes the record of a send.
func parsePub(t *testing.T, record string) msgtrace.Pub {
	t.Helper()
	f := strings.Split(record, "\x01")
	require.Len(t, f, 15)
	require.Equal(t, "Pub", f[0])
	for i := range f {
		if f[i] == "null" {
			f[i] = ""
		}
	}
	number := func(i int) int64 {
		n, err := strconv.ParseInt(f[i], 10, 64)
		require.NoError(t, err)
		return n
	}
	return msgtrace.Pub{
		Time: time.UnixMilli(number(1)), Region: f[2], Group: f[3], Topic: f[4], MessageID: f[5], Tags: f[6],
		Keys: slices.Collect(strings.FieldsSeq(f[7])), StoreHost: f[8], BodyLength: int(number(9)),
		Cost: time.Duration(number(10)) * time.Millisecond, Type: msgtrace.MsgType(number(11)),
		OffsetID: f[12], Success: f[13] == "true", ClientHost: f[14],
	}
}

// decodeTraces returns the traces in bodies by topic and message id.
func decodeTraces(t *testing.T, bodies ...string) map[string]msgtrace.Pub {
	t.Helper()
	all := map[string]msgtrace.Pub{}
	for _, b := range bodies {
		for r := range msgtrace.Records(b) {
			p := parsePub(t, r)
			key := p.Topic + "/" + p.MessageID
			require.NotContains(t, all, key, "one record per message")
			all[key] = p
		}
	}
	return all
}

// traceBodies returns the bodies of the messages stored in the trace topic.
func (s *server) traceBodies() (bodies []string) {
	for _, m := range s.got() {
		if m.topic == wire.TopicTrace {
			bodies = append(bodies, m.body)
		}
	}
	return bodies
}

// tracingCluster returns a cluster with one broker for orders and one for traces.
func tracingCluster(t *testing.T) (c *cluster, orders, traces *server) {
	c = newCluster(t)
	c.topic("orders", 4, "b1=b1:0")
	c.topic(wire.TopicTrace, 1, "b2=b2:0")
	orders, traces = c.broker("b1:0"), c.broker("b2:0")
	orders.answerBatches(wire.RespSuccess)
	return c, orders, traces
}

func TestTracesOfAllSendMethods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, orders, traces := tracingCluster(t)
		hook := &countHook{}
		p, err := producer.New(c.client(rocketmq.WithHooks(hook), rocketmq.WithTrace("")), producer.WithGroup("shop"), producer.WithLinger(time.Millisecond, 1<<20))
		require.NoError(t, err)
		began := time.Now()
		want := map[string]msgtrace.Pub{}
		expect := func(m *rocketmq.Message, r rocketmq.SendResult, change ...func(p *msgtrace.Pub)) {
			w := msgtrace.Pub{
				Region: "DefaultRegion", Group: "shop", Topic: m.Topic, MessageID: r.MessageID, Tags: m.Tag, Keys: m.Keys,
				StoreHost: "b1:0", BodyLength: len(m.Body), OffsetID: r.OffsetID, Success: true,
			}
			for _, f := range change {
				f(&w)
			}
			want[m.Topic+"/"+w.MessageID] = w
		}
		send := func(m *rocketmq.Message, change ...func(p *msgtrace.Pub)) {
			r, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			expect(m, r, change...)
		}
		send(&rocketmq.Message{Topic: "orders", Body: []byte("plain")})
		send(&rocketmq.Message{Topic: "orders", Body: []byte("all"), Tag: "t", Keys: []string{"k1", "k2"}})
		send(&rocketmq.Message{Topic: "orders", Body: bytes.Repeat([]byte("x"), 1<<20)}) // the trace has the uncompressed length
		send(&rocketmq.Message{Topic: "orders", Body: []byte("ordered"), ShardingKey: "s"})
		send(&rocketmq.Message{Topic: "orders", Body: []byte("later"), Delay: rocketmq.DelayFor(time.Minute)}, func(p *msgtrace.Pub) { p.Type = msgtrace.Delay })

		batch := []*rocketmq.Message{message("orders"), message("orders"), message("orders")}
		rs, err := p.SendBatch(t.Context(), batch)
		require.NoError(t, err)
		for i, m := range batch {
			expect(m, rs[i])
		}
		var mu sync.Mutex
		for i := range 5 { // sent in one batch
			m := &rocketmq.Message{Topic: "orders", Body: fmt.Append(nil, "async", i), Keys: []string{fmt.Sprint("a", i)}}
			p.SendAsync(t.Context(), m, func(r rocketmq.SendResult, err error) {
				mu.Lock()
				defer mu.Unlock()
				assert.NoError(t, err)
				expect(m, r)
			})
		}
		require.NoError(t, p.Flush(t.Context()))

		once := &rocketmq.Message{Topic: "orders", Body: []byte("one-way"), Keys: []string{"o"}}
		require.NoError(t, p.SendOneway(t.Context(), once))
		require.NoError(t, p.Flush(t.Context()))
		synctest.Wait()
		got := orders.got()
		expect(once, rocketmq.SendResult{MessageID: got[len(got)-1].id})

		orders.answer(wire.RespMessageIllegal, "no")
		bad := &rocketmq.Message{Topic: "orders", Body: []byte("refused"), Keys: []string{"r"}}
		_, err = p.Send(t.Context(), bad)
		require.Error(t, err)
		got = orders.got()
		expect(bad, rocketmq.SendResult{MessageID: got[len(got)-1].id}, func(p *msgtrace.Pub) { p.Success = false })
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "nowhere", Body: []byte("x"), Keys: []string{"n"}})
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		expect(&rocketmq.Message{Topic: "nowhere", Body: []byte("x"), Keys: []string{"n"}}, rocketmq.SendResult{}, func(p *msgtrace.Pub) { p.Success, p.StoreHost = false, "" })

		// Messages to the trace topic are not traced: this would never end.
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: wire.TopicTrace, Body: []byte(" ")})
		require.NoError(t, err)
		hooked := hook.count()

		require.NoError(t, p.Close(t.Context()))
		require.Equal(t, hooked, hook.count(), "hooks see the user's messages only")
		var bodies []string
		for _, m := range traces.got() {
			if m.body == " " {
				continue
			}
			bodies = append(bodies, m.body)
			require.Equal(t, "_INNER_TRACE_PRODUCER-shop-PRODUCE-1", string(m.head.Group))
			require.Equal(t, int32(0), m.head.SysFlag)
			keys := strings.Fields(m.props[wire.PropKeys])
			for _, r := range decodeTraces(t, m.body) {
				require.Subset(t, keys, r.Keys)
				if r.MessageID != "" {
					require.Contains(t, keys, r.MessageID)
				}
			}
		}
		require.Len(t, bodies, 2, "one with 10 traces and one with the rest")
		traced := decodeTraces(t, bodies...)
		require.Len(t, traced, len(want))
		for key, w := range want {
			p := traced[key]
			require.WithinRange(t, p.Time, began, time.Now())
			require.NotEmpty(t, p.ClientHost)
			p.Time, p.ClientHost = w.Time, ""
			require.Equal(t, w, p)
		}
	})
}

// countHook counts sends.
type countHook struct {
	mu sync.Mutex
	n  int
}

func (h *countHook) OnSend(context.Context, rocketmq.SendInfo) { h.mu.Lock(); h.n++; h.mu.Unlock() }
func (h *countHook) count() int                                { h.mu.Lock(); defer h.mu.Unlock(); return h.n }

// A send with retries has one trace. It contains the region of the response, and is
// dropped if the broker disables traces.
func TestTraceContainsBrokerResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, orders, traces := tracingCluster(t)
		p := must(producer.New(c.client(rocketmq.WithTrace(""))))
		n, on := 0, true
		var mu sync.Mutex
		orders.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
			mu.Lock()
			defer mu.Unlock()
			if n++; n == 1 {
				q.Drop() // the attempt times out after a second
				return
			}
			q.Reply(wire.RespSuccess, "", &wire.SendResponse{OffsetMsgID: []byte("OFF"), Region: []byte("west"), TraceOn: on}, nil)
		})
		r, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		mu.Lock()
		on = false
		mu.Unlock()
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), message("nowhere")) // traced, as no broker has disabled traces
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		require.NoError(t, p.Close(t.Context()))
		got := decodeTraces(t, traces.traceBodies()...)
		require.Len(t, got, 2)
		require.Equal(t, "DefaultRegion", got["nowhere/"].Region)
		first := got["orders/"+r.MessageID]
		require.Equal(t, "west", first.Region)
		require.Equal(t, "OFF", first.OffsetID)
		require.True(t, first.Success)
		require.GreaterOrEqual(t, first.Cost, time.Second)
		require.Less(t, first.Cost, 1500*time.Millisecond)
	})
}

// An unavailable trace topic never delays a send, and Close returns in time.
func TestTraceNeverDelaysSends(t *testing.T) {
	slow.Test(t)
	for _, tt := range []struct {
		name  string
		spoil func(c *cluster, traces *server)
		most  time.Duration // for Close
	}{
		{"no answer", func(_ *cluster, traces *server) { traces.ignoreSends() }, 5 * time.Second},
		{"refused", func(_ *cluster, traces *server) { traces.answer(wire.RespNoPermission, "no") }, time.Second},
		{"busy", func(_ *cluster, traces *server) { traces.answer(wire.RespSystemBusy, "busy") }, time.Second},
		{"no broker", func(_ *cluster, traces *server) { traces.stop() }, 5 * time.Second},
		{"no topic", func(c *cluster, _ *server) {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.topics, wire.TopicTrace)
		}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, orders, traces := tracingCluster(t)
				tt.spoil(c, traces)
				var log logtest.Log
				p, err := producer.New(c.client(rocketmq.WithLogger(log.Logger(slog.LevelInfo)), rocketmq.WithTrace("")))
				require.NoError(t, err)
				const n = 2000
				o := newOutcomes()
				for i := range n {
					began := time.Now()
					if i%2 == 0 {
						_, err := p.Send(t.Context(), message("orders"))
						require.NoError(t, err)
					} else {
						p.SendAsync(t.Context(), message("orders"), o.callback(i))
						require.NoError(t, p.Flush(t.Context()))
					}
					require.Zero(t, time.Since(began))
					if i%20 == 0 {
						time.Sleep(time.Second)
					}
				}
				require.Len(t, orders.got(), n)
				require.Empty(t, o.checkOnce(t, n/2))
				began := time.Now()
				require.NoError(t, p.Close(context.Background()))
				require.LessOrEqual(t, time.Since(began), tt.most)
				require.Less(t, c.ns.count(wire.ReqGetRouteInfoByTopic), 200, "name servers are not asked for each trace")
				synctest.Wait()
				text := log.String()
				require.Equal(t, 1, strings.Count(text, "message traces cannot be sent"), text)
				require.Equal(t, 1, strings.Count(text, "some message traces were not sent"), text)
				require.Contains(t, text, fmt.Sprintf("dropped=%d", n), "every trace is counted")
			})
		})
	}
}

func TestClusterTraces(t *testing.T) {
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 2), testbroker.Topic("traces", 1))
	for _, topic := range []string{"", "traces"} {
		p, err := producer.New(c.Client(t, rocketmq.WithTrace(topic)), producer.WithTimeout(time.Minute), producer.WithAttemptTimeout(30*time.Second))
		require.NoError(t, err)
		if topic == "" {
			topic = wire.TopicTrace
		}
		results := map[string]rocketmq.SendResult{}
		for i := range 25 {
			r, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x"), Tag: "t", Keys: []string{fmt.Sprint("k", i)}})
			require.NoError(t, err)
			results["orders/"+r.MessageID] = r
		}
		require.NoError(t, p.Close(t.Context()))
		var bodies []string
		for _, v := range c.Messages(topic) {
			bodies = append(bodies, string(v.Body))
			require.NotEmpty(t, v.Keys)
		}
		got := decodeTraces(t, bodies...)
		require.Len(t, got, len(results))
		for key, r := range results {
			tr := got[key]
			require.True(t, tr.Success)
			require.Equal(t, r.OffsetID, tr.OffsetID)
			require.Equal(t, "DefaultRegion", tr.Region)
			require.Equal(t, "t", tr.Tags)
			host, _, err := wire.ParseOffsetMsgID(r.OffsetID)
			require.NoError(t, err)
			require.Equal(t, host.String(), tr.StoreHost)
		}
	}
}
