package pop

import (
	"bytes"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

func newConsumer(tb testing.TB, namespace string) (*receiver, *target) {
	tb.Helper()
	rt, err := client.New(client.Config{NameServers: []string{"ns:1"}, Namespace: namespace})
	require.NoError(tb, err)
	c, err := newReceiver(Config{
		Runtime: rt, Group: "G", Subscriptions: []Subscription{{"T", selector.All()}}, DrainTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(tb, err)
	return c, &target{topic: c.topics[0], broker: "b"}
}

func record(topic string, queue int32, offset int64, props ...string) []byte {
	r := wire.Record{
		Topic: []byte(topic), QueueID: queue, QueueOffset: offset, PhyOffset: 100 + offset, ReconsumeTimes: 2, Body: []byte("body"),
		BornHost: netip.MustParseAddrPort("10.0.0.1:1"), StoreHost: netip.MustParseAddrPort("10.0.0.2:2"),
	}
	for i := 0; i < len(props); i += 2 {
		r.Properties = wire.AppendProperty(r.Properties, props[i], props[i+1])
	}
	return wire.AppendRecord(nil, &r)
}

var answer = wire.PopResponse{PopTime: 1700000000000, InvisibleMillis: 60000, ReviveQueue: 3, StartOffsets: []byte("0 0 100;0 1 7;1 0 5;2 0 6")}

// The handle of each message is equal to the text that Java's client creates from the
// same response.
func TestHandles(t *testing.T) {
	for _, ns := range []string{"", "NS"} {
		c, x := newConsumer(t, ns)
		topic := x.topic.wireName
		retry := wire.PopRetryTopic(c.group, topic)
		body := bytes.Join([][]byte{
			record(topic, 0, 100), record(topic, 0, 101), record(topic, 1, 9), record(topic, 0, 102),
			record(retry, 0, 5), record(wire.PopRetryTopicV2(c.group, topic), 0, 8),
			record(topic, 0, 30, wire.PropPopCK, "29 1700000000001 50000 4 1 b 0 30"),
			record(topic, 2, 11), record(topic, 2, 12),
		}, nil)
		got, err := c.decode(x, &answer, body, time.Now())
		require.NoError(t, err)
		var handles []string
		var queues []rocketmq.Queue
		for _, d := range got {
			handles = append(handles, d.handle.String())
			queues = append(queues, d.Queue)
			require.Equal(t, "T", d.Topic)
			require.Equal(t, d.handle.Offset, d.Offset)
			require.Equal(t, 100+d.Offset, d.logOffset)
			require.Equal(t, 3, d.Attempt)
			require.Equal(t, "body", string(d.Body))
			require.Equal(t, d.OffsetID, d.ID, "without an id of the sender")
		}
		require.Equal(t, []string{
			"100 1700000000000 60000 3 0 b 0 100", "100 1700000000000 60000 3 0 b 0 101", "7 1700000000000 60000 3 0 b 1 9", "100 1700000000000 60000 3 0 b 0 102",
			"5 1700000000000 60000 3 1 b 0 5", "6 1700000000000 60000 3 2 b 0 8",
			"29 1700000000001 50000 4 1 b 0 30",                                      // set by the broker
			"11 1700000000000 60000 3 0 b 2 11", "11 1700000000000 60000 3 0 b 2 12", // a queue that is missing in the response
		}, handles)
		require.Equal(t, rocketmq.Queue{Topic: "T", Broker: "b", ID: 1}, queues[2])
		require.Equal(t, rocketmq.Queue{Topic: "%RETRY%G_T", Broker: "b"}, queues[4])
		require.Equal(t, rocketmq.Queue{Topic: "%RETRY%G+T", Broker: "b"}, queues[5])
		require.Equal(t, rocketmq.Queue{Topic: "%RETRY%G_T", Broker: "b"}, queues[6])
	}
}

func TestDecodeKeepsWhatItCanRead(t *testing.T) {
	c, x := newConsumer(t, "")
	good := record("T", 0, 100)
	for _, bad := range [][]byte{good[:len(good)-1], {0, 0, 0, 1}, {1}} {
		got, err := c.decode(x, &answer, append(bytes.Clone(good), bad...), time.Now())
		require.ErrorContains(t, err, "message 1 of a POP")
		require.Len(t, got, 1)
	}
	bad := bytes.Clone(good)
	bad[84] = 1 // the length of the body
	got, err := c.decode(x, &answer, slices.Concat(good, bad, good, bad, good), time.Now())
	require.ErrorContains(t, err, "message 1 of a POP")
	require.ErrorContains(t, err, "message 3 of a POP")
	require.Len(t, got, 3)

	got, err = c.decode(x, &answer, record("T", 0, 101, wire.PropPopCK, "1 2 3"), time.Now())
	require.NoError(t, err)
	require.Equal(t, "100 1700000000000 60000 3 0 b 0 101", got[0].handle.String(), "a property that is no handle")
	got, err = c.decode(x, &answer, nil, time.Now())
	require.NoError(t, err)
	require.Empty(t, got)
}

func FuzzDecode(f *testing.F) {
	f.Add(record("T", 0, 100), []byte("0 0 100"))
	f.Add(append(record("%RETRY%G_T", 0, 5), record("T", 0, 30, wire.PropPopCK, "29 1700000000001 50000 4 1 b 0 30", wire.PropKeys, "a b")...), []byte(""))
	f.Fuzz(func(t *testing.T, body, starts []byte) {
		c, x := newConsumer(t, "")
		h := answer
		h.StartOffsets = starts
		got, _ := c.decode(x, &h, body, time.Now())
		for _, d := range got {
			if back, err := wire.ParsePopHandle(d.handle.String()); err != nil || back != d.handle {
				t.Fatalf("%+v: %v", d.handle, err)
			}
		}
	})
}

// Allocations per received message, with 32 messages per response.
func BenchmarkDecode(b *testing.B) {
	c, x := newConsumer(b, "")
	var body []byte
	for i := range int64(32) {
		body = append(body, record("T", 0, 100+i, wire.PropUniqKey, "0A00000100002A9F0000000000000001", wire.PropTags, "TagA", wire.PropKeys, "k", "CLUSTER", "c")...)
	}
	b.ReportAllocs()
	for range b.N {
		got, err := c.decode(x, &answer, body, time.Now())
		if err != nil || len(got) != 32 {
			b.Fatal(err)
		}
	}
}

func TestPackedBatchOverGRPC(t *testing.T) {
	c, x := newConsumer(t, "")
	var body []byte
	for _, text := range []string{"a", "b"} {
		body = wire.AppendBatchItem(body, 0, []byte(text), nil)
	}
	packed := wire.Record{Topic: []byte("T"), QueueOffset: 7, SysFlag: wire.SysNeedUnwrap | wire.SysInnerBatch, Body: body}
	damaged := packed
	damaged.Body = body[:9]
	got := c.decodeReceived(x, []client.Received{
		{Record: packed, Receipt: client.Receipt{Handle: "first"}}, {Record: damaged, Receipt: client.Receipt{Handle: "second"}},
	}, time.Now(), time.Minute)
	require.Len(t, got, 3)
	require.Equal(t, "b", string(got[1].Body))
	require.EqualValues(t, 8, got[1].Offset)
	require.Equal(t, "first", got[1].item.whole.proxyHandle)
	require.Equal(t, damaged.Body, got[2].Body)
	require.Equal(t, "second", got[2].proxyHandle)
}

func TestHandleNamesTheBroker(t *testing.T) {
	c, x := newConsumer(t, "")
	receipt := client.Receipt{Transparent: true, Pop: wire.PopHandle{Broker: "other", Retry: wire.PopNormal, QueueID: 1}}
	got := c.decodeReceived(x, []client.Received{{Record: wire.Record{Topic: []byte("T")}, Receipt: receipt}}, time.Now(), time.Minute)
	require.Equal(t, rocketmq.Queue{Topic: "T", Broker: "other", ID: 1}, got[0].Queue)
}
