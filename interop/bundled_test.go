package interop

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The users of deployments with access control.
var (
	operatorUser   = testbroker.User{Name: "operator", Password: "operator-secret", Super: true}
	publisherUser  = testbroker.User{Name: "publisher", Password: "publisher-secret", Allow: map[string]string{"Topic:app-*": "Pub"}}
	subscriberUser = testbroker.User{Name: "subscriber", Password: "subscriber-secret", Allow: map[string]string{
		"Topic:app-*": "Sub", "Group:app-*": "Sub", "Topic:DefaultCluster_REPLY_TOPIC": "Pub",
	}}
)

// withUsers gives each role its credentials.
func (d *deployment) withUsers() *deployment {
	d.operator = append(slices.Clone(d.operator), operatorUser.Credentials())
	d.publisher = append(slices.Clone(d.publisher), publisherUser.Credentials())
	d.subscriber = append(slices.Clone(d.subscriber), subscriberUser.Credentials())
	return d
}

// A variant is a way to set up the bundled broker.
type variant struct {
	name    string
	column  string
	secured bool
	options []testbroker.Option
	port    portKind
}

var (
	plainVariant = variant{"plain", "Bundled", false, nil, remotingPort}
	// The options of these make it as unkind as Apache's servers.
	unkindVariants     = []variant{leastRightsVariant, proxyVariant, grpcVariant, bothVariant}
	leastRightsVariant = variant{"least rights", "Bundled", true, append(likeApache(), allUsers, knob.ApacheACL()), remotingPort}
	proxyVariant       = variant{"proxy", "`Proxy()`", true, append(likeApache(), allUsers, testbroker.MappedProxy("proxy.invalid:8080")), remotingPort}
	grpcVariant        = variant{"grpc", "gRPC `Proxy()`", true, append(likeApache(), allUsers, testbroker.Proxy()), grpcPort}
	bothVariant        = variant{"both", "Both `Proxy()`", true, append(likeApache(), allUsers, testbroker.Proxy()), sharedPort}
	allUsers           = testbroker.Users(operatorUser, publisherUser, subscriberUser)
)

func likeApache() []testbroker.Option {
	return []testbroker.Option{knob.Reorder(), knob.ApachePOP(), knob.ApacheBatches()}
}

// inBubble runs a subtest in virtual time, with a cluster of its own.
func (v variant) inBubble(t *testing.T, name string, more []testbroker.Option, f func(*testing.T, *deployment)) {
	t.Run(v.name+"/"+name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) { f(t, v.start(t, testbroker.New(t, v.clusterOptions(more...)...))) })
	})
}

func (v variant) clusterOptions(more ...testbroker.Option) []testbroker.Option {
	return slices.Concat(v.options, more, []testbroker.Option{testbroker.Virtual(), testbroker.Brokers(2), testbroker.TransactionCheckEvery(time.Second)})
}

// TestFeatures checks the columns of the table of deployments that need no Java.
func TestFeatures(t *testing.T) {
	for _, v := range bundledVariants() {
		for _, f := range features {
			if !f.needs.of(v.describe(nil), nil) {
				continue
			}
			var more []testbroker.Option
			if f.alone {
				more = append(more, testbroker.Replicas(1))
			}
			v.inBubble(t, testName(f.row), more, func(t *testing.T, d *deployment) { f.try(t, d) })
		}
	}
}

// TestPromises checks a sample of the cells of the bundled broker: each promise on two paths, directly and over gRPC.
func TestPromises(t *testing.T) {
	for _, v := range bundledVariants() {
		quick, _ := v.cells(t)
		v.tryCells(t, quick)
	}
}

// TestPromisesEverywhere checks the remaining cells of the bundled broker.
func TestPromisesEverywhere(t *testing.T) {
	slow.Test(t)
	for _, v := range bundledVariants() {
		_, rest := v.cells(t)
		v.tryCells(t, rest)
	}
}

func bundledVariants() []variant { return append([]variant{plainVariant}, unkindVariants...) }

// cells divides the cells of the variant between TestPromises and TestPromisesEverywhere.
func (v variant) cells(t *testing.T) (quick, rest []cell) {
	d := v.describe(new(testbroker.Cluster))
	switch v.name {
	case plainVariant.name:
		return sample(t, d, cells(t, d, everyCondition), 2)
	case grpcVariant.name:
		return sample(t, d, cells(t, d, noneAndAll), 2)
	}
	return nil, cells(t, d, noneAndAll)
}

func (v variant) tryCells(t *testing.T, cells []cell) {
	for _, c := range cells {
		var more []testbroker.Option
		if c.settings == smallMessages {
			more = append(more, testbroker.BrokerConf("maxMessageSize=65536"))
		}
		v.inBubble(t, c.name(), more, func(t *testing.T, d *deployment) { c.try(t, d) })
	}
}

// describe returns what is known of a deployment before its cluster runs.
func (v variant) describe(c *testbroker.Cluster) *deployment {
	return &deployment{column: v.column, cluster: c, typed: true, proxied: v.column != "Bundled", likeApache: v.secured, port: v.port}
}

func (v variant) start(t tester, c *testbroker.Cluster) *deployment {
	options := []rocketmq.Option{rocketmq.WithNameServers(c.NameServers()...), rocketmq.WithDialer(c.Dial)}
	d := v.describe(c)
	d.publisher, d.subscriber, d.operator = options, options, options
	if v.secured {
		d.withUsers()
	}
	d.direct = []rocketmq.Option{rocketmq.WithNameServers(c.Addr("namesrv-0")), rocketmq.WithDialer(c.Dial), operatorUser.Credentials()}
	direct, err := rocketmq.NewClient(append(slices.Clone(d.direct), rocketmq.WithLogger(warningsOf(t)))...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, direct.Close(t.Context())) })
	d.admin = admin.New(direct)
	d.changeMaster = func(*testing.T) { c.Promote("broker-a-1") }
	if !d.proxied { // the proxy does not use replicas
		d.stopMaster = func(t *testing.T) func() {
			require.NoError(t, c.WaitReplicated(t.Context()))
			c.Kill("broker-a")
			return func() { c.Restart("broker-a") }
		}
	}
	switch v.port {
	case grpcPort:
		return d.through(v.column, v.port, c.Endpoints())
	case sharedPort:
		return d.through(v.column, v.port, c.NameServers()[0])
	}
	return d
}
