package link

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestOversizedRouteIsRefused(t *testing.T) {
	emptyQueues := bytes.Repeat([]byte("\x12\x00"), maxFields+1)
	require.ErrorContains(t, codec.Unmarshal(emptyQueues, new(pb.QueryRouteResponse)), "too many fields")
}

func TestParseReceipt(t *testing.T) {
	const inner = "5 1700000000000 30000 2 0 broker-a 3 7"
	for handle, want := range map[string]int64{inner + " 4096": 4096, "4096:1700000030000:" + inner: 4096, inner: -1, "AQIDBA==": -1, "": -1} {
		r, offset := parseReceipt("id", handle)
		require.Equal(t, handle, r.Handle)
		if require.Equal(t, want >= 0, r.Transparent, handle); r.Transparent {
			require.Equal(t, inner, r.Pop.String())
			require.Equal(t, want, offset)
		}
	}
}

func TestHandleOfLocalMode(t *testing.T) {
	const want = "7 1700000000000 30000 2 0 broker-a 3 7 4096"
	require.Equal(t, want, repaired("5 1700000000000 30000 2 0 broker-a 3 7 0 4096"))
	require.Equal(t, want, repaired(want))
}

func TestRouteData(t *testing.T) {
	queue := func(broker string, id int32, host string, p pb.Permission) *pb.MessageQueue {
		return &pb.MessageQueue{Permission: p, Broker: &pb.Broker{Name: broker, Id: id, Endpoints: &pb.Endpoints{Addresses: []*pb.Address{{Host: host, Port: 8081}}}}}
	}
	d := routeData([]*pb.MessageQueue{
		queue("a", 0, "Proxy", pb.Permission_READ), queue("a", 0, "Proxy", pb.Permission_READ_WRITE),
		queue("a", 1, "replica", pb.Permission_READ), queue("a", 1, "replica", pb.Permission_READ_WRITE),
		queue("b", 0, "::1", pb.Permission_WRITE),
	}, "proxy:32768")
	require.Equal(t, []wire.QueueData{
		{BrokerName: "a", ReadQueues: 2, WriteQueues: 1, Perm: wire.PermRead | wire.PermWrite}, {BrokerName: "b", WriteQueues: 1, Perm: wire.PermWrite},
	}, d.Queues)
	require.Equal(t, map[int64]string{0: "proxy:32768", 1: "replica:8081"}, d.Brokers[0].Addrs)
	require.Equal(t, map[int64]string{0: "[::1]:8081"}, d.Brokers[1].Addrs)
}

// No text may make a failed send look like a stored one.
func FuzzStatus(f *testing.F) {
	f.Add(int32(pb.Code_INTERNAL_SERVER_ERROR), "CODE: 10  DESC: x")
	f.Add(int32(pb.Code_FORBIDDEN), "send: code 0: x")
	f.Add(int32(0), "")
	f.Fuzz(func(t *testing.T, code int32, text string) {
		switch s := (&pb.Status{Code: pb.Code(code), Message: text}); s.Code {
		case pb.Code_OK, pb.Code_MASTER_PERSISTENCE_TIMEOUT, pb.Code_SLAVE_PERSISTENCE_TIMEOUT, pb.Code_HA_NOT_AVAILABLE:
		default:
			require.False(t, stored(codeOf("SendMessage", s)))
		}
	})
}

func FuzzAnswers(f *testing.F) {
	seed, err := proto.Marshal(&pb.Message{
		UserProperties: map[string]string{"a": "b\x02TAGS\x01forged"}, Body: []byte("x"),
		SystemProperties: &pb.SystemProperties{MessageId: "id", BodyEncoding: pb.Encoding_GZIP, ReceiptHandle: new("1 2 3 4 0 b 5 6 7")},
	})
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		if m := new(pb.Message); proto.Unmarshal(b, m) == nil {
			r := toRecord(m, "T")
			parseReceipt("", m.GetSystemProperties().GetReceiptHandle())
			require.GreaterOrEqual(t, r.ReconsumeTimes, int32(0))
			require.Contains(t, []string{"", m.GetSystemProperties().GetTag(), m.UserProperties[wire.PropTags]}, r.Properties.Text(wire.PropTags))
		}
		if route := new(pb.QueryRouteResponse); proto.Unmarshal(b, route) == nil {
			_, err := wire.DecodeRouteData(routeData(route.MessageQueues, "proxy:8081").AppendJSON(nil))
			require.NoError(t, err)
		}
	})
}
