package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

const (
	webhookTag     = "webhook"
	sellerProperty = "seller"
	callsPerSeller = 2
)

// A sender posts webhooks to the servers of sellers.
type sender struct {
	urlOf    func(seller string) string
	schedule []time.Duration // the pauses before the retries
}

// newConsumer returns a member of the group. A slow seller gets two of its 100 calls, and its backlog goes to the topic overflow.
func (s *sender) newConsumer(client *rocketmq.Client, group, topic, overflow string) (*consumer.Push, error) {
	return consumer.NewPush(client, group,
		consumer.Subscribe(topic, selector.Tags(webhookTag), consumer.Each(s.handle),
			consumer.Concurrency(100), consumer.PerKeyFunc(callsPerSeller, sellerOf), consumer.Overflow(overflow)),
		consumer.WithHandlerTimeout(10*time.Second))
}

func sellerOf(m *rocketmq.MessageView) string { return m.Properties.Get(sellerProperty) }

// handle follows the schedule, and then makes the webhook a dead letter.
func (s *sender) handle(ctx context.Context, m *rocketmq.MessageView) error {
	err := s.post(ctx, m)
	switch {
	case err == nil:
		return nil
	case m.Attempt > len(s.schedule):
		return consumer.DeadLetter(err)
	}
	return consumer.RetryAfter(s.schedule[m.Attempt-1], err)
}

func (s *sender) post(ctx context.Context, m *rocketmq.MessageView) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.urlOf(sellerOf(m)), bytes.NewReader(m.Body))
	if err != nil {
		return err
	}
	req.Header.Set("Webhook-Id", m.ID) // It is the same in each attempt, so the seller can drop duplicates.
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("the seller has responded with %s", res.Status)
	}
	return nil
}
