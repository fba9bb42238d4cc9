package client

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	notThroughProxy    = "this is the address of Apache's proxy, which does not forward such requests; connect to the name servers instead"
	staticThroughProxy = "the topic is static, and Apache's proxy does not tell where its queues are; connect to the name servers instead"
)

// IsProxy reports whether the server at addr is known to be Apache's proxy.
func (r *Runtime) IsProxy(addr string) bool {
	_, ok := r.proxies.Load(addr)
	return ok
}

// NotThroughProxy returns an [ErrUnsupported] if a route came from Apache's proxy. what names the
// feature that it lacks.
func (r *Route) NotThroughProxy(what string) error {
	if !r.Proxied {
		return nil
	}
	return fmt.Errorf("%w: %s does not work through the remoting port of Apache's proxy; connect to the name servers instead", ErrUnsupported, what)
}

// WhyUnsupported returns the error for a request that the name server at addr has answered with
// code 3. It is either a proxy or a broker, and only a proxy answers a request for a route.
func (r *Runtime) WhyUnsupported(ctx context.Context, request int32, addr string, f *wire.Frame) error {
	if !r.IsProxy(addr) {
		_, _ = r.askNameServer(ctx, addr, routeRequest(wire.TopicDefault))
	}
	if r.IsProxy(addr) {
		return r.Refused(request, addr, f)
	}
	return fmt.Errorf("%w: %s: %s", ErrNameServer, addr, NotNameServer)
}

// absentMessage is an offset at which no commit log has a message.
const absentMessage = -1

// CreateRetryTopic makes a broker create a group and its retry topic, as a heartbeat does. The proxy
// keeps heartbeats to itself. Without this call the topic would appear with the first retry, and
// the proxy's cache of routes would hide it for up to a minute.
//
// It sends back a message that does not exist: brokers create both before they look for it.
func (r *Runtime) CreateRetryTopic(ctx context.Context, b Broker, group string) error {
	_, err := r.Exchange(ctx, b.Master(), &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: absentMessage, Group: group, BrokerName: b.Name,
	}})
	return err
}
