//go:build interop

package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
)

// An apacheProxy can be started again after it was killed.
type apacheProxy struct {
	remoting, grpc string // addresses; the first has both protocols
	version, dir   string
	running        *server
}

const clusterMode = `"proxyMode": "cluster"`

// securedProxy makes a proxy check the users and permissions that the brokers have.
const securedProxy = `"authenticationEnabled": true, "authorizationEnabled": true, "enableAclRpcHookForClusterMode": true,
	"authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
	"authorizationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
	"innerClientAuthenticationCredentials": "{\"accessKey\":\"brokers\",\"secretKey\":\"brokers-secret\"}"`

// proxy returns one in cluster mode that is not running yet. Settings are members of a JSON object.
func (s *apacheSite) proxy(t *testing.T, a *admin.Client, settings ...string) *apacheProxy {
	// The proxy would create this topic, but gives up unless it appears at once.
	require.NoError(t, a.CreateTopic(t.Context(), admin.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", Queues: 1}))
	return s.configureProxy(t, javaHome(t, "proxy"), append(settings, clusterMode)...)
}

func (s *apacheSite) configureProxy(t *testing.T, dir string, settings ...string) *apacheProxy {
	port := freePort(t)
	writeFile(t, filepath.Join(dir, "proxy.json"), fmt.Sprintf(`{"rocketMQClusterName": %q, "namesrvAddr": %q,
		"remotingListenPort": %d, "grpcServerPort": %d, "remotingAccessAddr": "127.0.0.1", "localServeAddr": "127.0.0.1",
		"remotingWaitTimeMillsInSendQueue": 20000, "remotingWaitTimeMillsInPullQueue": 20000, "remotingWaitTimeMillsInDefaultQueue": 20000,
		"transactionHeartbeatPeriodSecond": 2, "grpcShutdownTimeSeconds": 0, "transactionDataMaxWaitClearMillis": 0, %s}`,
		clusterName, s.namesrv, port, port+1, strings.Join(settings, ", ")))
	return &apacheProxy{remoting: fmt.Sprint("127.0.0.1:", port), grpc: fmt.Sprint("127.0.0.1:", port+1), version: s.version, dir: dir}
}

func (p *apacheProxy) start(t *testing.T) {
	cmd := javaCommand(p.dir, fetchPOM(t, "grpc/java/proxy.xml", "proxy-", p.version), serverFlags("1g"),
		"org.apache.rocketmq.proxy.ProxyStartup", "-pc", filepath.Join(p.dir, "proxy.json"))
	cmd.Env = append(cmd.Env, "RMQ_PROXY_HOME="+p.dir)
	p.running, _ = startServer(t, "proxy-"+p.version, "startup successfully", cmd)
	p.running.killAtEnd(t)
}

// localMode starts a proxy that has its broker in the same process. There is only one, because routes
// name the same port for the proxies of all brokers.
func localMode(t *testing.T, s *apacheSite) []*deployment {
	s.startNamesrv(t)
	dir := javaHome(t, "local")
	store := filepath.Join(dir, "store")
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(store)) })
	c := &cluster{name: "apache " + s.version, apache: true, alias: "broker-a", namesrv: s.namesrv, broker: fmt.Sprint("127.0.0.1:", freePort(t))}
	conf := configureApacheBroker(t, s.version, dir, c, store, siteBroker...)
	p := s.configureProxy(t, dir, fmt.Sprintf(`"proxyMode": "local", "brokerConfigPath": %q`, conf))
	p.start(t)
	c.waitApacheBroker(t)
	d := s.deployment(t, "", s.namesrv).through("gRPC local", grpcPort, p.grpc)
	d.needsGroups = true
	return []*deployment{d}
}
