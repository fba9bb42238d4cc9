package client

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// replyGroup is a producer group that a client joins with its first request, and that sends nothing.
//
// Apache's brokers find the receiver of a reply in a table of client ids. Any producer group that leaves removes
// its client from that table, and only a group that is new on the connection puts it back. So after
// each such departure, this group leaves and joins again.
const replyGroup = "GO_REPLY_RECEIVER"

func (r *Runtime) joinReplyGroup() { r.RegisterProducer(replyGroup, ProducerHooks{}) }

// rejoinReplyGroup does nothing if the client has made no request, or if another call is about to join again.
func (r *Runtime) rejoinReplyGroup(ctx context.Context) error {
	m := &r.members
	m.mu.Lock()
	_, joined := m.producers[replyGroup]
	delete(m.producers, replyGroup)
	m.mu.Unlock()
	if !joined {
		return nil
	}
	defer r.joinReplyGroup()
	return r.leave(ctx, wire.UnregisterClientRequest{ClientID: r.id, ProducerGroup: replyGroup})
}
