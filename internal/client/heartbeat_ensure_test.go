package client

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

// A transaction or a request waits for its heartbeat only while the server is a master of its topic.
func TestEnsureKnownDoesNotWaitForAFormerMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns := c.nameServer("ns:1")
		ns.know("a", routeOf(1, "b1=b1:0", "b2=b2:0"))
		c.blackHole("b1:0")
		c.broker("b2:0")
		var log logtest.Log
		r := c.runtime(Config{NameServers: []string{"ns:1"}, Logger: log.Logger(slog.LevelInfo)})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p", ProducerHooks{})
		changeRoute := func(after time.Duration, brokers ...string) {
			time.AfterFunc(after, func() {
				ns.know("a", routeOf(2, brokers...))
				r.refreshNow("a") // the client may just have refreshed by itself, and would then pause
			})
		}
		changeRoute(500*time.Millisecond, "b1=b1:0", "b2=b2:0")
		changeRoute(time.Second, "b2=b2:0")

		began := time.Now()
		r.EnsureKnownToMasters(t.Context(), "a")
		require.Equal(t, time.Second, time.Since(began))
		require.NotContains(t, strings.Join(log.Take(), "\n"), "do not know this client")
	})
}
