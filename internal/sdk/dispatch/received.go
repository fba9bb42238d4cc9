package dispatch

import (
	"context"

	"github.com/gorocketmq/rocketmq"
)

type receivedKey struct{}

// WithReceived returns a context from which [Received] gets the messages of a call, before middleware replaces them.
func WithReceived(ctx context.Context, msgs []*rocketmq.MessageView) context.Context {
	return context.WithValue(ctx, receivedKey{}, msgs)
}

// Received returns the message of which m is a copy, or m if ctx knows of none.
func Received(ctx context.Context, m *rocketmq.MessageView) *rocketmq.MessageView {
	msgs, _ := ctx.Value(receivedKey{}).([]*rocketmq.MessageView)
	for _, v := range msgs {
		if v == m || v.Offset == m.Offset && v.Queue == m.Queue {
			return v
		}
	}
	return m
}
