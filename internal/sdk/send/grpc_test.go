package send

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The vectors are those of the paper that defines SipHash.
func TestSipHash(t *testing.T) {
	const input = "\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e"
	for n, want := range map[int]uint64{0: 0x726fdb47dd0e0e31, 8: 0x93f5f5799a932462, 15: 0xa129ca6149be45e5} {
		require.Equal(t, want, sipHash(input[:n]), n)
	}
}
