package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRetryWait(t *testing.T) {
	want := RetryWait{Due: 1800000086400, Sent: 1800000000000, Level: 18, Step: 4, ReconsumeTimes: 2}
	const stored = "1800000086400,1800000000000,18,4,2"
	require.Equal(t, stored, want.String())
	for _, value := range []string{stored, stored + ",later,fields"} {
		got, ok := ParseRetryWait(value, 2)
		require.True(t, ok)
		require.Equal(t, want, got)
	}
	for _, value := range []string{"", "soon", "1,2,3,4", "1,2,3,4,3", "1,2,-3,4,2", "1,2,4294967297,4,2"} {
		_, ok := ParseRetryWait(value, 2)
		require.False(t, ok, value)
	}
}

func FuzzRetryWait(f *testing.F) {
	f.Add("1800000086400,1800000000000,18,4,2", int32(2))
	f.Fuzz(func(t *testing.T, value string, count int32) {
		if w, ok := ParseRetryWait(value, count); ok {
			again, _ := ParseRetryWait(w.String(), count)
			require.Equal(t, w, again)
		}
	})
}
