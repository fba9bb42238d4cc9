package broker

import (
	"github.com/gorocketmq/rocketmq/internal/broker/pop"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// popHost is what package pop needs from the broker.
type popHost struct{ b *core }

var _ pop.Host = popHost{}

func newPop(b *core) *pop.Service {
	return pop.New(pop.Config{
		Broker: b.cfg.Name, Cluster: b.cfg.Cluster, Clock: b.clock, Liveness: b.cfg.Liveness, Log: b.log,
		Store: b.store, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Orders: b.orders, Host: popHost{b}, RetryV2: b.cfg.RetryTopicV2,
		Priorities: b.cfg.Priorities, LikeApache: b.cfg.ApachePOP, FirstOffset: b.commitLogStart,
		LikeKVStore: b.cfg.Imitation.KVStore, Release: b.cfg.Imitation.Release,
	})
}

// MayRead implements pop.Host.
func (h popHost) MayRead() string {
	if h.b.current().Permission&wire.PermRead == 0 {
		return "the broker[" + h.b.addr + "] may not be read from at present"
	}
	return ""
}

// Filter implements pop.Host. As in Apache, a POP may filter by SQL92 even if
// enablePropertyFilter is off.
func (h popHost) Filter(expr, exprType []byte) (pop.Filter, int32, string) {
	if len(expr) == 0 || string(expr) == filter.All && isTag(string(exprType)) {
		return nil, 0, ""
	}
	f := &pullFilter{}
	if isTag(string(exprType)) {
		tags, err := filter.Parse(string(expr))
		if err != nil {
			return nil, wire.RespSubscriptionParseFailed, err.Error()
		}
		f.tags = tags
		return f, 0, ""
	}
	e, remark := h.b.compile(expr, exprType)
	if e == nil {
		return nil, wire.RespSubscriptionParseFailed, remark
	}
	f.sql = e
	return f, 0, ""
}

// Group implements pop.Host.
func (h popHost) Group(name []byte) *wire.SubscriptionGroup {
	g, created := h.b.groups.Get(name)
	if created {
		h.b.groupCreated(string(name))
	}
	return g
}

// RetryTopic implements pop.Host.
func (h popHost) RetryTopic(name string, queues int32) *topics.Topic {
	return h.b.createTopic(name, queues, wire.PermRead|wire.PermWrite, 0)
}

// DeadLetters implements pop.Host.
func (h popHost) DeadLetters(group string) *topics.Topic { return h.b.deadLetters(group) }

// Confirm implements pop.Host.
func (h popHost) Confirm(r *remoting.Request, ext wire.ExtEncoder) { h.b.confirm(r, ext, nil) }

// SaveStart implements pop.Host.
func (h popHost) SaveStart(group, topic string, queues []int32, respond func()) {
	if h.b.journal != nil { // it has the offsets
		respond()
		return
	}
	h.b.saveFirstOffsets(group, topic, queues, respond)
}

// CountPut implements pop.Host.
func (h popHost) CountPut(topic []byte, res store.PutResult) {
	h.b.countPut(h.b.topics.Get(topic), stats.Normal, 1, &res)
}

// CountGot implements pop.Host.
func (h popHost) CountGot(t *topics.Topic, group string, n, bytes int64) {
	h.b.countGot(t, group, n, bytes)
}

// CountFailure implements pop.Host.
func (h popHost) CountFailure(topic, group string, dead bool) {
	h.b.countFailure(failure{h.b.topics.Lookup(topic), group, dead})
}
