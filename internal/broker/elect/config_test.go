package elect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParsePeers(t *testing.T) {
	peers, err := ParsePeers("n0-10.0.0.1:40911; n1-broker-1.example:1 ;n2-[::1]:65535;")
	require.NoError(t, err)
	require.Equal(t, []Peer{{"n0", "10.0.0.1:40911"}, {"n1", "broker-1.example:1"}, {"n2", "[::1]:65535"}}, peers)
	require.Equal(t, "n0-10.0.0.1:40911;n1-broker-1.example:1;n2-[::1]:65535", FormatPeers(peers))

	for _, text := range []string{
		"n0", "a:1", "-a:1", "n0-a", "n0-:1", "n0-a:0", "n0-a:65536", "n0-a:http", "n0-::1:1", "n0-a:1,n1-b:1", "n0-a:1;n0-b:1", "n0-a:1;n1-a:1",
	} {
		_, err := ParsePeers(text)
		require.Error(t, err, text)
	}
}
