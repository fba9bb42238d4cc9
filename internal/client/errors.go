package client

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The root package exports these values as its own.
var (
	ErrClosed        = errors.New("rocketmq: closed")
	ErrNameServer    = errors.New("rocketmq: no name server answered")
	ErrTopicNotFound = errors.New("rocketmq: topic not found")
	ErrUnavailable   = remoting.ErrUnavailable
	ErrConnection    = remoting.ErrConnection
	ErrTimeout       = remoting.ErrTimeout
)

// ErrGroupTaken is returned for a second consumer of a group: brokers distinguish
// members by client id, and both would have the same.
var ErrGroupTaken = errors.New("this client already has a consumer of the group: close it, or create another client")

// NotNameServer explains why a server does not support requests for name servers.
const NotNameServer = "this seems to be the address of a broker; name servers listen on port 9876 by default"

// Answer is the response of one name server.
type Answer struct {
	Addr   string
	Code   int32
	Remark string
	Took   time.Duration
	Err    error // no response
}

// Refused returns the error for a response with a code other than success.
func (r *Runtime) Refused(request int32, addr string, f *wire.Frame) error {
	if f.Code == wire.RespServiceNotAvailable { // another broker may be the master now
		r.NotServing(addr)
		if topic := r.topicAt(addr); topic != "" {
			r.RefreshRoute(topic)
		}
	}
	return r.cfg.BrokerError(opName(request), addr, f.Code, string(f.Remark))
}
