package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func viewOf(properties []byte, attempt int32) *rocketmq.MessageView {
	v := new(rocketmq.MessageView)
	Message(v, &wire.Record{Body: []byte("x"), Properties: properties, BornTime: 1234, ReconsumeTimes: attempt - 1}, new([]byte), new([]string))
	return v
}

// Any properties can be read, and the copy of a message is read as that message.
func FuzzMoved(f *testing.F) {
	f.Add(encode("UNIQ_KEY", "a", "TAGS", "b", "KEYS", "c d", "__SHARDINGKEY", "k", "SHARDING_KEY", "k", "TRAN_MSG", "true", "DELAY", "3", "seller", "s"))
	f.Add(encode("__MOVED_FROM", "t", "__MOVED_ATTEMPTS", "2", "__MOVED_BORN", "x", "__MOVED.", "y", "__MOVED.RETRY_TOPIC", "r"))
	f.Fuzz(func(t *testing.T, properties string) {
		original := viewOf([]byte(properties), 3)
		m := Moved(original, "T", "G", "O")
		if m.Validate() != nil {
			return
		}
		stored := wire.AppendProperty([]byte(m.Verbatim.Properties), wire.PropUniqKey, m.Verbatim.ID)
		for name, value := range m.Properties {
			stored = wire.AppendProperty(stored, name, value)
		}
		restored := viewOf(stored, 1)
		require.Equal(t, original.Message(), restored.Message())
		require.Equal(t, []any{original.ID, original.BornAt, original.Attempt}, []any{restored.ID, restored.BornAt, restored.Attempt})
	})
}
