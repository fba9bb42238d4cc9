package frames

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A payload that looks like a frame is not taken for one.
func TestScan(t *testing.T) {
	data, goAway := Header{Type: Data, Flags: flagEndStream, Stream: 3}, Header{Type: GoAway}
	b := Append(nil, data, Append(nil, goAway, nil))
	var s Scanner
	require.Equal(t, []Header{data}, slices.Collect(s.Scan(b[:len(b)-1])))
	require.Zero(t, s.Complete())
	require.False(t, s.AtEnd())
	require.Equal(t, []Header{goAway}, slices.Collect(s.Scan(Append(b[len(b)-1:], goAway, nil))))
	require.EqualValues(t, 2, s.Complete())
	require.True(t, s.AtEnd())
}

func TestEndsStream(t *testing.T) {
	for h, want := range map[Header]bool{
		{Type: Data}:               false,
		{Type: Data, Flags: 1}:     true,
		{Type: Headers, Flags: 4}:  false,
		{Type: Headers, Flags: 5}:  true,
		{Type: Reset}:              true,
		{Type: Settings, Flags: 1}: false,
	} {
		require.Equal(t, want, h.EndsStream(), "%+v", h)
	}
}

// The result does not depend on how reads divide the bytes.
func FuzzScan(f *testing.F) {
	f.Add([]byte("\x00\x00\x01\x04\x00\x00\x00\x00\x00x\x00\x00\x00\x07\x00\x00\x00\x00\x00"), uint8(3))
	f.Add([]byte("HTTP/1.1 400 Bad Request"), uint8(0))
	f.Fuzz(func(t *testing.T, b []byte, size uint8) {
		var whole, divided Scanner
		var got []Header
		for part := range slices.Chunk(b, int(size)+1) {
			got = slices.AppendSeq(got, divided.Scan(part))
		}
		require.Equal(t, slices.Collect(whole.Scan(b)), got)
		require.Equal(t, whole, divided)
	})
}
