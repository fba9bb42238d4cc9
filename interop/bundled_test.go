package interop

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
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

// TestPromises checks all promises without Java: at the bundled broker as it is, and with the
// options that make it as unkind as Apache's servers.
func TestPromises(t *testing.T) {
	users := testbroker.Users(operatorUser, publisherUser, subscriberUser)
	for name, variant := range map[string]struct {
		column  string
		secured bool
		options []testbroker.Option
	}{
		"plain":        {"Bundled", false, nil},
		"least rights": {"Bundled", true, []testbroker.Option{testbroker.Reorder(), users, testbroker.ApacheACL()}},
		"proxy":        {"`Proxy()`", true, []testbroker.Option{testbroker.Reorder(), users, testbroker.Proxy()}},
	} {
		for _, p := range promises {
			t.Run(name+"/"+p.name(), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					options := append(slices.Clone(variant.options), testbroker.Virtual(), testbroker.Brokers(2), testbroker.TransactionCheckEvery(time.Second))
					if p.alone {
						options = append(options, testbroker.Replicas(1))
					}
					p.try(t, bundled(t, testbroker.New(t, options...), variant.column, variant.secured))
				})
			})
		}
	}
}

func bundled(t *testing.T, c *testbroker.Cluster, column string, secured bool) *deployment {
	options := []rocketmq.Option{rocketmq.WithNameServers(c.NameServers()...), rocketmq.WithDialer(c.Dial)}
	d := &deployment{column: column, publisher: options, subscriber: options, operator: options, typed: true}
	if secured {
		d.withUsers()
	}
	direct, err := rocketmq.NewClient(rocketmq.WithNameServers(c.Addr("namesrv-0")), rocketmq.WithDialer(c.Dial), operatorUser.Credentials())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, direct.Close(t.Context())) })
	d.admin = admin.New(direct)
	d.changeMaster = func(*testing.T) { c.Promote("broker-a-1") }
	if column == "Bundled" { // the proxy does not use replicas
		d.stopMaster = func(t *testing.T) func() {
			require.NoError(t, c.WaitReplicated(t.Context()))
			c.Kill("broker-a")
			return func() { c.Restart("broker-a") }
		}
	}
	return d
}
