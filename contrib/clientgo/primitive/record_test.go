package primitive

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func FuzzDecodeMessage(f *testing.F) {
	rlog.SetLogLevel("fatal")
	m := &MessageExt{Topic: "T", Body: []byte("m"), Flag: -3, BornHost: "[::1]:5", StoreHost: "10.0.0.1:10911", QueueOffset: 7}
	m.WithTag("t")
	f.Add(m.record())
	f.Add(m.record()[:50])
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range DecodeMessage(data) {
			again := DecodeMessage(m.record())
			require.Len(t, again, 1)
			require.Equal(t, []any{m.Topic, string(m.Body), m.Flag, m.OffsetMsgId}, []any{again[0].Topic, string(again[0].Body), again[0].Flag, again[0].OffsetMsgId})
		}
	})
}
