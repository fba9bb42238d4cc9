package consume

import (
	"bytes"
	"compress/zlib"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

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

func TestViews(t *testing.T) {
	var deflated bytes.Buffer
	z := zlib.NewWriter(&deflated)
	_, err := z.Write([]byte("content"))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	r := record(1, deflated.String())
	r.SysFlag = wire.SysCompressed
	vs, err := Views(testQueue, encode(r, record(2, "b")))
	require.NoError(t, err)
	require.Len(t, vs, 2)
	require.Equal(t, "content", string(vs[0].Body))
	r.Body = []byte("no zlib")
	vs, err = Views(testQueue, encode(r, record(2, "b")))
	require.NoError(t, err)
	require.Len(t, vs, 2)
	require.Equal(t, "no zlib", string(vs[0].Body), "damaged: as it is stored")
	vs, err = Views(testQueue, append(encode(record(0, "a")), "no record"...))
	require.ErrorIs(t, err, wire.ErrRecord)
	require.Len(t, vs, 1)
}
