package broker

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The methods of this file let package testbroker cause what otherwise takes time or a crash.

// ForgetCommits moves the offset of a group back, as if the later commits had been lost. It returns the
// offset before, and false if that was not higher.
func (b *Broker) ForgetCommits(group, topic string, queueID int32, offset int64) (before int64, ok bool) {
	before, _ = b.Offset(group, topic, queueID)
	return before, before > offset && b.offsets.Commit([]byte(group), []byte(topic), queueID, offset)
}

// StartGroup gives a group the offset of the earliest message in each queue of a topic in which it has none.
func (b *Broker) StartGroup(group, topic string) {
	config, _ := b.Topic(topic)
	for id := range config.ReadQueues {
		if _, started := b.Offset(group, topic, id); !started {
			b.offsets.Commit([]byte(group), []byte(topic), id, b.store.MinOffset(topic, id))
		}
	}
}

// NotifyMembers tells the members of a consumer group to rebalance.
func (b *Broker) NotifyMembers(group string) {
	ch := clients.Change{Group: group}
	for _, m := range b.Members(group) {
		ch.Notify = append(ch.Notify, m.Conn)
	}
	b.notify(ch)
}

// CheckOnce sends an additional check of the transaction at a half offset, to a producer that does not
// have the address except. It returns false if there is none, or the transaction is decided.
func (b *Broker) CheckOnce(ctx context.Context, halfOffset int64, except string) bool {
	if b.store.WaitDispatched(ctx) != nil {
		return false
	}
	return b.trans.AskOnce(ctx, halfOffset, func(p any) bool { return p.(*remoting.Conn).Remote() != except })
}

// EndTransaction carries out a decision that was held back.
func (b *Broker) EndTransaction(ctx context.Context, req *wire.EndTransactionRequest) {
	b.trans.EndLate(ctx, req)
}

// IsUndecided reports whether the transaction at a half offset is known and has no outcome.
func (b *Broker) IsUndecided(halfOffset int64) bool { return b.trans.IsUndecided(halfOffset) }
