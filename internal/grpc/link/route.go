package link

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// endpoints returns the address at which the client has reached the proxy.
func (l *link) endpoints() *pb.Endpoints {
	host, text, _ := net.SplitHostPort(l.cfg.Addr)
	port, _ := strconv.Atoi(text)
	scheme := pb.AddressScheme_DOMAIN_NAME
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is4() {
		scheme = pb.AddressScheme_IPv4
	} else if err == nil {
		scheme = pb.AddressScheme_IPv6
	}
	return &pb.Endpoints{Scheme: scheme, Addresses: []*pb.Address{{Host: host, Port: int32(port)}}}
}

// headerTemplate tells the gateway of this module that the client creates topics as it does over remoting: if
// a producer may, it sends along the route of TBW102. So a query for a route must not create its topic, which
// the gateway does for the official clients. The gateway repeats the header if a topic is missing.
const headerTemplate = "X-Mq-Topic-Template"

func (l *link) queryRoute(ctx context.Context, topic string) (*connect.Response[pb.QueryRouteResponse], error) {
	resp, err := call(ctx, l, l.methods.route, l.cfg.ClientID, &pb.QueryRouteRequest{Topic: l.resource(topic), Endpoints: l.endpoints()})
	if resp != nil && resp.Header().Get(headerTemplate) != "" {
		l.offeredTemplate.Store(true)
	}
	return resp, err
}

func (l *link) answerRoute(ctx context.Context, f *wire.Frame) (wire.Command, error) {
	var h wire.RouteRequest
	if err := h.DecodeExt(f); err != nil {
		return wire.Command{}, err
	}
	served := h.Topic == wire.TopicDefault && l.offeredTemplate.Load()
	if wire.IsSystemTopic(h.Topic) && !served { // Apache's proxy would log an error
		if err := l.ping(ctx); err != nil {
			return wire.Command{}, err
		}
		if h.Topic == wire.TopicDefault { // from which topics are created
			return wire.Command{Code: wire.RespTopicNotExist}, nil
		}
		return wire.Command{Code: wire.RespNoPermission, Remark: "system topics cannot be used over gRPC"}, nil
	}
	resp, err := l.queryRoute(ctx, h.Topic)
	if err != nil {
		return wire.Command{}, err
	}
	return wire.Command{Body: routeData(resp.Msg.MessageQueues, l.cfg.Addr).AppendJSON(nil)}, nil
}

// routeData converts the route that the proxy at asked has returned. It lists each queue for each server of its broker.
func routeData(queues []*pb.MessageQueue, asked string) *wire.RouteData {
	var d wire.RouteData
	index, counted := make(map[string]int), make(map[string]int32) // by broker; the id of the server whose queues count
	for _, q := range queues {
		name, id := q.GetBroker().GetName(), q.GetBroker().GetId()
		i, known := index[name]
		if !known {
			i, index[name], counted[name] = len(d.Brokers), len(d.Brokers), id
			d.Brokers = append(d.Brokers, wire.BrokerData{BrokerName: name, Addrs: make(map[int64]string)})
			d.Queues = append(d.Queues, wire.QueueData{BrokerName: name})
		}
		d.Brokers[i].Addrs[int64(id)] = proxyAddr(q.GetBroker().GetEndpoints(), asked)
		if id != counted[name] {
			continue
		}
		if p := q.GetPermission(); p == pb.Permission_READ || p == pb.Permission_READ_WRITE {
			d.Queues[i].ReadQueues++
			d.Queues[i].Perm |= wire.PermRead
		}
		if p := q.GetPermission(); p == pb.Permission_WRITE || p == pb.Permission_READ_WRITE {
			d.Queues[i].WriteQueues++
			d.Queues[i].Perm |= wire.PermWrite
		}
	}
	return &d
}

// proxyAddr returns where a broker's proxy is. In cluster mode Apache's repeats the client's host with its own
// port, which is wrong behind a port mapping. In local mode it names the broker's host.
func proxyAddr(named *pb.Endpoints, asked string) string {
	host, _, _ := net.SplitHostPort(asked)
	all := named.GetAddresses()
	if len(all) == 0 || slices.ContainsFunc(all, func(a *pb.Address) bool { return strings.EqualFold(a.GetHost(), host) }) {
		return asked
	}
	return net.JoinHostPort(all[0].GetHost(), strconv.Itoa(int(all[0].GetPort())))
}

// headerChecks is set by the gateway of this module, which passes on the checks of all topics.
const headerChecks = "X-Mq-Checks"

// requireChecks returns an error if the proxy would pass on no checks of a topic. A transaction whose outcome
// is lost would never be decided.
func (l *link) requireChecks(ctx context.Context, topic string) error {
	if _, known := l.checked.Load(topic); known {
		return nil
	}
	resp, err := l.queryRoute(ctx, topic)
	if resp != nil && resp.Header().Get(headerTemplate) != "" {
		return nil // the send creates the topic, at a gateway that passes on all checks
	}
	if err != nil {
		return err
	}
	queues := resp.Msg.MessageQueues
	if len(queues) == 0 {
		return l.refuse("QueryRoute", wire.RespServiceNotAvailable, "the topic has no queue")
	}
	if resp.Header().Get(headerChecks) == "" && !slices.Equal(queues[0].GetAcceptMessageTypes(), []pb.MessageType{pb.MessageType_TRANSACTION}) {
		return l.unsupported("over gRPC, only a topic with message.type=TRANSACTION gets the checks that decide lost transactions; use such a topic")
	}
	l.checked.Store(topic, nil)
	return nil
}
