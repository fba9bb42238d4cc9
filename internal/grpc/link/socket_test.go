package link

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/grpc/frames"
)

func TestSocketFindsGoAway(t *testing.T) {
	goAway := frames.Append(nil, frames.Header{Type: frames.GoAway}, nil)
	found := false
	s := &socket{onGoAway: func() { found = true }}
	require.NoError(t, s.scan(frames.Append(nil, frames.Header{Type: frames.Settings}, goAway)))
	require.False(t, found, "it is a payload")
	require.NoError(t, s.scan(goAway))
	require.True(t, found)
}

func TestSocketRefusesOtherProtocols(t *testing.T) {
	require.ErrorIs(t, new(socket).scan([]byte("HTTP/1.1 400 Bad Request")), errOtherProtocol)
}
