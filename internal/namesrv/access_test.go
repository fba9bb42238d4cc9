package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestOnlyRoutesArePublic(t *testing.T) {
	root, ann := acl.Credentials{Name: "root", Password: "x"}, acl.Credentials{Name: "ann", Password: "y"}
	e, err := acl.New(acl.Settings{Authentication: true, Authorization: true, Inner: root}, "C")
	require.NoError(t, err)
	require.NoError(t, e.Table().Create(wire.UserInfo{Name: ann.Name, Password: ann.Password}))
	s := start(t, Config{Access: e})
	rejected := func(user wire.Signer, code int32) bool {
		pool := remoting.NewPool(remoting.PoolConfig{Signer: user})
		defer pool.Close()
		f, err := pool.Call(t.Context(), s.Addr(), &wire.Command{Code: code})
		require.NoError(t, err)
		return f.Code == wire.RespNoPermission
	}
	for code := range s.handlers() {
		require.True(t, acl.HasRule(code), "request %d needs a rule in internal/server/acl/rules.go", code)
		require.Equal(t, code != wire.ReqGetRouteInfoByTopic && code != wire.ReqGetBrokerClusterInfo, rejected(nil, code), code)
		require.False(t, rejected(root, code), code)
	}
	for _, code := range []int32{wire.ReqRegisterBroker, wire.ReqUnregisterBroker, wire.ReqDeleteTopicInNameServer, wire.ReqWipeWritePermOfBroker} {
		require.True(t, rejected(ann, code), code)
	}
}
