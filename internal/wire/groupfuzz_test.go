package wire

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzVarints(f *testing.F) {
	f.Add([]byte("\xac\x02\x03abc\x00\x00"))
	f.Add([]byte("\x01\x04abc"))
	f.Add(binary.AppendUvarint([]byte{1}, 1<<63))
	f.Add(bytes.Repeat([]byte{0xff}, 11))
	f.Fuzz(func(t *testing.T, b []byte) {
		d := NewVarints(b)
		for !d.Failed() {
			n, text := d.Number(), d.Bytes()
			require.True(t, bytes.HasSuffix(b[:len(b)-len(d.Rest())], text))
			back := NewVarints(AppendVarBytes(binary.AppendUvarint(nil, n), text))
			require.Equal(t, n, back.Number())
			require.Equal(t, text, back.Bytes())
			require.Empty(t, back.Rest())
			require.False(t, back.Failed())
		}
		require.Zero(t, d.Number())
		require.Nil(t, d.Bytes())
		require.Empty(t, d.Rest())
	})
}

func FuzzDecodeElectionStatus(f *testing.F) {
	f.Add([]byte(`{"self":"n0","leader":"n1","term":3,"stored":9,"members":[{"name":"n0","addr":"a:1","voter":true,"lag":-1}]}`))
	f.Add([]byte(`{"term":-1,"members":[null]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		st, err := DecodeElectionStatus(b)
		if err != nil {
			return
		}
		back, err := DecodeElectionStatus(st.AppendJSON(nil))
		require.NoError(t, err)
		require.Equal(t, st, back)
	})
}

func FuzzDecodeRuntimeInfo(f *testing.F) {
	f.Add([]byte(`{"table":{"commitLogMinOffset":"0","commitLogMaxOffset":"9","` + DeletedTopicPrefix + `t":"5"}}`))
	f.Add([]byte(`{"table":{"brokerRole":"SLAVE"}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		info, err := DecodeRuntimeInfo(b)
		if err != nil {
			require.Zero(t, info)
			return
		}
		kv, err := DecodeKVTable(b)
		require.NoError(t, err)
		end, err := strconv.ParseInt(kv.Table["commitLogMaxOffset"], 10, 64)
		require.NoError(t, err)
		require.Equal(t, end, info.LogEnd)
		for topic := range info.Deleted {
			require.Contains(t, kv.Table, DeletedTopicPrefix+topic)
		}
	})
}
