// Package lease decides whether a member of a group may use a queue. It makes all requests of the SDK that lock queues.
//
//	[Lock]   an ordered queue has one owner at a time, whatever the members compute (locks.go)
//	[Claim]  the next owner of an unordered queue waits for the previous one, but not for ever (claims.go)
//	[None]   the consumer shares its queues with nobody
//
// A [Keeper] has the leases of one consumer, and the goroutines that renew them.
package lease

import (
	"context"
	"log/slog"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Kind is a kind of lease.
type Kind uint8

// The kinds.
const (
	None Kind = iota
	Claim
	Lock
)

// A Lease is this member's right to consume one queue. Its methods are safe for concurrent use, and only
// those with a context block.
type Lease interface {
	// Ready reports whether the queue may be used without a call of Acquire.
	Ready() bool
	// Acquire waits until the previous owner has finished, or has had its time. It only fails if ctx ends.
	Acquire(ctx context.Context) error
	// Held reports whether a handler may be called now. If not, the caller calls GiveUp.
	Held() bool
	// Doubt says that the broker may have restarted and forgotten the lease. It is renewed soon.
	Doubt()
	// Check is Doubt for a member that may have been away. It gives the lease up if another member has it now.
	// A lock does not wait for that result.
	Check(ctx context.Context)
	// GiveUp says that another member may have had the queue. It calls [Queue.OnLost] unless the lease was lost before.
	GiveUp(why string)
	// Status describes a lock. It is zero for the other kinds.
	Status() Status
}

// Status describes a lock.
type Status struct {
	GrantedAt time.Time // when the last successful request left
	Failure   error     // of the last request; a refusal is none
}

// A Topic is what leases need to know about the topic of their queues.
type Topic struct {
	WireName string
	Route    func() *client.Route // returns the latest one, or nil
	Others   func() []string      // returns the other members of the group, as of the last rebalance

	claims map[*claim]bool // of the topic's queues; the keeper's lock guards the map
}

// host returns the name of the broker that has a queue.
func (t *Topic) host(q rocketmq.Queue) string {
	if route := t.Route(); route != nil {
		return route.Host(q.Broker, int32(q.ID))
	}
	return q.Broker
}

// broker returns the servers of a broker. Only its master has locks.
func (t *Topic) broker(name string) client.Broker {
	if route := t.Route(); route != nil {
		return route.Brokers[name]
	}
	return client.Broker{}
}

// A Queue is what a lease is for. No lock of this package is held while its functions are called.
type Queue struct {
	Topic *Topic
	Key   rocketmq.Queue
	// Pulling reports whether the queue has pulls, which would show a restart of its broker.
	Pulling func() bool
	// OnLost is called if another member may have the queue. A lock can be acquired again; a claim has to be released.
	OnLost func(why string)
}

func (q *Queue) host() string { return q.Topic.host(q.Key) }

func (q *Queue) wire() wire.MessageQueue {
	return wire.MessageQueue{Topic: q.Topic.WireName, Broker: q.Key.Broker, QueueID: int32(q.Key.ID)}
}

// A Keeper has the leases of a consumer. Its methods are safe for concurrent use.
type Keeper interface {
	// Exclusive reports whether a lease keeps all others from its queue, so that nothing may be delivered or committed without it.
	Exclusive() bool
	// HandsOver reports whether another member may get a queue, and then continues at the last commit.
	HandsOver() bool
	// NeedsMembership reports whether the next owner only respects a lease while the group lists this member. That owner
	// does not wait for ever, so it may get ahead of this member's commits.
	NeedsMembership() bool

	// Start starts its goroutines in a group. It must be called before any lease is taken, or any queue is joined.
	Start(g *run.Group)
	// Join sets the queues of a topic that the member divides with other members. Each call replaces the list.
	Join(t *Topic, queues []rocketmq.Queue)
	// GroupChanged says that members may have joined or left. It does not block.
	GroupChanged()
	// New returns a lease that has yet to be taken.
	New(q Queue) Lease
	// Take asks a broker for new leases. A lease that is not Ready then needs Acquire. Unless Take fails,
	// all the leases have to be released.
	Take(ctx context.Context, broker string, leases []Lease) error
	// Release lets the next owners begin. The caller has made its last commits. After an error it may call again.
	Release(ctx context.Context, broker string, leases []Lease) error
	// Renew renews the leases at a broker at once, because it has another master.
	Renew(broker string)
	// PrepareToLeave reports whether the member may leave its group although it still needs some leases,
	// because all others would wait for these.
	PrepareToLeave(ctx context.Context, busy []Lease, others []string) bool
	// Close makes the last requests, without waiting for responses.
	Close(ctx context.Context)
}

// Config is what a [Keeper] needs.
type Config struct {
	Runtime *client.Runtime
	Group   string // with the namespace
	Logger  *slog.Logger
	// DrainTimeout is how long the previous owner of a queue may take to finish.
	DrainTimeout time.Duration
	// WorthWarning reports whether to log an error after requests have been failing for some time.
	WorthWarning func(err error, failing time.Duration) bool
}

// NewKeeper does no I/O and starts nothing.
func NewKeeper(kind Kind, cfg Config) Keeper {
	switch kind {
	case Lock:
		return newLocks(cfg)
	case Claim:
		return newClaims(cfg)
	}
	return none{}
}

// as returns leases that a keeper has made as their own type.
func as[L Lease](leases []Lease) []L {
	own := make([]L, len(leases))
	for i, l := range leases {
		own[i] = l.(L)
	}
	return own
}

// lockRequest returns LOCK_BATCH_MQ or UNLOCK_BATCH_MQ.
func lockRequest(code int32, group, holder string, queues []wire.MessageQueue) *wire.Command {
	body := wire.LockBody{Group: group, ClientID: holder, Queues: queues}
	return &wire.Command{Code: code, Body: body.AppendJSON(nil)}
}

// none is the [Keeper] of kind None, and all of its leases.
type none struct{}

func (none) Exclusive() bool                                        { return false }
func (none) HandsOver() bool                                        { return false }
func (none) NeedsMembership() bool                                  { return false }
func (none) Start(*run.Group)                                       {}
func (none) Join(*Topic, []rocketmq.Queue)                          {}
func (none) GroupChanged()                                          {}
func (none) New(Queue) Lease                                        { return none{} }
func (none) Take(context.Context, string, []Lease) error            { return nil }
func (none) Release(context.Context, string, []Lease) error         { return nil }
func (none) Renew(string)                                           {}
func (none) PrepareToLeave(context.Context, []Lease, []string) bool { return false }
func (none) Close(context.Context)                                  {}
func (none) Ready() bool                                            { return true }
func (none) Acquire(context.Context) error                          { return nil }
func (none) Held() bool                                             { return true }
func (none) Doubt()                                                 {}
func (none) Check(context.Context)                                  {}
func (none) GiveUp(string)                                          {}
func (none) Status() Status                                         { return Status{} }
