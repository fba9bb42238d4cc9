package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

func TestClientsWithOtherSettingsHaveOtherIDs(t *testing.T) {
	open := func(trace *primitive.TraceConfig) *User {
		u := new(User)
		require.NoError(t, u.Open(&Settings{Instance: "web", Resolver: primitive.NewPassthroughResolver([]string{"127.0.0.1:1"}), Trace: trace}))
		t.Cleanup(func() { u.Release(t.Context()) })
		return u
	}
	plain, traced := open(nil), open(&primitive.TraceConfig{})
	id := plain.Client.ID()
	require.Regexp(t, "@web$", id)
	require.Equal(t, id+"#2", traced.Client.ID())

	plain.Release(t.Context())
	again := open(nil)
	require.Equal(t, id, again.Client.ID(), "a closed client frees its name")
	require.Same(t, again.Client, open(nil).Client)
}
