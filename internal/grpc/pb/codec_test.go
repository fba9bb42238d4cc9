package pb

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
)

func FuzzFieldsLeft(f *testing.F) {
	f.Add([]byte("\x0a\x04\x1a\x02\x12\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var req SendMessageRequest
		_ = proto.Unmarshal(b, &req) // it also allocates before an error
		counted := len(b) - fieldsLeft(b, req.ProtoReflect().Descriptor(), len(b))
		decoded := len(req.Messages)
		for _, m := range req.Messages {
			decoded += len(m.GetSystemProperties().GetKeys())
		}
		require.GreaterOrEqual(t, counted, decoded)
	})
}
