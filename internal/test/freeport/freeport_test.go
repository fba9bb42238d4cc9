package freeport

import (
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func listen(t *testing.T, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
}

func TestAddrIsFree(t *testing.T) { listen(t, Addr(t)) }

func TestPortHasFreeNeighbours(t *testing.T) {
	const firstEphemeral = 32768 // on Linux; other systems begin later
	for range 20 {
		port := Port(t)
		require.Less(t, port+width, firstEphemeral)
		for p := port - 2; p <= port+1; p++ {
			listen(t, fmt.Sprint("127.0.0.1:", p))
		}
	}
}

func TestReservationLastsUntilItsRelease(t *testing.T) {
	port, release, err := Reserve()
	require.NoError(t, err)
	_, ok := reserve(port)
	require.False(t, ok)

	release()
	release, ok = reserve(port)
	require.True(t, ok)
	release()
}

// A server may outlive its reservation, and other programs make none.
func TestRangeInUseIsNotReserved(t *testing.T) {
	for offset := -2; offset <= 1; offset++ {
		port, release, err := Reserve()
		require.NoError(t, err)
		l, err := net.Listen("tcp", fmt.Sprint(":", port+offset))
		require.NoError(t, err)
		release()
		_, ok := reserve(port)
		require.NoError(t, l.Close())
		require.False(t, ok, "offset %d", offset)
	}
}
