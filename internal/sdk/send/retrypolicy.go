package send

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// verdict is what a failed attempt means for this send and for others.
type verdict struct {
	retry   bool          // another attempt may succeed, if possible at another broker
	avoid   time.Duration // how long other sends should avoid the broker
	refresh bool          // the route may be out of date
	silent  bool          // there was no answer; avoid applies only if that continues
	final   bool          // this broker would reject the message again
	away    bool          // the broker has no master, or a new one soon, and has not stored the message
	stale   bool          // the broker has not stored the message, and a newer route probably leads elsewhere
}

// classify returns what the error of an attempt says about the message and the broker. An operation decides from
// that, and from its earlier attempts, whether and where to retry.
func classify(err error) verdict {
	if be, ok := errors.AsType[*rocketmq.BrokerError](err); ok {
		switch client.RefusalOf(int32(be.Code), be.Remark) {
		case client.BusyOrReplica, client.QueueGone:
			return verdict{retry: true, refresh: true, stale: true}
		case client.Unreachable:
			return verdict{retry: true, avoid: avoidUnreachable, refresh: true}
		}
		v := classifyCode(be.Code)
		v.final = v.final || be.Is(rocketmq.ErrUnauthorized)
		return v
	}
	switch {
	case errors.Is(err, remoting.ErrGoAway):
		return verdict{retry: true, refresh: true}
	case errors.Is(err, rocketmq.ErrClosed), errors.Is(err, rocketmq.ErrUnauthorized), errors.Is(err, remoting.ErrFrameTooLarge):
		return verdict{}
	case errors.Is(err, rocketmq.ErrTimeout), errors.Is(err, errUnanswered):
		return verdict{retry: true, avoid: avoidUnreachable, refresh: true, silent: true}
	case errors.Is(err, rocketmq.ErrConnection):
		return verdict{retry: true, avoid: avoidUnreachable, refresh: true}
	case errors.Is(err, rocketmq.ErrUnavailable):
		return verdict{retry: true, avoid: avoidUnavailable, refresh: true, away: true}
	}
	return verdict{}
}

// classifyCode follows retryResponseCodes of DefaultMQProducer: after these codes
// another broker may accept the message.
func classifyCode(c rocketmq.Code) verdict {
	switch c {
	case rocketmq.CodeSystemBusy, rocketmq.CodeSystemError, codeNoBuyerID, codeNotInCurrentUnit:
		return verdict{retry: true}
	case rocketmq.CodeServiceNotAvailable, rocketmq.CodeGoAway:
		return verdict{retry: true, avoid: avoidUnavailable, refresh: true, away: true}
	case rocketmq.CodeNoPermission, rocketmq.CodeTopicNotExist:
		return verdict{retry: true, refresh: true, final: true}
	}
	return verdict{}
}

// Of no use to applications, but in Java's set.
const (
	codeNoBuyerID        rocketmq.Code = 204
	codeNotInCurrentUnit rocketmq.Code = 205
)
