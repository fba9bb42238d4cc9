package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Protocol says how the members of a group reach the cluster.
type Protocol string

// The protocols.
const (
	Remoting Protocol = "remoting"
	GRPC     Protocol = "grpc"
)

// ProtocolChange is a change for [Client.ChangeProtocol].
type ProtocolChange struct {
	// To is the protocol of the new members.
	To Protocol
	// Ordered says that the new members keep the order. It sets [Group.Ordered], which gRPC needs. A group
	// that has that setting keeps it in any case.
	Ordered bool
}

// ChangeProtocol prepares a group for members with another protocol. Call it when the old members have stopped, and
// start the new ones when it has returned. While members are listed, it changes nothing and fails. Brokers do not list
// those behind Apache's proxy.
//
// On the way to gRPC, a broker with popConsumerKVServiceEnable would skip the messages that were pulled but not
// handled. ChangeProtocol waits up to 20 s until that broker has ended the last pulls, and makes it continue at the committed
// offsets. In both directions it moves the retries that are due, and returns them. [Client.MoveRetries] moves
// the retries that become due later, by default for up to two hours.
//
// After an error, call it again before you start the members.
func (a *Client) ChangeProtocol(ctx context.Context, group string, change ProtocolChange) ([]ResendResult, error) {
	if change.To != Remoting && change.To != GRPC {
		return nil, invalid("protocol %q: use %s or %s", change.To, Remoting, GRPC)
	}
	settings, err := a.Group(ctx, group)
	if err != nil {
		return nil, flatten(err)
	}
	rt := a.h.Runtime
	if settings.LiteParent != "" {
		return nil, fmt.Errorf("%w: group %s follows lite topics, which need no steps for a change of protocol", rocketmq.ErrUnsupported, group)
	}
	if err := a.checkStopped(ctx, group); err != nil {
		return nil, err
	}
	retries := pulledRetries
	if change.To == GRPC {
		retries = poppedRetries
		if err := a.forgetPulls(ctx, rt, group); err != nil {
			return nil, flatten(err)
		}
	}
	if change.Ordered && !settings.Ordered {
		if err := a.SetGroup(ctx, GroupConfig{Name: group, Ordered: &change.Ordered}); err != nil {
			return nil, flatten(err)
		}
	}
	return a.moveRetries(ctx, group, retries)
}

func (a *Client) checkStopped(ctx context.Context, group string) error {
	members, err := a.Connections(ctx, group)
	if len(members) > 0 {
		return fmt.Errorf("group %s has members online, such as %s; stop them first", group, members[0].ClientID)
	}
	if errors.Is(err, rocketmq.ErrNotFound) {
		return nil
	}
	return flatten(err)
}

// forgetPulls makes Apache's KV store continue at the committed offsets, not after the group's last pulls.
func (a *Client) forgetPulls(ctx context.Context, rt *client.Runtime, group string) error {
	lag, err := a.Lag(ctx, group)
	if err != nil {
		return err
	}
	_, brokers, err := a.groupBrokers(ctx, group)
	if err != nil {
		return err
	}
	_, err = onMasters(ctx, rt, "changing the protocol of group "+group, brokers, func(ctx context.Context, broker, addr string) ([]struct{}, error) {
		var queues []wire.MessageQueue
		for _, q := range lag.Queues {
			if topic := rt.Wrap(q.Queue.Topic); q.Queue.Broker == broker && topic != wire.RetryTopic(rt.Wrap(group)) {
				queues = append(queues, wire.MessageQueue{Topic: topic, Broker: broker, QueueID: int32(q.Queue.ID)})
			}
		}
		if len(queues) == 0 {
			return nil, nil
		}
		if rt.Lacks(addr, release.POP) {
			return nil, fmt.Errorf("%w: gRPC needs RocketMQ 5", rocketmq.ErrUnsupported)
		}
		if kv, err := a.mayHaveKVStore(ctx, addr); !kv || err != nil {
			return nil, err
		}
		if err := awaitHeldPulls(ctx, rt, addr, rt.Wrap(group), queues); err != nil {
			return nil, err
		}
		return collect(ctx, queues, func(ctx context.Context, q wire.MessageQueue) ([]struct{}, error) {
			return nil, resetToCommitted(ctx, rt, addr, rt.Wrap(group), q)
		})
	})
	return err
}

// mayHaveKVStore is true if the user may not read the settings of a broker that is recent enough.
func (a *Client) mayHaveKVStore(ctx context.Context, addr string) (bool, error) {
	settings, err := a.settingsIfAllowed(ctx, addr)
	if settings == nil {
		return !a.h.Runtime.Lacks(addr, release.KVStore), err
	}
	return settings["popConsumerKVServiceEnable"] == "true", err
}

// awaitHeldPulls waits until a broker holds no pull of a member that has stopped. A new message would wake such a pull, and
// the KV store would skip that message.
func awaitHeldPulls(ctx context.Context, rt *client.Runtime, addr, group string, queues []wire.MessageQueue) error {
	var topics []string
	for _, q := range queues {
		topics = append(topics, q.Topic)
	}
	wait := client.PullsHeldFor
	last, err := rt.LastRead(ctx, addr, group, slices.Compact(topics)...)
	if err == nil && last.IsZero() {
		return nil
	}
	if err == nil {
		wait = min(wait, time.Until(last.Add(client.PullsHeldFor)))
	}
	if wait > 0 && !clock.Sleep(ctx, clock.Real(), wait) {
		return context.Cause(ctx)
	}
	return nil
}

// resetToCommitted resets a queue to the group's own offset, for which a broker forgets the last pull.
func resetToCommitted(ctx context.Context, rt *client.Runtime, addr, group string, q wire.MessageQueue) error {
	committed, found, err := offsetAt(ctx, rt, addr, group, q.Topic, q.QueueID)
	if err != nil || !found {
		return err
	}
	first, err := queueAt(rt, toolsAt(addr, q.Topic, q.QueueID)).FirstInLog(ctx)
	if err != nil {
		return err
	}
	next := max(committed, first) // Brokers refuse the offset of a message that has expired.
	table, err := query(ctx, rt, addr, wire.ReqInvokeBrokerToResetOffset, &wire.ResetOffsetRequest{
		Topic: q.Topic, Group: group, Timestamp: -1, OneQueue: true, QueueID: q.QueueID, Offset: next,
	}, wire.DecodeOffsetTable)
	if refused(err, rocketmq.CodeConsumerNotOnline) {
		err = errors.Join(err, errors.New("the broker needs useServerSideResetOffset=true"))
	} else if err == nil && table.Offsets[q] != next {
		err = fmt.Errorf("the broker has set the offset %d instead of %d", table.Offsets[q], next)
	}
	if err != nil {
		return fmt.Errorf("queue %d of topic %s: %w", q.QueueID, rt.Unwrap(q.Topic), err)
	}
	return nil
}
