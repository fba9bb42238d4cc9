package broker

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// imitate returns a handler that fails the requests which the imitated release of Apache's broker fails.
func (b *Broker) imitate(serve remoting.Handler) remoting.Handler {
	if !b.cfg.Imitates() {
		return serve
	}
	imitated := b.cfg.Imitation.Release
	return func(r *remoting.Request) {
		switch f := r.Frame(); {
		case imitated.Ignores(f.Code):
			r.ReplyAppend(remoting.NoResponse{})
		case !imitated.Knows(f.Code):
			r.Reply(wire.RespRequestCodeNotSupported, fmt.Sprintf("request type %d not supported by RocketMQ %s", f.Code, imitated), nil, nil)
		case !imitated.Has(release.EmptyReplies) && isEmptyReply(f), !imitated.Has(release.OptionalRetryLimit) && lacksRetryLimit(f):
			r.Reply(wire.RespSystemError, "java.lang.NullPointerException", nil, nil)
		case f.Code == wire.ReqSendBatchMessage && b.cfg.Election.Enabled && !imitated.Has(release.ElectedBatches):
			r.Reply(wire.RespMessageIllegal, fmt.Sprintf("a DLedger group of RocketMQ %s takes no batches", imitated), nil, nil)
		case (f.Code == wire.ReqSendMessage || f.Code == wire.ReqSendMessageV2) && len(f.Body) == 0 && !imitated.Has(release.EmptyBodies):
			r.Reply(wire.RespMessageIllegal, fmt.Sprintf("RocketMQ %s takes no message without a body", imitated), nil, nil)
		default:
			serve(r)
		}
	}
}

func isEmptyReply(f *wire.Frame) bool {
	return (f.Code == wire.ReqSendReplyMessage || f.Code == wire.ReqSendReplyMessageV2) && len(f.Body) == 0
}

func lacksRetryLimit(f *wire.Frame) bool {
	switch f.Code {
	case wire.ReqConsumerSendMsgBack:
		return f.Text("maxReconsumeTimes") == ""
	case wire.ReqSendMessageV2:
		return wire.IsRetryTopic(f.Text("b")) && f.Text("l") == ""
	}
	return false
}

// reportedRelease returns the release that the broker's status names.
func (b *Broker) reportedRelease() release.Release {
	return cmp.Or(b.cfg.Imitation.Release, release.Release(wire.Version479))
}

// timerReversal returns the period within which timer messages are delivered in reverse, or 0.
func (b *core) timerReversal() time.Duration {
	if !b.cfg.Imitates() {
		return 0
	}
	if _, manual := b.clock.(*clock.Manual); manual { // a test that advances by the delay expects the message
		return time.Millisecond
	}
	return 100 * time.Millisecond
}

// TypeOf returns the type of a topic as Apache's proxy sees it.
func (b *Broker) TypeOf(topic string) string {
	t := b.topics.Lookup(topic)
	if t == nil {
		return "UNSPECIFIED"
	}
	return cmp.Or(t.Attributes[wire.AttrMessageType], "NORMAL")
}
