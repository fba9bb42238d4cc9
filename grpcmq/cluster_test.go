package grpcmq_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestClientOfATestCluster(t *testing.T) {
	for name, opts := range map[string][]testbroker.Option{
		"direct":          nil,
		"name servers":    {testbroker.NameServers(3)},
		"TLS":             {testbroker.TLS()},
		"mutual TLS":      {testbroker.MutualTLS()},
		"manual clock":    {testbroker.ManualClock(time.Now())},
		"virtual":         {testbroker.Virtual()},
		"proxy":           {testbroker.Proxy()},
		"proxy and TLS":   {testbroker.Proxy(), testbroker.TLS()},
		"proxy and clock": {testbroker.Proxy(), testbroker.ManualClock(time.Now())},
		"virtual Apache":  {testbroker.Proxy(), testbroker.Virtual(), testbroker.Apache("5.3.3")},
	} {
		test := func(t *testing.T) {
			cluster := testbroker.New(t, append(opts, testbroker.TypedTopic("plain", 1, testbroker.TypeNormal))...)
			client := cluster.Client(t, grpcmq.Only())
			require.True(t, overGRPC(t, client, "plain"))
			require.NoError(t, receive(t, newSimple(t, client, "g", "plain"), 1)[0].Ack(t.Context()))

			client, err := rocketmq.NewClient(append([]rocketmq.Option{grpcmq.Only()}, cluster.ClientOptions()...)...)
			require.NoError(t, err)
			require.True(t, overGRPC(t, client, "plain"), "the order of the options does not matter")
			require.NoError(t, client.Close(t.Context()))

			require.False(t, overGRPC(t, cluster.Client(t, grpcmq.Enable()), "plain"), "the port decides")
			for range 10 { // A client begins at a random address.
				client := cluster.Client(t, rocketmq.WithNameServers(cluster.Endpoints()), grpcmq.Enable())
				require.True(t, overGRPC(t, client, "plain"))
			}
		}
		t.Run(name, func(t *testing.T) {
			if name == "virtual" || name == "virtual Apache" {
				synctest.Test(t, test)
			} else {
				test(t)
			}
		})
	}
}

func TestApacheNeedsAProxyForGRPC(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.3.3"), testbroker.Topic("plain", 1))
	_, err := rocketmq.NewClient(append(cluster.ClientOptions(), grpcmq.Only())...)
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "add the option testbroker.Proxy")
	require.False(t, overGRPC(t, cluster.Client(t, grpcmq.Enable()), "plain"))
}

func TestMixedPortsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newProxy(t, testbroker.Virtual(), testbroker.NameServers(2))
		for addrs, mixed := range map[string]bool{
			cluster.Addr("namesrv-0") + ";" + cluster.Endpoints():       true,
			cluster.NameServers()[0] + ";" + cluster.Endpoints():        true,
			cluster.Addr("namesrv-0") + ";" + cluster.Addr("namesrv-1"): false,
		} {
			for range 10 { // Either address may decide.
				log := new(logtest.Log)
				client := connect(t, addrs, rocketmq.WithDialer(cluster.Dial), warningsTo(log))
				overGRPC(t, client, "plain")
				synctest.Wait()
				if mixed {
					require.Contains(t, log.String(), "mix ports for remoting and for gRPC")
				} else {
					require.Empty(t, log.String())
				}
			}
		}
	})
}
