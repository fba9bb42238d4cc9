//go:build interop

package interop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
)

// An apacheProxy can be started again after it was killed.
type apacheProxy struct {
	remoting, grpc string // addresses; the first has both protocols
	launcher       apache.Launcher
	config         apache.Proxy
	running        *server
}

// securedProxy makes a proxy check the users and permissions that the brokers have.
var securedProxy = map[string]any{
	"authenticationEnabled":                true,
	"authorizationEnabled":                 true,
	"enableAclRpcHookForClusterMode":       true,
	"authenticationMetadataProvider":       "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
	"authorizationMetadataProvider":        "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
	"innerClientAuthenticationCredentials": `{"accessKey":"brokers","secretKey":"brokers-secret"}`,
}

// proxy returns one in cluster mode that is not running yet.
func (s *apacheSite) proxy(t *testing.T, a *admin.Client) *apacheProxy {
	// The proxy would create this topic, but gives up unless it appears at once.
	require.NoError(t, a.CreateTopic(t.Context(), admin.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", Queues: 1}))
	return s.configureProxy(t)
}

func (s *apacheSite) configureProxy(t *testing.T) *apacheProxy {
	port := freeport.Port(t)
	p := &apacheProxy{
		remoting: fmt.Sprint("127.0.0.1:", port),
		grpc:     fmt.Sprint("127.0.0.1:", port+1),
		launcher: apache.Launcher{Release: s.version, Home: newDir(t, "proxy")},
	}
	p.config = apache.Proxy{Cluster: clusterName, NameServer: s.namesrv, Remoting: p.remoting, GRPC: p.grpc, Settings: map[string]any{
		"remotingWaitTimeMillsInSendQueue":    20000,
		"remotingWaitTimeMillsInPullQueue":    20000,
		"remotingWaitTimeMillsInDefaultQueue": 20000,
		"transactionHeartbeatPeriodSecond":    2,
		"grpcShutdownTimeSeconds":             0,
		"transactionDataMaxWaitClearMillis":   0,
	}}
	return p
}

func (p *apacheProxy) start(t *testing.T) {
	proxy, err := p.launcher.Proxy(t.Context(), p.config)
	require.NoError(t, err)
	p.running, _ = startServer(t, "proxy-"+p.launcher.Release, proxy.Ready, proxy.Cmd)
	p.running.killAtEnd(t)
}

// warmUp makes the first gRPC call. A new JVM can take longer for it than a send with default options waits.
func (p *apacheProxy) warmUp(t *testing.T) {
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(p.grpc), grpcmq.Only(), operatorUser.Credentials(), rocketmq.WithRequestTimeout(patience))
	require.NoError(t, err)
	require.NoError(t, errors.Join(cl.Ping(t.Context()), cl.Close(t.Context())))
}

// localMode starts a proxy that has its broker in the same process. There is only one, because routes
// name the same port for the proxies of all brokers.
func localMode(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t)
	p := s.configureProxy(t)
	store := filepath.Join(p.launcher.Home, "store")
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(store)) })
	showLogsOnFailure(t, p.launcher.Home)
	c := &cluster{name: "apache " + s.version, apache: true, alias: "broker-a", namesrv: s.namesrv, broker: freeport.Addr(t)}
	p.config.Local = new(c.apacheBroker(store, siteBroker...))
	p.start(t)
	c.waitApacheBroker(t)
	p.warmUp(t)
	d := s.deployment(t, "", s.namesrv).through("gRPC local", grpcPort, p.grpc)
	d.needsGroups = true
	return []*deployment{d}
}
