package client

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Consumer is a member of a consumer group. It provides the data for heartbeats and handles
// the requests of brokers. Methods are called concurrently, without locks.
type Consumer interface {
	Group() string
	// HeartbeatData returns the data for the next heartbeat. It must list all
	// subscriptions: brokers remove those that are missing.
	HeartbeatData() wire.ConsumerData
	// Topics returns the subscribed topics. It must not block.
	Topics() []string
	// IDsChanged is called when members have joined or left (code 40). It runs on a
	// connection's reader and must not block.
	IDsChanged()
	// ResetOffsets moves the group's offsets of a topic (code 220). It runs on
	// a goroutine of its own; ctx ends with the runtime.
	ResetOffsets(ctx context.Context, topic string, offsets map[wire.MessageQueue]int64)
	// Offsets returns the current offsets of a topic (code 221), or of all topics for "".
	Offsets(topic string) map[wire.MessageQueue]int64
	// RunningInfo returns the response body for code 307. With jstack it includes the
	// stacks of all goroutines.
	RunningInfo(ctx context.Context, jstack bool) ([]byte, error)
	// ConsumeDirectly calls the handler with a stored message and returns the response body
	// for code 309. The callee owns record.
	ConsumeDirectly(ctx context.Context, broker string, record []byte) ([]byte, error)
}

// Skipper is a [Consumer] that can give up the message that holds up a queue.
type Skipper interface {
	// Skip makes the message with this offset id and queue offset a dead letter.
	Skip(ctx context.Context, offsetID string, offset int64) error
}

// ProducerHooks handles the requests of brokers to a producer group. Fields may be nil.
type ProducerHooks struct {
	// CheckTransaction handles a broker's question about a half message (code 39). The
	// callee owns the frame. It runs on a connection's reader and must not block.
	CheckTransaction func(addr string, f *wire.Frame)
}
