// Package pop serves POP consumption: a client asks the broker for messages of any
// queue. The broker hides the messages that it returns for some time, and redelivers
// those that are not acknowledged by then. It corresponds to the POP processors and the
// revive service of Apache's broker in their file form
// (popConsumerKVServiceEnable=false).
//
// A POP (pop.go) reads queue by queue (queue.go) from the group's committed offset. For
// each batch it writes a checkpoint to the revive topic (records.go), and then commits
// the offset after the batch. So the committed offset of a group that pops is ahead of
// its acknowledgements, and checkpoints, which are messages of the store, stand for the
// difference. Acknowledgements (ack.go) and changed invisible times (change.go) are
// records of the same topic. The revive service (revive.go) reads the topic and keeps
// the open checkpoints in memory. Messages that are not acknowledged in time go to the
// group's retry topic or to its dead letters (redeliver.go). Requests that find nothing
// wait (wait.go).
//
// An ordered POP has no checkpoint: orders.go knows which messages of each queue were
// returned, and the offset moves with the acknowledgements. Lite topics are popped that way, too (lite.go).
package pop

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/groups"
	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Limits, as Apache's defaults.
const (
	maxMsgs      = 32
	reviveQueues = 8 // reviveQueueNum
)

// maxInvisible is the longest invisible time in ms, the limit of Apache's timer
// (timerMaxDelaySec).
const maxInvisible = 3 * 24 * 60 * 60 * 1000

// Filter selects the messages that a request wants. MatchProperties is MatchRecord for
// records of which only the properties are known.
type Filter interface {
	store.Filter
	MatchProperties(p wire.Properties) bool
}

// Host is what the service needs from the broker.
type Host interface {
	// MayRead returns why the broker may not be read from at present, "" if it may.
	MayRead() string
	// Filter returns the filter of a subscription, nil if it wants all messages. If the
	// code is not 0, the subscription is refused, and the remark says why.
	Filter(expr, exprType []byte) (f Filter, code int32, remark string)
	// Group returns a consumer group. A missing one is created if that is allowed;
	// otherwise the result is nil.
	Group(name []byte) *wire.SubscriptionGroup
	// RetryTopic creates the topic if it is missing.
	RetryTopic(name string, queues int32) *topics.Topic
	// DeadLetters returns the topic of a group's dead letters, and creates it if it is
	// missing.
	DeadLetters(group string) *topics.Topic
	// Confirm answers a request that has succeeded, when another master would know its effects.
	Confirm(r *remoting.Request, ext wire.ExtEncoder)
	// SaveStart calls respond when the first offsets of a group in some queues would outlast a crash.
	SaveStart(group, topic string, queues []int32, respond func())
	// CountPut and CountGot update the broker's statistics: for a message that was stored,
	// or could not be, and for messages that were returned.
	CountPut(topic []byte, res store.PutResult)
	CountGot(t *topics.Topic, group string, n, bytes int64)
	// CountFailure counts a message that was not acknowledged in time.
	CountFailure(topic, group string, dead bool)
}

// Config configures a [Service]. All fields are required.
type Config struct {
	Broker  string // name, for handles and records
	Cluster string // its revive topic is used
	Clock   clock.Clock
	// Liveness is the clock of connections and clients, see broker.Config.
	Liveness clock.Clock
	Log      *slog.Logger
	Store    *store.Store
	Topics   *topics.Table
	Groups   *groups.Table
	Offsets  *offsets.Table
	Orders   *Orders
	Host     Host
	// FirstOffset returns the lowest offset of a queue in the commit log.
	FirstOffset func(topic string, queue int32) int64
	// RetryV2 selects names of retry topics from which group and topic can be recovered
	// (enableRetryTopicV2). Topics with names of the other form are read as well.
	RetryV2    bool
	Priorities Priorities
	// See apache.go.
	LikeApache, LikeKVStore bool
	Release                 release.Release
}

// Service is the POP side of one broker. All methods are safe for concurrent
// use.
type Service struct {
	cfg         Config
	store       *store.Store
	clock       clock.Clock
	reviveTopic string
	revives     []byte // reviveTopic
	broker      []byte // the broker's name

	locks  locks
	polls  *longpoll.Table
	orders *Orders
	revive *revive
	pulls  pullEnds
	lites  lites

	next atomic.Uint32 // the revive queue of the next POP
	ops  sync.Pool     // *popOp
	mems sync.Pool     // *scratch
}

