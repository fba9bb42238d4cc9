package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func FuzzReceipt(f *testing.F) {
	f.Add("7:9:0 1 60000 2 1 broker-a 3 4")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseReceipt("g", "t", text)
		if err != nil {
			require.Equal(t, pb.Code_INVALID_RECEIPT_HANDLE, codeOf(err))
			return
		}
		again, err := parseReceipt("g", "t", r.encode())
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}

func FuzzTransactionID(f *testing.F) {
	f.Add("7:9:broker:a")
	f.Fuzz(func(t *testing.T, text string) {
		id, err := parseTransactionID(text)
		if err != nil {
			require.Equal(t, pb.Code_INVALID_TRANSACTION_ID, codeOf(err))
			return
		}
		again, err := parseTransactionID(id.encode())
		require.NoError(t, err)
		require.Equal(t, id, again)
	})
}

// FuzzMessage checks that the properties of an accepted message cannot be mistaken for others.
func FuzzMessage(f *testing.F) {
	f.Add([]byte("\x12\x06\x0a\x01k\x12\x01v\x1a\x03\x1a\x01A\x22\x01x"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var in pb.Message
		if codec.Unmarshal(b, &in) != nil {
			return
		}
		o, err := newOutgoing(&in, false)
		if err != nil {
			return
		}
		out := toMessage(&wire.Record{Properties: o.properties}, o.body, new(pb.Resource))
		require.Equal(t, in.SystemProperties.MessageId, out.SystemProperties.MessageId)
		for k, v := range out.UserProperties {
			require.Equal(t, in.UserProperties[k], v)
		}
	})
}
