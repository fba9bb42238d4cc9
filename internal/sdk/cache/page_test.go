package cache

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

var testQueue = rocketmq.Queue{Topic: "T", Broker: "b", ID: 3}

func same(s string) string { return s }

func all(string) bool { return true }

// record encodes one message. The properties are pairs of name and value.
func record(off int64, body string, kv ...string) wire.Record {
	r := wire.Record{
		QueueID: 3, QueueOffset: off, PhyOffset: 5000 + off, BornTime: 1700000000123, StoreTime: 1700000000456, Flag: 7,
		BornHost: netip.MustParseAddrPort("10.0.0.1:1234"), StoreHost: netip.MustParseAddrPort("10.0.0.2:10911"),
		Topic: []byte("T"), Body: []byte(body),
	}
	for i := 0; i < len(kv); i += 2 {
		r.Properties = wire.AppendProperty(r.Properties, kv[i], kv[i+1])
	}
	return r
}

func encode(rs ...wire.Record) []byte {
	var b []byte
	for i := range rs {
		b = wire.AppendRecord(b, &rs[i])
	}
	return b
}

func TestDecodePageFillsTheView(t *testing.T) {
	r := record(4, "hello", "UNIQ_KEY", "uniq", "TAGS", "a", "KEYS", "k1  k2 ", "__SHARDINGKEY", "s", "color", "red", "TRAN_MSG", "true")
	r.ReconsumeTimes = 2
	p, resume, err := Decode(testQueue, encode(r), Range{Delta: 100, Min: 100, Max: 200}, same, all)
	require.NoError(t, err)
	require.EqualValues(t, 105, resume)
	require.Len(t, p.Views, 1)
	v := p.Views[0]
	require.Same(t, &p.views[0], v)
	require.Equal(t, &rocketmq.MessageView{
		ID: "uniq", OffsetID: "0A00000200002A9F000000000000138C", TransactionID: "uniq", Topic: "T", Tag: "a",
		Keys: []string{"k1", "k2"}, ShardingKey: "s", Body: []byte("hello"), Properties: rocketmq.Properties(r.Properties),
		Record: rocketmq.RecordInfo{MinOffset: 100, MaxOffset: 200, Flag: r.Flag, SysFlag: r.SysFlag, Size: int32(len(encode(r))), BodyCRC: int32(wire.BodyCRC(r.Body))},
		Queue:  testQueue, Offset: 104, BornAt: time.UnixMilli(1700000000123), StoredAt: time.UnixMilli(1700000000456),
		BornHost: r.BornHost, StoreHost: r.StoreHost, Attempt: 3,
	}, v)
	require.Equal(t, map[string]string{"color": "red"}, v.Properties.User())
	require.Equal(t, Meta{LogOffset: 5004, Size: int32(len(encode(r))), Flag: 7}, p.meta[0])
}

func TestDecodePageWithoutIDAndTransaction(t *testing.T) {
	p, _, err := Decode(testQueue, encode(record(0, "x")), Range{}, same, all)
	require.NoError(t, err)
	require.Equal(t, p.views[0].OffsetID, p.views[0].ID)
	require.Empty(t, p.views[0].TransactionID)
	require.Nil(t, p.views[0].Keys)
}

func TestDecodePageOddProperties(t *testing.T) {
	r := record(0, "x")
	r.Properties = []byte("TAGS\x01\x02TAGS\x01first\x02\x01v\x02noname\x02TAGS\x01last\x02KEYS\x01k")
	p, _, err := Decode(testQueue, encode(r), Range{}, same, all)
	require.NoError(t, err)
	require.Equal(t, "last", p.views[0].Tag, "the last of equal names counts, empty values do not")
	require.Equal(t, []string{"k"}, p.views[0].Keys, "the last separator may be missing")
	require.Equal(t, p.views[0].Tag, p.views[0].Properties.Get("TAGS"))
}

func TestDecodePageIPv6(t *testing.T) {
	r := record(9, "x")
	r.StoreHost = netip.MustParseAddrPort("[2001:db8::1]:10911")
	rs := []wire.Record{r, r, r}
	p, _, err := Decode(testQueue, encode(rs...), Range{}, same, all)
	require.NoError(t, err)
	for i := range rs {
		require.Equal(t, string(wire.AppendOffsetMsgID(nil, r.StoreHost, r.PhyOffset)), p.views[i].OffsetID)
	}
}

func TestDecodePageFilters(t *testing.T) {
	q := testQueue
	body := encode(record(1, "a", "TAGS", "a"), record(2, "b", "TAGS", "b"), record(3, "none"))
	p, resume, err := Decode(q, body, Range{}, same, func(tag string) bool { return tag == "b" })
	require.NoError(t, err)
	require.EqualValues(t, 4, resume)
	require.Len(t, p.views, 1)
	require.Len(t, p.meta, 1)
	require.EqualValues(t, 2, p.views[0].Offset)
}

func TestDecodePageInnerBatch(t *testing.T) {
	var batch []byte
	for i := range 3 {
		batch = wire.AppendBatchItem(batch, int32(i), fmt.Appendf(nil, "item%d", i), wire.AppendProperty(nil, "TAGS", fmt.Sprint("t", i)))
	}
	r := record(10, string(batch), "INNER_NUM", "3")
	r.SysFlag = wire.SysInnerBatch | wire.SysNeedUnwrap
	p, _, err := Decode(testQueue, encode(r), Range{}, same, all)
	require.NoError(t, err)
	require.Len(t, p.views, 3)
	for i := range p.views {
		require.EqualValues(t, 10+i, p.views[i].Offset)
		require.Equal(t, fmt.Sprint("item", i), string(p.views[i].Body))
		require.Equal(t, fmt.Sprint("t", i), p.views[i].Tag)
		require.False(t, p.NeedsDecoding(i))
	}
	broken := r
	broken.Body = batch[:len(batch)-1]
	_, _, err = Decode(testQueue, encode(broken), Range{}, same, all)
	require.ErrorIs(t, err, wire.ErrBatch)
}

