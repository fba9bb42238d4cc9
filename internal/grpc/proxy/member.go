package proxy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	maxGroups     = 16 // of a client; the official ones have one
	maxExpression = 16 << 10
)

// member is a client in a consumer group. It implements [client.Consumer].
type member struct {
	s       *session
	group   string
	agent   atomic.Pointer[string]         // language and version
	configs cache[*wire.SubscriptionGroup] // by topic, since topics may be on different brokers
	pinned  sync.Map                       // the topics that pinOffsets has done

	mu            sync.Mutex
	subscriptions map[string]*subscription // by topic
}

type subscription struct {
	wire.Subscription
	tags          filter.Tags
	warnedOfOrder atomic.Bool
}

func (s *session) join(group string) (*member, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	s.mu.Lock()
	m, known := s.members[group]
	if !known && len(s.members) < maxGroups {
		m = &member{s: s, group: group, subscriptions: map[string]*subscription{}}
		s.members[group] = m
	}
	s.mu.Unlock()
	switch {
	case known:
		return m, nil
	case m == nil:
		return nil, failf(pb.Code_TOO_MANY_REQUESTS, "a client can be in at most %d groups", maxGroups)
	}
	return m, s.rt.RegisterConsumer(m)
}

func (s *session) allMembers() []*member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.members))
}

// start prepares a subscription from the client's settings.
func (m *member) start(ctx context.Context, e *pb.SubscriptionEntry) (*wire.SubscriptionGroup, error) {
	topic := e.GetTopic().GetName()
	if _, err := m.subscribe(ctx, topic, e.Expression); err != nil {
		return nil, err
	}
	g, err := m.config(ctx, topic)
	if err != nil || g.Attributes[wire.AttrLiteParent] == "" {
		m.pinOffsets(ctx, topic)
	}
	return g, err
}

// subscribe returns the subscription of a topic. It only parses an expression that has changed.
func (m *member) subscribe(ctx context.Context, topic string, e *pb.FilterExpression) (*subscription, error) {
	kind, expr := wire.ExprTag, cmp.Or(e.GetExpression(), filter.All)
	if e.GetType() == pb.FilterType_SQL {
		kind = wire.ExprSQL
	}
	m.mu.Lock()
	sub := m.subscriptions[topic]
	m.mu.Unlock()
	if sub != nil && sub.ExprType == kind && sub.Expr == expr {
		return sub, nil
	}
	sub, err := newSubscription(topic, kind, expr)
	if err != nil {
		return nil, err
	}
	if _, err := m.s.routeToStart(ctx, topic); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	growth := subscriptionCost(sub) - subscriptionCost(m.subscriptions[topic])
	if growth > 0 && m.s.share.exhausted() {
		return nil, errQuota
	}
	m.s.share.add(growth)
	m.subscriptions[topic] = sub
	return sub, nil
}

func newSubscription(topic, kind, expr string) (*subscription, error) {
	if len(expr) > maxExpression {
		return nil, failf(pb.Code_ILLEGAL_FILTER_EXPRESSION, "the filter has more than %d bytes", maxExpression)
	}
	tags, err := filter.ParseFor(kind, expr)
	if err != nil {
		return nil, failf(pb.Code_ILLEGAL_FILTER_EXPRESSION, "%v", err)
	}
	sub := &subscription{tags: tags}
	if kind == wire.ExprTag {
		sub.Subscription = wire.TagSubscription(topic, expr)
	}
	sub.Topic, sub.ExprType, sub.Expr, sub.Version = topic, kind, expr, time.Now().UnixMilli()
	return sub, checkTopic(topic)
}

func (m *member) keepOnly(entries []*pb.SubscriptionEntry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	unwanted := maps.Clone(m.subscriptions)
	for _, e := range entries {
		delete(unwanted, e.GetTopic().GetName())
	}
	for topic, sub := range unwanted {
		delete(m.subscriptions, topic)
		m.s.share.add(-subscriptionCost(sub))
	}
}

// pinOffsets pops zero messages, which gives a new group its offsets. Push consumers first receive a second
// after their start, and would miss what was sent until then.
func (m *member) pinOffsets(ctx context.Context, topic string) {
	route, ok := m.s.rt.CachedRoute(topic)
	if _, done := m.pinned.Load(topic); done || !ok || m.s.p.likeApache() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, client.DefaultAttemptTimeout)
	defer cancel()
	cmd := &wire.Command{Code: wire.ReqPopMessage, Ext: &wire.PopRequest{
		Group: []byte(m.group), Topic: []byte(topic), QueueID: wire.AnyQueue, InitMode: wire.PopFromMax,
		InvisibleMillis: leaseTime.Milliseconds(), BornTime: wire.PopNeverLate,
	}}
	results := each(ctx, route.BrokerNames(), func(ctx context.Context, broker string) error {
		if _, err := m.s.call(ctx, topic, broker, cmd); !foundNothing(err) {
			return err
		}
		return nil
	})
	if cmp.Or(results...) == nil { // ReceiveMessage reports a lasting error
		m.pinned.Store(topic, true)
	}
}

