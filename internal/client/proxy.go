package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// NoRouteAtProxy replaces the remark with which the proxy denies that a topic exists.
const NoRouteAtProxy = "Apache's proxy has no route: create the topic, with a message.type, at the name servers or in your provider's console; or all its brokers are down"

const (
	notThroughProxy    = "this is the address of Apache's proxy, which does not forward such requests; connect to the name servers instead"
	staticThroughProxy = "the topic is static, and Apache's proxy does not tell where its queues are; connect to the name servers instead"
)

var errLocalProxy = errors.New("this is Apache's proxy in local mode, whose remoting port forwards nothing; connect to its gRPC port with grpcmq.Enable, or to the name servers")

// closeIfLocalProxy ends a connection to a proxy in local mode. That refuses each request under a
// number of its own, so callers would only see timeouts.
func closeIfLocalProxy(c *remoting.Conn, f *wire.Frame) {
	if bytes.Contains(f.Remark, []byte("not implemented in LocalMessageService")) {
		c.Close(errLocalProxy)
	}
}

// IsProxy reports whether the server at addr is known to be Apache's proxy.
func (r *Runtime) IsProxy(addr string) bool { return r.server(addr).proxy.Load() }

// noteProxy records that addr is Apache's proxy. The proxy drops answers while a connection has 64 KiB
// to write, even if the broker has stored their messages. A few hundred small ones are enough, so calls take turns.
func (r *Runtime) noteProxy(addr string) {
	r.server(addr).proxy.Store(true)
	r.pool.LimitCalls(addr)
}

// addressProxy sets the addresses of a route that came from the proxy at asked. A proxy names its own
// host and port, which are wrong behind a port mapping, so asked replaces them if it serves clients.
func (r *Runtime) addressProxy(ctx context.Context, rt *Route, asked string) {
	serves := sync.OnceValue(func() bool { return r.servesClientsAt(ctx, asked) })
	for _, b := range rt.Brokers {
		for id, named := range b.Addrs {
			if named != asked && serves() {
				b.Addrs[id] = asked
			}
			r.noteProxy(b.Addrs[id])
		}
	}
}

// servesClientsAt reports whether the server at addr does more than hand out routes. Apache's proxy
// always does, so that is assumed until the server denies it.
func (r *Runtime) servesClientsAt(ctx context.Context, addr string) bool {
	s := r.server(addr)
	s.mu.Lock()
	known := s.servesClients
	s.mu.Unlock()
	if known != nil {
		return *known
	}
	ctx, cancel := context.WithTimeout(ctx, r.probeTimeout())
	defer cancel()
	f, err := r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqGetConsumerListByGroup, Ext: &wire.GroupRequest{Group: wire.GroupPing}})
	if err != nil {
		return true
	}
	serves := f.Code != wire.RespRequestCodeNotSupported
	s.mu.Lock()
	s.servesClients = &serves
	s.mu.Unlock()
	return serves
}

// NotThroughProxy returns an [ErrUnsupported] if a route came from Apache's proxy. what names the
// feature that it lacks.
func (r *Route) NotThroughProxy(what string) error {
	if !r.Proxied {
		return nil
	}
	return NotThroughProxy(what)
}

// NotThroughProxy returns the [ErrUnsupported] for a feature that Apache's proxy lacks.
func NotThroughProxy(what string) error {
	return fmt.Errorf("%w: %s does not work through Apache's proxy; connect to the name servers instead", ErrUnsupported, what)
}

// DetectProxy reports whether the server at addr is Apache's proxy. Unless that is known, it asks for a route.
func (r *Runtime) DetectProxy(ctx context.Context, addr string) bool {
	if !r.IsProxy(addr) {
		_, _ = r.askNameServer(ctx, r.cfg.RequestTimeout, addr, routeRequest(wire.TopicDefault))
	}
	return r.IsProxy(addr)
}

// BehindProxy reports whether any name server is Apache's proxy. It asks all of them.
func (r *Runtime) BehindProxy(ctx context.Context) bool {
	answers, _ := r.AskAllNameServers(ctx, routeRequest(wire.TopicDefault))
	return slices.ContainsFunc(slices.Collect(maps.Keys(answers)), r.IsProxy)
}

// forwarded reports whether every version of the proxy passes a request on to brokers.
func forwarded(request int32) bool {
	switch request {
	case wire.ReqSendMessageV2, wire.ReqSendBatchMessage, wire.ReqPullMessage, wire.ReqConsumerSendMsgBack, wire.ReqLockBatchMQ, wire.ReqUnlockBatchMQ,
		wire.ReqQueryConsumerOffset, wire.ReqUpdateConsumerOffset, wire.ReqGetMinOffset, wire.ReqGetMaxOffset, wire.ReqSearchOffsetByTimestamp:
		return true
	}
	return false
}

// absentMessage is an offset at which no commit log has a message.
const absentMessage = -1

// CreateRetryTopic makes a broker create a group and its retry topic, as a heartbeat does. The proxy
// keeps heartbeats to itself. Without this call the topic would appear with the first retry, and
// the proxy's cache of routes would hide it for up to a minute.
//
// It sends back a message that does not exist: brokers create both before they look for it.
func (r *Runtime) CreateRetryTopic(ctx context.Context, b Broker, group string) error {
	_, err := r.sendBackNothing(ctx, group, b.Name, b.Master())
	return err
}

func (r *Runtime) sendBackNothing(ctx context.Context, group, broker, addr string) (*wire.Frame, error) {
	return r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: absentMessage, Group: group, BrokerName: broker,
	}})
}
