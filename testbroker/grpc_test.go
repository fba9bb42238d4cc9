package testbroker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/test/grpctest"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func withGRPC(t *testing.T, opts ...testbroker.Option) (*testbroker.Cluster, *grpctest.Client) {
	cluster := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("orders", 1))...)
	c := grpctest.New(t, cluster.Endpoints(), cluster.TLSConfig())
	c.DialContext = cluster.Dial
	return cluster, c
}

func TestGRPCFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c := withGRPC(t)
		require.Equal(t, cluster.Endpoints(), cluster.Endpoints())
		rule := cluster.On(testbroker.SendMessage).Topic("orders").Reply(rocketmq.CodeSystemBusy, "too busy")
		require.Contains(t, c.Send("orders").Message, "too busy")
		rule.Remove()
		c.Want(pb.Code_OK, c.Send("orders"))

		cluster.Kill("broker-a")
		require.NotEqual(t, pb.Code_OK, c.Send("orders").Code)
		cluster.Restart("broker-a")
		time.Sleep(2 * time.Second) // for the route
		c.Want(pb.Code_OK, c.Send("orders"))
		require.Len(t, cluster.Messages("orders"), 2)
	})
}

func TestGRPCWithManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c := withGRPC(t, testbroker.ManualClock(time.Time{}))
		receive := func(want pb.Code) *pb.Message {
			m, status := c.Receive("billing", "orders")
			c.Want(want, status)
			return m
		}
		receive(pb.Code_MESSAGE_NOT_FOUND)
		c.Want(pb.Code_OK, c.Send("orders"))
		c.Want(pb.Code_OK, c.Ack("billing", receive(pb.Code_OK)))
		require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))

		c.Want(pb.Code_OK, c.Send("orders"))
		receive(pb.Code_OK)
		cluster.Advance(59 * time.Minute)
		receive(pb.Code_MESSAGE_NOT_FOUND)
		cluster.Advance(2 * time.Minute)
		m := receive(pb.Code_OK)
		require.EqualValues(t, 2, m.SystemProperties.GetDeliveryAttempt())
		c.Want(pb.Code_OK, c.Ack("billing", m))
	})
}

func TestGRPCClientsBypassApacheACL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ann := testbroker.User{Name: "ann", Password: "secret", Allow: map[string]string{"Topic:orders": "Pub,Sub", "Group:billing": "Sub"}}
		cluster, c := withGRPC(t, testbroker.Proxy(), knob.ApacheACL(), testbroker.Users(ann), testbroker.Topic("payments", 1))
		c.User, c.Password = ann.Name, ann.Password
		c.Want(pb.Code_UNAUTHORIZED, c.Send("payments"))
		plainCalls{c, t, cluster}.join("billing", "orders")
		_, status := c.Receive("billing", "orders")
		c.Want(pb.Code_MESSAGE_NOT_FOUND, status)
		c.Want(pb.Code_OK, c.Send("orders"))
		m, status := c.Receive("billing", "orders")
		c.Want(pb.Code_OK, status)
		c.Want(pb.Code_OK, c.Ack("billing", m))
	})
}

func TestGRPCUsers(t *testing.T) {
	ann := testbroker.User{Name: "ann", Password: "secret", Allow: map[string]string{"Topic:orders": "Pub"}}
	cluster := testbroker.New(t, testbroker.Users(ann), testbroker.MutualTLS(), testbroker.Brokers(2), testbroker.Topic("orders", 1), testbroker.Topic("payments", 1))
	c := grpctest.New(t, cluster.Endpoints(), cluster.TLSConfig())
	c.User, c.Password = ann.Name, ann.Password
	for range cluster.Brokers() {
		c.Want(pb.Code_OK, c.Send("orders"))
	}
	require.Contains(t, c.Send("payments").Message, "ann has no permission")
	c.User = "" // with the same client id and connection
	c.Want(pb.Code_UNAUTHORIZED, c.Send("orders"))
}