func TestPullFromTheMiddleOfAPackedBatchRepeatsNothing(t *testing.T) {
	var batch []byte
	for i := range 3 {
		batch = wire.AppendBatchItem(batch, 0, fmt.Append(nil, i), nil)
	}
	r := record(10, string(batch))
	r.SysFlag = wire.SysInnerBatch | wire.SysNeedUnwrap
	for _, delta := range []int64{0, 1000} {
		p, resume, err := Decode(testQueue, encode(r), Range{From: 12 + delta, Next: 13 + delta, Delta: delta}, same, all)
		require.NoError(t, err)
		require.Len(t, p.views, 1)
		require.Equal(t, "2", string(p.views[0].Body))
		require.Equal(t, 12+delta, p.views[0].Offset)
		require.Equal(t, 13+delta, resume)
	}
}

func TestDecodePageStopsAtWhatItCannotRead(t *testing.T) {
	good := encode(record(5, "a"), record(6, "b"))
	p, resume, err := Decode(testQueue, append(slices.Clone(good), 0, 0, 0, 50, 1, 2, 3), Range{}, same, all)
	require.Error(t, err)
	require.EqualValues(t, 7, resume)
	require.Len(t, p.Views, 2)
	_, resume, err = Decode(testQueue, []byte{1, 2, 3}, Range{}, same, all)
	require.Error(t, err)
	require.EqualValues(t, -1, resume)
}

func TestPageBits(t *testing.T) {
	for _, n := range []int{1, 63, 64, 65, 130} {
		var rs []wire.Record
		for i := range n {
			rs = append(rs, record(int64(i), "x"))
		}
		p, _, err := Decode(testQueue, encode(rs...), Range{}, same, all)
		require.NoError(t, err)
		require.Zero(t, p.Lowest())
		for i := range n {
			require.False(t, p.Begun(i))
			p.Begin(i)
			require.True(t, p.Begun(i))
			require.False(t, p.Finished(i))
		}
		for i := n - 1; i > 0; i-- {
			require.False(t, p.finish(i))
			require.Zero(t, p.Lowest())
			require.True(t, p.Finished(i))
		}
		require.True(t, p.finish(0))
		require.GreaterOrEqual(t, p.Lowest(), n)
	}
}

func TestAllocationsPerPage(t *testing.T) {
	// The page, views, pointers, meta and ids; the keys of the first message, and of the others.
	for keys, want := range map[string]float64{"": 5, "k1": 7} {
		var rs []wire.Record
		for i := range 32 {
			rs = append(rs, record(int64(i), strings.Repeat("x", 200), "UNIQ_KEY", "0A00000100002A9F0000000000000001", "TAGS", "a", "KEYS", keys))
		}
		body, q := encode(rs...), testQueue
		n := testing.AllocsPerRun(100, func() {
			keep := func(tag string) bool { return tag != keys } // a closure, as in a consumer
			if p, _, err := Decode(q, body, Range{}, same, keep); err != nil || len(p.views) != 32 {
				t.Fatal(err)
			}
		})
		require.Equal(t, want, n, "keys %q", keys)
	}
}

func FuzzDecodePage(f *testing.F) {
	f.Add(encode(record(1, "a", "TAGS", "x", "KEYS", "a b")))
	f.Add(encode(record(1, "a"), record(2, "b")))
	batch := wire.AppendBatchItem(nil, 0, []byte("x"), nil)
	r := record(3, string(batch))
	r.SysFlag = wire.SysInnerBatch | wire.SysNeedUnwrap
	f.Add(encode(r))
	f.Add([]byte{0, 0, 0, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		last, _, _ := Decode(testQueue, slices.Clone(b), Range{Final: true}, same, all)
		for i := range last.views {
			if !last.meta[i].Undecoded {
				continue
			}
			if _, err := last.Open(nil, i, last.Views[i], nil); err == nil {
				t.Fatal("a record that cannot be decoded would be handed out")
			}
		}
		p, _, err := Decode(testQueue, slices.Clone(b), Range{}, same, all)
		if len(p.views) != len(p.Views) || len(p.views) != len(p.meta) || int(p.left.Load()) != len(p.views) {
			t.Fatalf("%d views, %d pointers, %d meta", len(p.views), len(p.Views), len(p.meta))
		}
		if err == nil && len(b) > 0 && len(p.views) == 0 && len(b) > 1<<16 {
			t.Fatal("nothing decoded of a large body without an error")
		}
		for _, v := range p.Views {
			if v.ID == "" || v.Queue != testQueue {
				t.Fatalf("incomplete view %+v", v)
			}
		}
	})
}

func BenchmarkDecodePage(b *testing.B) {
	var rs []wire.Record
	for i := range 32 {
		rs = append(rs, record(int64(i), strings.Repeat("x", 1024), "UNIQ_KEY", "0A00000100002A9F0000000000000001", "TAGS", "a", "WAIT", "true"))
	}
	body, q := encode(rs...), testQueue
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := Decode(q, body, Range{}, same, all); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/32, "ns/msg")
}
