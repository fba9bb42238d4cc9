package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Client administers the cluster that a rocketmq.Client is connected to. It need
// not be closed. All methods are safe for concurrent use. Each request has the
// client's request timeout, unless ctx ends earlier.
type Client struct {
	h        *bridge.Handle
	inflater compress.Inflater
	indexes  sync.Map  // *index by the address of a server
	turns    *sync.Map // see takeTurn; dry runs share it
	bindings sync.Map  // see bindingsAt
	dryRun   bool      // the methods of Mover change nothing
}

// New returns an administration client for the cluster of c. If c is nil, all
// methods return [rocketmq.ErrInvalidOption].
func New(c *rocketmq.Client) *Client {
	if c == nil {
		return &Client{}
	}
	return &Client{h: bridge.Of(c), turns: new(sync.Map)}
}

func (a *Client) runtime() (*client.Runtime, error) {
	if a == nil || a.h == nil {
		return nil, fmt.Errorf("%w: the client is nil", rocketmq.ErrInvalidOption)
	}
	return a.h.Runtime, nil
}

// topicRoute asks a name server for the route of a topic. For named, see fetchRoute.
func (a *Client) topicRoute(ctx context.Context, topic string, named ...string) (*client.Runtime, *client.Route, error) {
	rt, err := a.runtime()
	if err != nil {
		return nil, nil, err
	}
	if topic == "" {
		return nil, nil, invalid("the topic is empty")
	}
	r, err := fetchRoute(ctx, rt, rt.Wrap(topic), named...)
	if errors.Is(err, rocketmq.ErrTopicNotFound) {
		err = notFoundError{err}
	}
	return rt, r, err
}

// directRoute is topicRoute for calls that need requests which Apache's proxy lacks. what names the call.
func (a *Client) directRoute(ctx context.Context, topic, what string) (*client.Runtime, *client.Route, error) {
	rt, r, err := a.topicRoute(ctx, topic)
	if err == nil {
		err = r.NotThroughProxy(what)
	}
	return rt, r, err
}

// allBrokers asks the name servers for all brokers.
func (a *Client) allBrokers(ctx context.Context) (*client.Runtime, brokerSet, error) {
	rt, err := a.runtime()
	if err != nil {
		return nil, nil, err
	}
	brokers, err := clusterBrokers(ctx, rt, "")
	return rt, brokers, err
}

// groupBrokers returns the brokers that may know a group. It returns all brokers, because not
// every group has a retry topic whose route would tell.
func (a *Client) groupBrokers(ctx context.Context, group string) (*client.Runtime, brokerSet, error) {
	if err := wire.ValidateGroup(group); err != nil {
		return nil, nil, invalid("%w", err)
	}
	return a.allBrokers(ctx)
}

// request sends one request. A server that hangs must not use up the time of the whole call.
func request(ctx context.Context, rt *client.Runtime, addr string, req *wire.Command) (*wire.Frame, error) {
	return rt.CallWithin(ctx, rt.RequestTimeout(), addr, req)
}

// query sends one request and decodes the body of the response.
func query[T any](ctx context.Context, rt *client.Runtime, addr string, code int32, ext wire.ExtEncoder, decode func([]byte) (T, error)) (body T, err error) {
	f, err := request(ctx, rt, addr, &wire.Command{Code: code, Ext: ext})
	if err != nil {
		return body, err
	}
	return decode(f.Body)
}

// call sends one request and decodes the header of the response into into, which may
// be nil.
func call(ctx context.Context, rt *client.Runtime, addr string, code int32, ext wire.ExtEncoder, into interface{ DecodeExt(*wire.Frame) error }) error {
	f, err := request(ctx, rt, addr, &wire.Command{Code: code, Ext: ext})
	if err == nil && into != nil {
		err = into.DecodeExt(f)
	}
	return err
}

// queueAt returns the requests about the offsets of a queue. A server that hangs must not use up the time of the whole call.
func queueAt(rt *client.Runtime, at client.Place) offset.Queue {
	return offset.At(rt, at).Within(rt.RequestTimeout())
}

// queueEnd returns the offset after the last message of a queue.
func queueEnd(ctx context.Context, rt *client.Runtime, addr, topic string, queue int32) (int64, error) {
	return queueAt(rt, toolsAt(addr, topic, queue)).End(ctx)
}

// refused reports whether a broker responded with the given code.
func refused(err error, code rocketmq.Code) bool {
	var be *rocketmq.BrokerError
	return errors.As(err, &be) && be.Code == code
}

// offsetAt returns the offset that a group has committed for a queue.
func offsetAt(ctx context.Context, rt *client.Runtime, addr, group, topic string, queue int32) (_ int64, found bool, err error) {
	committed, err := queueAt(rt, client.Place{Addr: addr, Group: group, Topic: topic, ID: queue}).Committed(ctx)
	return max(committed.Offset, 0), committed.State != offset.Missing, err
}

// commitAt sets the offset of a group in a queue.
func commitAt(ctx context.Context, rt *client.Runtime, addr, group, topic string, queue int32, next int64) error {
	return queueAt(rt, client.Place{Addr: addr, Group: group, Topic: topic, ID: queue}).Commit(ctx, next)
}

// inNamespace reports whether the client can name a topic or group that a server has returned.
func inNamespace(rt *client.Runtime, name string) bool { return rt.Wrap(name) == name }

func queueOf(rt *client.Runtime, q wire.MessageQueue) rocketmq.Queue {
	return rocketmq.Queue{Topic: rt.Unwrap(q.Topic), Broker: q.Broker, ID: int(q.QueueID)}
}

// timeOf converts a time in ms. Servers send 0 or -1 for none.
func timeOf(ms int64) time.Time {
	if ms <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
