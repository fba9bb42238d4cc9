package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzGoClientOffsets(f *testing.F) {
	f.Add([]byte(`{"offsetTable":{"{\"topic\":\"T\",\"brokerName\":\"a\",\"queueId\":0}":7}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var format goClientFormat
		table, err := format.decode(data)
		if err != nil {
			require.ErrorIs(t, err, errDamaged)
			return
		}
		again, err := format.decode(format.encode(table))
		require.NoError(t, err)
		require.Equal(t, table, again)
	})
}
