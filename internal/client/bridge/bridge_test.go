package bridge_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

func TestOf(t *testing.T) {
	var out logtest.Log
	log := out.Logger(slog.LevelInfo)
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"), rocketmq.WithLogger(log))
	require.NoError(t, err)
	h := bridge.Of(cl)
	require.Equal(t, cl.ID(), h.Runtime.ClientID())
	h.Logger.Warn("hello")
	require.Contains(t, out.String(), "hello")
	require.Same(t, h, bridge.Of(cl), "one inside a client")

	var closed []string
	adopt := func(name string) (release func()) {
		release, err := h.Adopt(func(context.Context) error {
			closed = append(closed, name)
			return nil
		}, 0)
		require.NoError(t, err)
		return release
	}
	adopt("first")
	release := adopt("released")
	adopt("last")
	release()
	require.NoError(t, cl.Close(t.Context()))
	require.Equal(t, []string{"last", "first"}, closed)
	_, err = h.Adopt(func(context.Context) error { return nil }, 0)
	require.ErrorIs(t, err, rocketmq.ErrClosed)
}

func TestOfNilClient(t *testing.T) {
	require.Nil(t, bridge.Of((*rocketmq.Client)(nil)))
}
