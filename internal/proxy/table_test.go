package proxy

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

type user struct {
	wire.Signer
	name string
}

func TestSessionsBelongToUsersAndExpire(t *testing.T) {
	var seconds atomic.Int64
	p, err := New(Config{NameServers: []string{"unused:9876"}, Refresh: time.Millisecond, Now: func() time.Time { return time.Unix(seconds.Load(), 0) }})
	require.NoError(t, err)
	defer p.Close(t.Context())
	enter := func(name string) *session {
		s, err := p.enter(WithSigner(t.Context(), user{name: name}), http.Header{"X-Mq-Client-Id": {"same"}})
		require.NoError(t, err)
		return s
	}
	idle, busy := enter("ann"), enter("bob")
	require.NotSame(t, idle, busy)
	idle.leave()
	seconds.Add(41)
	<-idle.closed
	busy.expire()
	require.Same(t, busy, enter("bob"))
	require.NotSame(t, idle, enter("ann"))
}