// config returns the settings of the group at the brokers of a topic.
func (m *member) config(ctx context.Context, topic string) (*wire.SubscriptionGroup, error) {
	g, err := m.configs.get(topic, m.s.p.cfg.Refresh, func() (*wire.SubscriptionGroup, error) {
		f, err := m.s.askAny(ctx, topic, &wire.Command{Code: wire.ReqGetSubscriptiongroupConfig, Ext: &wire.SubscriptionGroupRequest{Group: m.group}})
		if err != nil {
			return nil, err
		}
		g, err := wire.DecodeSubscriptionGroup(f.Body)
		return &g, err
	})
	if refused(err, wire.RespSubscriptionGroupNotExist) { // the first POP creates it, or fails
		return new(wire.NewSubscriptionGroup(m.group)), nil
	}
	return g, err
}

// Group implements client.Consumer.
func (m *member) Group() string { return m.group }

// HeartbeatData implements client.Consumer.
func (m *member) HeartbeatData() wire.ConsumerData {
	d := wire.ConsumerData{Group: m.group, ConsumeType: wire.ConsumePop, Model: wire.Clustering, From: wire.FromLastOffset}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, topic := range slices.Sorted(maps.Keys(m.subscriptions)) {
		d.Subscriptions = append(d.Subscriptions, m.subscriptions[topic].Subscription)
	}
	return d
}

// Topics implements client.Consumer. The routes of all subscriptions are known already.
func (*member) Topics() []string { return nil }

// IDsChanged implements client.Consumer. POP needs no rebalancing.
func (*member) IDsChanged() {}

// ResetOffsets implements client.Consumer. With POP, only brokers have offsets.
func (*member) ResetOffsets(context.Context, string, map[wire.MessageQueue]int64) {}

// Offsets implements client.Consumer.
func (*member) Offsets(string) map[wire.MessageQueue]int64 { return nil }

// RunningInfo implements client.Consumer.
func (m *member) RunningInfo(ctx context.Context, jstack bool) ([]byte, error) {
	info := wire.RunningInfo{Subscriptions: m.HeartbeatData().Subscriptions, Properties: map[string]string{wire.InfoType: wire.ConsumePop}}
	if agent := m.agent.Load(); agent != nil {
		info.Properties[wire.InfoVersion] = *agent
	}
	if jstack {
		q := &pb.PrintThreadStackTraceCommand{}
		a, err := m.s.ask(ctx, &pb.TelemetryCommand{Command: &pb.TelemetryCommand_PrintThreadStackTraceCommand{PrintThreadStackTraceCommand: q}}, &q.Nonce)
		if err != nil {
			return nil, err
		}
		info.Stack = cmp.Or(a.GetThreadStackTrace().GetThreadStackTrace(), a.Status.GetMessage())
	}
	return info.AppendJSON(nil), nil
}

// ConsumeDirectly implements client.Consumer.
func (m *member) ConsumeDirectly(ctx context.Context, _ string, record []byte) ([]byte, error) {
	msg, err := m.s.p.decodeMessage(record)
	if err != nil {
		return nil, err
	}
	q, start := &pb.VerifyMessageCommand{Message: msg}, time.Now()
	a, err := m.s.ask(ctx, &pb.TelemetryCommand{Command: &pb.TelemetryCommand_VerifyMessageCommand{VerifyMessageCommand: q}}, &q.Nonce)
	if err != nil {
		return nil, err
	}
	res := wire.ConsumeDirectlyResult{AutoCommit: true, Remark: a.Status.GetMessage(), SpentMillis: time.Since(start).Milliseconds()}
	switch code := a.Status.GetCode(); code {
	case pb.Code_OK:
		res.Result = wire.ResultSuccess
	case pb.Code_FAILED_TO_CONSUME_MESSAGE:
		res.Result = wire.ResultLater
	case pb.Code_MESSAGE_CORRUPTED:
		res.Result = wire.ResultReturnNull
	default:
		return nil, fmt.Errorf("the gRPC client has answered %v %s", code, res.Remark)
	}
	return res.AppendJSON(nil), nil
}
