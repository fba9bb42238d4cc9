//go:build rocketmq_v2.1.1

package main

import (
	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
)

// mockConsumer has only the methods of release 2.1.1.
type mockConsumer interface {
	Start() error
	Shutdown() error
	Subscribe(string, consumer.MessageSelector, handler) error
	Unsubscribe(string) error
	Suspend()
	Resume()
}

var _ rocketmq.PushConsumer = mockConsumer(nil)
