package testbroker_test

import (
	"context"
	"crypto/tls"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/test/grpctest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// onAllNetworks runs f with sockets and in virtual time, each with and without TLS.
func onAllNetworks(t *testing.T, f func(*testing.T, *testbroker.Cluster), opts ...testbroker.Option) {
	for name, secure := range map[string]testbroker.Option{"plain": nil, "TLS": testbroker.MutualTLS()} {
		opts := append([]testbroker.Option{secure, testbroker.Topic("orders", 1)}, opts...)
		t.Run(name, func(t *testing.T) { f(t, testbroker.New(t, opts...)) })
		t.Run(name+" virtual", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, testbroker.New(t, append(opts, testbroker.Virtual())...)) })
		})
	}
}

func dialGRPC(t *testing.T, cluster *testbroker.Cluster, addr string) *grpctest.Client {
	c := grpctest.New(t, addr, cluster.TLSConfig())
	c.DialContext = cluster.Dial
	return c
}

func stub[Q, R any](cluster *testbroker.Cluster, c *grpctest.Client, addr, method string) *connect.Client[Q, R] {
	scheme := "http://"
	if cluster.TLSConfig() != nil {
		scheme = "https://"
	}
	return connect.NewClient[Q, R](c, scheme+addr+"/apache.rocketmq.v2.MessagingService/"+method, connect.WithGRPC())
}

// tryRoute makes a call that may fail as a whole.
func tryRoute(ctx context.Context, t *testing.T, cluster *testbroker.Cluster, addr string) (*connect.Response[pb.QueryRouteResponse], error) {
	return stub[pb.QueryRouteRequest, pb.QueryRouteResponse](cluster, dialGRPC(t, cluster, addr), addr, "QueryRoute").CallUnary(ctx,
		connect.NewRequest(&pb.QueryRouteRequest{Topic: &pb.Resource{Name: "orders"}, Endpoints: &pb.Endpoints{Addresses: []*pb.Address{{Host: "outside", Port: 1}}}}))
}

func TestProxyServesGRPCAtBothPorts(t *testing.T) {
	ann := testbroker.User{Name: "ann", Password: "secret", Allow: map[string]string{"Topic:orders": "Pub"}}
	onAllNetworks(t, func(t *testing.T, cluster *testbroker.Cluster) {
		addrs := []string{cluster.NameServers()[0], cluster.Endpoints()}
		require.NotEqual(t, addrs[0], addrs[1])
		sends := cluster.On(testbroker.SendMessage).Observe(func(*testbroker.Call) {})
		for range 2 {
			for _, addr := range addrs {
				c := dialGRPC(t, cluster, addr)
				c.Want(pb.Code_UNAUTHORIZED, c.Send("orders"))
				c.User, c.Password = ann.Name, ann.Password
				c.Want(pb.Code_OK, c.Send("orders"))
			}
			cluster.Kill("proxy")
			for _, addr := range addrs {
				_, err := tryRoute(t.Context(), t, cluster, addr)
				require.Equal(t, connect.CodeUnavailable, connect.CodeOf(err))
			}
			cluster.Restart("proxy")
		}
		require.Equal(t, addrs, []string{cluster.NameServers()[0], cluster.Endpoints()})
		require.EqualValues(t, 4, sends.Hits())
	}, testbroker.Proxy(), testbroker.Users(ann))
}

func TestFrozenProxyAnswersNoGRPC(t *testing.T) {
	behindProxy(t, func(t *testing.T, cluster *testbroker.Cluster, _ *rawConn) {
		for _, addr := range []string{cluster.NameServers()[0], cluster.Endpoints()} {
			for _, end := range []func(string){cluster.Thaw, cluster.Restart} {
				c := dialGRPC(t, cluster, addr)
				c.Want(pb.Code_OK, c.Send("orders"))
				cluster.Freeze("proxy")
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				_, err := tryRoute(ctx, t, cluster, addr)
				cancel()
				require.Equal(t, connect.CodeDeadlineExceeded, connect.CodeOf(err))
				end("proxy")
				synctest.Wait()
				c.Want(pb.Code_OK, c.Send("orders"))
			}
		}
	})
}

// The remoting port answers a POP itself, so rules ignore the proxy's POPs, except those for gRPC calls.
func TestRulesApplyToGRPCCallsBehindProxy(t *testing.T) {
	behindProxy(t, func(t *testing.T, cluster *testbroker.Cluster, _ *rawConn) {
		c := dialGRPC(t, cluster, cluster.Endpoints())
		plainCalls{c, t, cluster}.join("billing", "orders")
		busy := cluster.On(testbroker.PopMessage).Reply(rocketmq.CodeSystemBusy, "too busy")
		_, status := c.Receive("billing", "orders")
		c.Want(pb.Code_TOO_MANY_REQUESTS, status)
		require.EqualValues(t, 1, busy.Hits())
	})
}

// Clients recognize a gRPC port by its answer to a remoting request, and our gateway by a header.
func TestGRPCPortIdentifiesItself(t *testing.T) {
	for checks, opt := range map[string]testbroker.Option{"any-topic": nil, "": testbroker.Proxy()} {
		onAllNetworks(t, func(t *testing.T, cluster *testbroker.Cluster) {
			resp, err := tryRoute(t.Context(), t, cluster, cluster.Endpoints())
			require.NoError(t, err)
			require.Equal(t, checks, resp.Header().Get("x-mq-checks"))

			raw, err := cluster.Dial(t.Context(), "tcp", cluster.Endpoints())
			require.NoError(t, err)
			defer raw.Close()
			conn := raw
			if cfg := cluster.TLSConfig(); cfg != nil {
				conn = tls.Client(raw, cfg)
			}
			_, err = conn.Write(routeRequest("orders").Append(nil, wire.Head{}))
			require.NoError(t, err)
			answer, _ := io.ReadAll(conn)
			require.Greater(t, len(answer), 9)
			const goAway = 7
			require.Equal(t, []byte{goAway, 0, 0, 0, 0, 0}, answer[3:9])
		}, opt)
	}
}
