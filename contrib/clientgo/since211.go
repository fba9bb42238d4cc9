//go:build !rocketmq_v2.0.0 && !rocketmq_v2.1.0

package rocketmq

import (
	"context"
	"time"

	"github.com/apache/rocketmq-client-go/v2/internal"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

type producerSince211 interface {
	// Request waits up to ttl for a reply; see [consumer.CreateReplyMessage].
	Request(ctx context.Context, ttl time.Duration, msg *primitive.Message) (*primitive.Message, error)
	// RequestAsync passes the outcome of a Request to the callback.
	RequestAsync(ctx context.Context, ttl time.Duration, callback internal.RequestCallback, msg *primitive.Message) error
}

type pushConsumerSince211 interface {
	// Suspend stops the calls until Resume.
	Suspend()
	Resume()
}
