package sqlmqtest

import (
	"context"
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
)

var apacheReleases = flag.String("releases", "", "TestTimersAtApache: the releases of Apache's servers, such as 4.9.7,5.3.3")

// The checks of TestTimersAtImitatedReleases hold at the originals, one cluster at a time.
func TestTimersAtApache(t *testing.T) {
	if *apacheReleases == "" {
		t.Skip("it needs -releases, a JDK and Maven")
	}
	for release := range strings.SplitSeq(*apacheReleases, ",") {
		t.Run(release, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute) // The first run downloads the servers.
			defer cancel()
			e := &env{t: t, ctx: ctx}
			dir := t.ArtifactDir()
			s := site{release: release, namesrv: freeport.Addr(t)}
			startApacheWith(e, release, dir, s.namesrv).awaitRegistered()
			s.check(t)
			if !s.before5() {
				s.grpc = startApacheProxy(e, release, dir, s.namesrv)
				s.check(t)
			}
		})
	}
}

// startApacheProxy returns the address for gRPC of a proxy in cluster mode.
func startApacheProxy(e *env, release, dir, namesrv string) string {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(namesrv))
	require.NoError(e.t, err)
	defer client.Close(e.ctx)
	// The proxy would create this topic, but gives up unless it appears at once.
	require.NoError(e.t, admin.New(client).CreateTopic(e.ctx, admin.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", Queues: 1}))

	config := apache.Proxy{NameServer: namesrv, Remoting: freeport.Addr(e.t), GRPC: freeport.Addr(e.t)}
	server, err := apache.Launcher{Release: release, Home: dir}.Proxy(e.ctx, config)
	require.NoError(e.t, err)
	startProcess(e, dir, "proxy", server.Cmd.Env, server.Cmd.Args...).await(server.Ready)
	return config.GRPC
}