// New returns a service that is stopped.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, store: cfg.Store, clock: cfg.Clock, reviveTopic: wire.ReviveTopic(cfg.Cluster), broker: []byte(cfg.Broker),
	}
	s.revives = []byte(s.reviveTopic)
	s.locks.busy = map[queueKey]bool{}
	s.pulls.next = map[queueKey]int64{}
	s.polls = s.newPolls()
	s.orders, s.lites = cfg.Orders, s.newLites()
	s.revive = newRevive(s)
	s.ops.New = func() any { return &popOp{s: s} }
	s.mems.New = func() any { return &scratch{} }
	return s
}

// Start begins to read the revive topic and to serve requests. A service that was
// stopped can be started again; while it is stopped no requests may be handled.
func (s *Service) Start() {
	// Messages that were lost with the end of their queue must not block it.
	s.orders.removeIf(func(k queueKey, i *orderInfo) bool {
		n := len(i.Offsets)
		return n > 0 && i.Offsets[n-1] >= s.store.MaxOffset(k.topic, k.queue)
	})
	s.orders.start(func(k queueKey) { s.polls.WakeReaders(k.place()) })
	s.startLites()
	s.revive.start()
	s.polls.Start()
}

// Drain answers the requests that wait, and lets no others wait. It is called before the
// connections are closed.
func (s *Service) Drain() { s.polls.Drain() }

// Abandon discards the requests that wait without an answer. Stop must still be called.
func (s *Service) Abandon() { s.polls.Stop() }

// Stop stops the service. Unfinished work is done after the next start.
func (s *Service) Stop() {
	s.polls.Stop()
	s.orders.stop()
	s.lites.orders.stop()
	s.revive.runner.Stop()
	s.revive.mu.Lock()
	clear(s.revive.open) // Start reads them again
	s.revive.mu.Unlock()
}

// Arrived is called for records of one queue that can now be read. It does not block.
func (s *Service) Arrived(as ...store.Arrival) {
	s.polls.Arrived(as...)
	s.liteArrived(as)
	if string(as[0].Topic) == s.reviveTopic {
		s.revive.runner.AskWithin(readEvery)
	}
}

// Disconnected discards the requests of a connection that has ended.
func (s *Service) Disconnected(c *remoting.Conn) { s.polls.Disconnected(c) }

// Reset makes the requests that wait for a queue read again, after the group's offset was
// reset.
func (s *Service) Reset(topic, group string, queue int32) {
	s.pulls.take(queueKey{topic, group, queue})
	s.polls.WakeReaders(longpoll.Place{Topic: topic, Group: group, Queue: queue})
}

// TopicDeleted forgets the ordered messages of a topic, and makes the requests that wait
// for it read again.
func (s *Service) TopicDeleted(topic string) {
	s.orders.removeIf(func(k queueKey, _ *orderInfo) bool { return k.topic == topic })
	s.lites.index.DeleteParent(topic)
	s.polls.TopicDeleted(topic)
}

// QueuesDeleted closes the checkpoints of messages that were removed from the store.
func (s *Service) QueuesDeleted() {
	s.revive.sweep.Store(true)
	s.revive.runner.Ask()
}

// GroupDeleted forgets the ordered messages of a group.
func (s *Service) GroupDeleted(group string) {
	for _, orders := range []*Orders{s.orders, s.lites.orders} {
		orders.removeIf(func(k queueKey, _ *orderInfo) bool { return k.group == group })
	}
}

// OffsetsRemoved closes the checkpoints of a group, so that a new group with its name does not get
// their messages.
func (s *Service) OffsetsRemoved(group string) {
	r, end := s.revive, s.store.LogRange().End
	r.mu.Lock()
	if r.cleaned == nil {
		r.cleaned = map[string]int64{}
	}
	r.cleaned[group] = end
	r.mu.Unlock()
	r.runner.Ask()
}

// ExpireWaits answers all requests that wait for messages, as if their time were up.
func (s *Service) ExpireWaits() { s.polls.ExpireAll() }

// Waiting returns how many requests wait for messages.
func (s *Service) Waiting() int { return s.polls.Len() }

// Settle blocks until everything that was stored before the call has been processed, and
// all messages that are visible again can be popped, or could not be stored.
func (s *Service) Settle(ctx context.Context) error {
	if err := s.store.WaitDispatched(ctx); err != nil {
		return err
	}
	if err := s.revive.runner.Settle(ctx); err != nil {
		return err
	}
	return s.store.WaitDispatched(ctx)
}

// NextVisible returns when the next popped message becomes visible again unless it is
// acknowledged; false if there is none. It is exact after [Service.Settle]. changed is
// closed when that changes, or the service stops. It is nil if the service is stopped.
func (s *Service) NextVisible() (at time.Time, ok bool, changed <-chan struct{}) {
	return s.revive.runner.Due()
}
