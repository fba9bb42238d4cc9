package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/proxy/pb"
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
