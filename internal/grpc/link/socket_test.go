package link

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFrameScanner(t *testing.T) {
	goAway := []byte{0, 0, 0, frameGoAway, 0, 0, 0, 0, 0}
	var f frameScanner
	found, err := f.scan(append([]byte{0, 0, frameHeaderLen, frameSettings, 0, 0, 0, 0, 0}, goAway...))
	require.NoError(t, err)
	require.False(t, found, "it is a payload")
	require.True(t, f.hasSettings)
	found, err = f.scan(goAway)
	require.NoError(t, err)
	require.True(t, found)
}

// The result does not depend on how reads divide the bytes.
func FuzzFrameScanner(f *testing.F) {
	f.Add([]byte("\x00\x00\x01\x04\x00\x00\x00\x00\x00x\x00\x00\x00\x07\x00\x00\x00\x00\x00"), uint8(3))
	f.Add([]byte("HTTP/1.1 400 Bad Request"), uint8(0))
	f.Fuzz(func(t *testing.T, b []byte, size uint8) {
		var whole, divided frameScanner
		want, wantErr := whole.scan(b)
		found := false
		for part := range slices.Chunk(b, int(size)+1) {
			goAway, err := divided.scan(part)
			if err != nil {
				require.Equal(t, wantErr, err)
				return
			}
			found = found || goAway
		}
		require.NoError(t, wantErr)
		require.Equal(t, want, found)
		require.Equal(t, whole, divided)
	})
}
