//go:build !rocketmq_v2.0.0 && !rocketmq_v2.1.0 && !rocketmq_v2.1.1

package admin

import (
	"context"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

type createdAdmin = *admin

type adminSince212 interface {
	GetAllSubscriptionGroup(ctx context.Context, brokerAddr string, timeout time.Duration) (*SubscriptionGroupWrapper, error)
	FetchAllTopicList(ctx context.Context) (*TopicList, error)
	// FetchPublishMessageQueues returns the queues that take messages, sorted.
	FetchPublishMessageQueues(ctx context.Context, topic string) ([]*primitive.MessageQueue, error)
}
