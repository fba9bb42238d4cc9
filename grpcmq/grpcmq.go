package grpcmq

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/grpc/link"
)

// Enable lets a client speak gRPC. The first server that answers shows which protocols its port has, and
// that holds for the life of the client:
//
//   - At a gRPC port, usually 8081, everything goes over gRPC.
//   - At a port with both protocols, usually 8080, each producer and consumer takes the one that keeps its promises.
//   - At name servers, everything uses remoting.
//
// So list addresses of one kind. The client asks each of the others once, and warns if they differ.
//
// With the option, Run of a consumer needs a server that answers even if it has no subscription yet.
func Enable() rocketmq.Option { return option(false) }

// Only makes a client speak nothing but gRPC, also at a port with both protocols. Use it if sharding keys must
// stay in the queues where the official clients of RocketMQ 5 have put them, or behind a balancer that takes
// only HTTP/2. Constructors then report what gRPC lacks, instead of Run or the first send.
//
// In a test, cluster.Client(t, grpcmq.Only()) returns a gRPC client of a testbroker.Cluster.
func Only() rocketmq.Option { return option(true) }

func option(only bool) rocketmq.Option {
	return bridge.WithGRPC[rocketmq.Option](&client.GRPC{Only: only, Open: link.Open})
}
