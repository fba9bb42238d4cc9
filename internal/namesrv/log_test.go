package namesrv

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestRefusedRequestsAreLogged(t *testing.T) {
	var log logtest.Log
	s := start(t, Config{Logger: log.Logger(slog.LevelInfo)})
	c := dial(t, s)
	require.Equal(t, wire.RespTopicNotExist, c.routeCode("orders"))
	require.Contains(t, log.String(), `msg="request refused" request=GET_ROUTEINFO_BY_TOPIC code=17`)
	require.Contains(t, log.String(), "orders")
}

func TestClosingDoesNotWarnAboutBrokers(t *testing.T) {
	var log logtest.Log
	s := start(t, Config{Logger: log.Logger(slog.LevelInfo)})
	require.Equal(t, wire.RespSuccess, dial(t, s).registerOn("a", 0, "10.0.0.1:10911", 1, "T", "U").Code)
	require.NoError(t, s.Close(t.Context()))
	require.NotContains(t, log.String(), "level=WARN")
}
