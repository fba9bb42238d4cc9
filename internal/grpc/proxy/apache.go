package proxy

import "context"

// Apache makes a [Proxy] imitate Apache's in cluster mode, including its faults. It is for testbroker.
type Apache struct {
	// Port replaces the client's port in routes.
	Port int32
	// TypeOf returns the message.type of a topic: NORMAL if it has none, UNSPECIFIED if it does not exist.
	TypeOf func(ctx context.Context, topic string) string
}
