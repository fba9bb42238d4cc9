package proxy

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// sendLikeApache stores the messages of a call as one batch, whatever they lose by that. The first
// one decides about type and encoding.
func (s *session) sendLikeApache(ctx context.Context, messages []*pb.Message, resp *pb.SendMessageResponse) error {
	done := s.overtaking.yield(ctx)
	defer done()
	topic := messages[0].GetTopic().GetName()
	if err := checkTopic(topic); err != nil {
		return err
	}
	all, ids, size := make([]outgoing, len(messages)), make([]string, len(messages)), 0
	for i, m := range messages {
		o, err := newOutgoing(m, false)
		switch {
		case err != nil:
			return err
		case m.GetTopic().GetName() != topic:
			return failf(pb.Code_MESSAGE_CORRUPTED, "all messages of a call must have the same topic")
		case o.kind == pb.MessageType_DELAY && o.system.DeliveryTimestamp.AsTime().Sub(s.p.cfg.Now()) > apacheMaxDelay:
			return failf(pb.Code_ILLEGAL_DELIVERY_TIME, "the delay must not exceed %v", apacheMaxDelay)
		}
		all[i], ids[i], size = o, o.system.MessageId, size+len(o.body)
	}
	first := &all[0]
	if err := s.p.cfg.Apache.checkType(ctx, topic, first.kind); err != nil {
		return err
	}
	if first.system.BodyEncoding == pb.Encoding_GZIP {
		first.sysFlag |= wire.SysCompressed
	}
	if len(all) > 1 {
		special := func(o outgoing) bool { return o.kind == pb.MessageType_DELAY || o.kind == pb.MessageType_TRANSACTION }
		if size > maxBody || slices.ContainsFunc(all, special) {
			return failf(pb.Code_INTERNAL_SERVER_ERROR, "a batch is too large, or has a delayed or transactional message")
		}
		first.system.MessageGroup = nil // it is still stored, but does not choose the queue
	}
	at, err := s.store(ctx, topic, all)
	if refused(err, wire.RespFlushDiskTimeout, wire.RespFlushSlaveTimeout, wire.RespSlaveNotAvailable) {
		resp.Entries = []*pb.SendResultEntry{{Status: statusOf(err)}}
	}
	if err != nil {
		return err
	}
	e := &pb.SendResultEntry{Status: statusOK, MessageId: strings.Join(ids, ","), Offset: at.offset, RecallHandle: at.recall}
	if at.transaction != "" {
		e.TransactionId = s.p.remember(topic, e.MessageId, at.transaction)
	}
	resp.Entries = []*pb.SendResultEntry{e}
	return nil
}

// checkType has the rules of the remoting port.
func (a *Apache) checkType(ctx context.Context, topic string, kind pb.MessageType) error {
	if wire.IsRetryTopic(topic) || wire.IsDLQTopic(topic) {
		return nil
	}
	expected, actual := a.TypeOf(ctx, topic), kind.String()
	ignoresPriority := !a.Release.Has(release.Priorities) || a.Release == release.Bundled && expected != actual
	if actual == wire.TypePriority && ignoresPriority || actual == wire.TypeLite && !a.Release.Has(release.LiteTopics) {
		actual = pb.MessageType_NORMAL.String()
	}
	if expected == actual || expected == wire.TypeMixed {
		return nil
	}
	return failf(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "TopicMessageType validate failed, the expected type is %s, but actual type is %s", expected, actual)
}

const (
	overtakeWindow = time.Millisecond      // how long a send waits for the next one to begin
	overtakeLimit  = 10 * time.Millisecond // and then to end
	// After this many sends in a row that had no company, only one in as many waits for it. That keeps
	// synchronous clients fast.
	loneSends = 8
)

// overtaking reverses the sends of a client that overlap. Apache's thread pool does that only sometimes.
type overtaking struct {
	mu      sync.Mutex
	newest  chan chan struct{} // tells the newest send about the next one, whose channel is closed at its end
	running int
	lone    int
}

// yield lets the next send go first. The caller calls done when its own has ended.
func (o *overtaking) yield(ctx context.Context) (done func()) {
	next, ended := make(chan chan struct{}, 1), make(chan struct{})
	o.mu.Lock()
	if o.lone++; o.running > 0 {
		o.lone = 0
		o.newest <- ended // it has room, and gets only this one
	}
	o.newest = next
	o.running++
	waits := o.lone <= loneSends || o.lone%loneSends == 0
	o.mu.Unlock()
	if waits && clock.Sleep(ctx, clock.Real(), overtakeWindow) && len(next) > 0 {
		limit := time.NewTimer(overtakeLimit)
		defer limit.Stop()
		select {
		case <-<-next:
		case <-limit.C:
		}
	}
	return func() {
		close(ended)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.running--
	}
}

// halves is where Apache's proxy remembers half messages. Each send or check allows one decision.
type halves struct {
	mu    sync.Mutex
	known map[halfKey][]half // oldest first
	swept time.Time
}

type halfKey struct{ topic, id string }

type half struct {
	location string // an encoded transactionID
	expires  time.Time
}

// remember returns the transaction id that the client gets, which is the id of the message.
func (p *Proxy) remember(topic, id, location string) string {
	h, key, now := &p.halves, halfKey{topic, id}, p.cfg.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.known == nil {
		h.known = map[halfKey][]half{}
	}
	if now.Sub(h.swept) > halfLifetime {
		h.swept = now
		maps.DeleteFunc(h.known, func(_ halfKey, list []half) bool { return len(list) == 0 || now.After(list[len(list)-1].expires) })
	}
	h.known[key] = append(h.known[key], half{location, now.Add(halfLifetime)})
	return id
}

// locate uses up the newest entry of a transaction.
func (p *Proxy) locate(topic, id string) (transactionID, error) {
	if strings.TrimSpace(id) == "" {
		return transactionID{}, failf(pb.Code_INVALID_TRANSACTION_ID, "the transaction id is blank")
	}
	h, key, now := &p.halves, halfKey{topic, id}, p.cfg.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.known[key]
	if len(list) == 0 || now.After(list[len(list)-1].expires) {
		return transactionID{}, failf(pb.Code_INTERNAL_SERVER_ERROR, "cannot found transaction data")
	}
	h.known[key] = list[:len(list)-1]
	return parseTransactionID(list[len(list)-1].location)
}

// tell sends a one-way request to the master of a broker.
func (s *session) tell(ctx context.Context, topic, broker string, cmd *wire.Command) error {
	route, err := s.route(ctx, topic)
	if err != nil {
		return err
	}
	addr := route.MasterOf(broker)
	if addr == "" {
		return failf(pb.Code_INTERNAL_SERVER_ERROR, "broker %s has no master", broker)
	}
	conn, err := s.rt.ConnBy(ctx, addr, time.Now().Add(s.rt.RequestTimeout()))
	if err != nil {
		return err
	}
	if err := conn.CallOneway(cmd); err != nil {
		return err
	}
	return conn.Flush(ctx) // the connection ends with the session
}
