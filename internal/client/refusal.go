package client

import (
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Refusal is what the answer of a broker says about the route that led to it.
type Refusal uint8

// The kinds of refusal.
const (
	RefusedRequest Refusal = iota // the route is not in doubt
	NotMaster                     // the broker is a replica, or cannot store anything
	BusyOrReplica                 // Apache's brokers give the same answer in both cases
	QueueGone                     // the topic has fewer queues now, or the queue is at another broker
	TopicChanged                  // the topic was deleted, or its permissions were changed
	// Unreachable means that the proxy got no answer from a broker. Apache's sends this with the number
	// of its own request, so it may be about another one, and this one may have been carried out.
	Unreachable
)

// RemarkUnanswered begins the remark of a [Link] for a call that may have been carried out.
const RemarkUnanswered = "no answer: "

// RefusalOf classifies an answer. Apache has no codes for most of these, so the remark counts.
func RefusalOf(code int32, remark string) Refusal {
	has := func(part string) bool { return strings.Contains(remark, part) }
	switch code {
	case wire.RespServiceNotAvailable:
		return NotMaster
	case wire.RespNotLeaderForQueue:
		return QueueGone
	case wire.RespTopicNotExist, wire.RespNoPermission:
		return TopicChanged
	case wire.RespSystemBusy:
		if has("[REJECTREQUEST]") {
			return BusyOrReplica
		}
	case wire.RespSystemError, wire.RespInvalidParameter: // the latter since 5.3.2
		switch {
		case has("queueId[") && has("is illegal"), has("queue ") && has("is out of range: topic"):
			return QueueGone
		case has("connect to ") && strings.HasSuffix(remark, " failed"), has("send request to <"), has("wait response on the channel <"),
			strings.HasPrefix(remark, RemarkUnanswered):
			return Unreachable
		}
	}
	return RefusedRequest
}

// NoteRefusal refreshes the route of a topic if an answer of the broker at addr suggests that it is
// out of date. topic is "" if the request was not about one. NoteRefusal does not block.
func (r *Runtime) NoteRefusal(topic, addr string, kind Refusal) {
	if kind == NotMaster || kind == BusyOrReplica {
		r.NotServing(addr)
		if topic == "" {
			topic = r.topicAt(addr)
		}
	}
	if kind != RefusedRequest && topic != "" {
		r.RefreshRoute(topic)
	}
}

// Refused returns the error for a response with a code other than success.
func (r *Runtime) Refused(request int32, addr string, f *wire.Frame) error {
	return r.RefusedAbout("", request, addr, f)
}

// RefusedAbout is [Runtime.Refused] for a request about a topic, see [Runtime.NoteRefusal].
func (r *Runtime) RefusedAbout(topic string, request int32, addr string, f *wire.Frame) error {
	remark := string(f.Remark)
	r.NoteRefusal(topic, addr, RefusalOf(f.Code, remark))
	return r.BrokerError(request, addr, f.Code, remark)
}

// BrokerError returns the error for an answer. It explains what the proxy lacks.
func (r *Runtime) BrokerError(request int32, addr string, code int32, remark string) error {
	switch {
	case !r.IsProxy(addr), r.IsLink(addr):
	case code == wire.RespRequestCodeNotSupported:
		// Without a master, the proxy forwards to a name server, which does not know the request type.
		noMaster := forwarded(request) && strings.Contains(remark, "request type")
		remark = notThroughProxy
		if noMaster {
			code, remark = wire.RespServiceNotAvailable, "the broker has no master, and Apache's proxy does not use replicas"
		}
	case code == wire.RespNotLeaderForQueue:
		code, remark = wire.RespRequestCodeNotSupported, staticThroughProxy
	}
	return r.cfg.BrokerError(opName(request), addr, code, remark)
}
