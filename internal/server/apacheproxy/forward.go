package apacheproxy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Types of messages and topics.
const (
	typeUnspecified = "UNSPECIFIED" // also of a topic that does not exist
	typeNormal      = "NORMAL"
	typeFIFO        = "FIFO"
	typeDelay       = "DELAY"
	typeTransaction = "TRANSACTION"
)

// typeOf returns the type of a message. Those in a batch have the type of the batch's own properties.
func typeOf(p wire.Properties, proxy release.Release) string {
	has := func(name string) bool { _, ok := p.Lookup(name); return ok }
	switch half, _ := p.Lookup(wire.PropTranMsg); {
	case string(half) == "true":
		return typeTransaction
	case has(wire.PropDelay) || has(wire.PropTimerDeliverMs) || has(wire.PropTimerDelaySec), has(wire.PropTimerDelayMs) && proxy.Has(release.ProxyRelativeTimers):
		return typeDelay
	case has(wire.PropShardingKey):
		return typeFIFO
	case has(wire.PropPriority) && proxy.Has(release.Priorities):
		return wire.TypePriority
	case has(wire.PropLiteTopic) && proxy.Has(release.LiteTopics):
		return wire.TypeLite
	}
	return typeNormal
}

// TypeOf returns the type of a topic as the proxy knows it, UNSPECIFIED if it does not.
func (s *Server) TypeOf(ctx context.Context, topic string) string {
	t, err := s.types.get(ctx, topic)
	if err != nil {
		return typeUnspecified
	}
	return t
}

// wrongType refuses a request unless the topic takes messages of a type, and reports whether it has.
func (s *Server) wrongType(ctx context.Context, r request, topic, actual string) bool {
	expected := s.TypeOf(ctx, topic)
	if actual == wire.TypePriority && expected != actual && s.cfg.Release == release.Bundled { // 5.3.3 does not know priorities
		actual = typeNormal
	}
	if expected == actual || expected == wire.TypeMixed {
		return false
	}
	r.reply(wire.RespMessageIllegal, "TopicMessageType validate failed, the expected type is "+expected+", but actual type is "+actual, nil)
	return true
}

func (s *Server) send(ctx context.Context, r request) {
	var h wire.SendRequest
	if r.failed(h.DecodeExt(r.Frame)) {
		return
	}
	if topic := string(h.Topic); !wire.IsRetryTopic(topic) && !wire.IsDLQTopic(topic) {
		kind := typeOf(h.Properties, s.cfg.Release)
		if _, exempt := h.Properties.Lookup(wire.PropTransferFlag); !exempt && s.wrongType(ctx, r, topic, kind) {
			return
		}
		if kind == typeTransaction {
			s.noteTransaction(ctx, string(h.Group), topic)
		}
	}
	s.forward(ctx, r)
}

func (s *Server) recall(ctx context.Context, r request) {
	if !s.wrongType(ctx, r, r.Text("topic"), typeDelay) {
		s.forward(ctx, r)
	}
}

// pull adds the group's subscription to a pull that has none. The pull's own version does not matter.
func (s *Server) pull(ctx context.Context, r request) {
	var h wire.PullRequest
	if r.failed(h.DecodeExt(r.Frame)) {
		return
	}
	fields := fieldsOf(r.Frame)
	if h.SysFlag&wire.PullSubscription == 0 {
		sub, _, online := s.clients.Find(h.Group, h.Topic)
		switch {
		case !online:
			r.reply(wire.RespSubscriptionNotLatest, "the consumer's subscription not latest", nil)
			return
		case sub == nil:
			r.reply(wire.RespSubscriptionNotExist, "the consumer's subscription not exist", nil)
			return
		}
		fields["sysFlag"] = strconv.Itoa(int(h.SysFlag | wire.PullSubscription))
		fields["subscription"], fields["expressionType"] = sub.Expr, sub.ExprType
	}
	s.forwardByName(ctx, r, fields, time.Duration(h.SuspendMillis)*time.Millisecond+10*time.Second)
}

// lock passes all queues to the broker of the first one.
func (s *Server) lock(ctx context.Context, r request) {
	body, err := wire.DecodeLockBody(r.Clone().Body) // decoding may change the bytes
	switch {
	case r.failed(err):
	case len(body.Queues) == 0:
		r.reply(wire.RespSystemError, "MessageQueue set is empty", r.Body)
	default:
		s.forwardTo(ctx, r, body.Queues[0].Broker, fieldsOf(r.Frame), timeout)
	}
}

