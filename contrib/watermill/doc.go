// Package watermillrmq is a Watermill publisher and subscriber for Apache RocketMQ.
//
// Delivery is at least once. The messages of a queue arrive in order, each after the one
// before it was acknowledged. UUID, payload and metadata arrive unchanged, even if they
// are empty or use names that RocketMQ reserves.
package watermillrmq