func (s *Server) forward(ctx context.Context, r request) {
	s.forwardByName(ctx, r, fieldsOf(r.Frame), timeout)
}

func (s *Server) forwardByName(ctx context.Context, r request, fields wire.ExtFields, limit time.Duration) {
	key := "bname"
	if r.Code == wire.ReqSendMessageV2 || r.Code == wire.ReqSendBatchMessage && s.cfg.Release.Has(release.ProxyShortBatchHeader) {
		key = "n"
	}
	if broker, ok := fields[key]; ok {
		s.forwardTo(ctx, r, broker, fields, limit)
		return
	}
	r.reply(wire.RespVersionNotSupported, "Request doesn't have field bname", nil)
}

func (s *Server) forwardTo(ctx context.Context, r request, broker string, fields wire.ExtFields, limit time.Duration) {
	cmd := &wire.Command{Code: r.Code, Ext: fields, Body: r.Body}
	if r.IsOneway() {
		s.tell(ctx, broker, cmd)
		s.ignore(ctx, r)
		return
	}
	var f *wire.Frame
	addr, err := s.masterOf(ctx, broker)
	switch {
	case err != nil:
	case addr == "": // to Apache's client, no address means a name server
		f, err = s.callNameServer(ctx, cmd)
	default:
		f, err = s.call(ctx, addr, cmd, limit)
	}
	if err != nil {
		if ctx.Err() == nil {
			s.cfg.Logger.Warn("request not forwarded; as at Apache's proxy, the client gets no answer", "broker", broker, "err", err)
		}
		r.replier.ReplyAppend(&stray{wire.Command{Code: codeOf(err), Remark: err.Error(), Ext: wire.ProxyFields(nil)}})
		return
	}
	r.replier.Reply(f.Code, string(f.Remark), wire.ProxyFields(fieldsOf(f)), f.Body)
}

// stray is the response to a request that could not be forwarded. The original sends it with the opaque
// of its own request to the broker, so the client cannot match it, or matches it to another request.
type stray struct{ wire.Command }

// AppendResponse implements remoting.Responder.
func (s *stray) AppendResponse(dst []byte, h wire.Head) []byte {
	h.Opaque = math.MaxInt32 - h.Opaque
	return s.Append(dst, h)
}

// ResponseCode implements remoting.Responder.
func (s *stray) ResponseCode() int32 { return s.Code }

// fieldsOf returns the header of a frame without its credentials.
func fieldsOf(f *wire.Frame) wire.ExtFields {
	fields := wire.ExtFields{}
	for i := range f.NumFields() {
		if x := f.Field(i); !acl.IsCredential(string(x.Key)) {
			fields[string(x.Key)] = string(x.Value)
		}
	}
	return fields
}

// call returns errors with the texts of the original.
func (s *Server) call(ctx context.Context, addr string, cmd *wire.Command, limit time.Duration) (*wire.Frame, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := s.pool.GetNow(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("connect to %s failed", addr)
	}
	f, err := conn.Call(ctx, cmd)
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		return nil, fmt.Errorf("wait response on the channel </%s> timeout, %d(ms)", addr, limit.Milliseconds())
	case err != nil:
		return nil, fmt.Errorf("send request to </%s> failed", addr)
	}
	return f, nil
}

// tell sends a one-way request to a broker's master, if it can be reached.
func (s *Server) tell(ctx context.Context, broker string, cmd *wire.Command) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addr, _ := s.masterOf(ctx, broker)
	if addr == "" {
		return
	}
	if conn, err := s.pool.GetNow(ctx, addr); err == nil {
		deadline, _ := ctx.Deadline()
		_ = conn.Oneway(unanswered{cmd, wire.Head{Flag: wire.FlagOneway, Signer: s.cfg.Signer}}, deadline, remoting.Inline)
	}
}

// unanswered is a request whose response, if any, is not awaited.
type unanswered struct {
	cmd  *wire.Command
	head wire.Head
}

// AppendFrame implements remoting.Appender.
func (u unanswered) AppendFrame(dst []byte, opaque int32) []byte {
	u.head.Opaque = opaque
	return u.cmd.Append(dst, u.head)
}
