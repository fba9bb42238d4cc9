// Command webhooks posts webhooks to sellers. One seller is slow and has a backlog, and one fails at first. The others do not wait for them.
// The code to copy is in sender.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
)

const (
	backlog        = 10_000
	healthySellers = 40
	slowCall       = 5 * time.Second
)

func main() { demo.Main(example) }

// sellers plays the servers of all sellers.
type sellers struct {
	recovered                  chan struct{} // closed when the slow seller is quick again
	slow, healthy, flakyVisits atomic.Int64
}

func (s *sellers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch seller := strings.TrimPrefix(r.URL.Path, "/"); seller {
	case "slow":
		select {
		case <-time.After(slowCall):
		case <-s.recovered:
		}
		s.slow.Add(1)
	case "flaky":
		if s.flakyVisits.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	default:
		s.healthy.Add(1)
	}
}

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.Topic(ctx, "Webhooks", 2)
	if err != nil {
		return err
	}
	overflow, err := e.Topic(ctx, "SlowWebhooks", 16)
	if err != nil {
		return err
	}
	cl, err := e.Client()
	if err != nil {
		return err
	}
	p, err := producer.New(cl)
	if err != nil {
		return errors.Join(err, cl.Close(ctx))
	}
	defer func() { demo.Close(ctx, &err, p, cl) }()

	got := &sellers{recovered: make(chan struct{})}
	server := httptest.NewServer(got)
	defer server.Close()
	s := &sender{
		urlOf:    func(seller string) string { return server.URL + "/" + seller },
		schedule: []time.Duration{time.Second, time.Minute, time.Hour, 24 * time.Hour},
	}
	c, err := s.newConsumer(cl, e.Name("senders"), topic, overflow)
	if err != nil {
		return err
	}
	stop, err := demo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	if err := sendWebhooks(ctx, p, topic); err != nil {
		return err
	}
	sent := time.Now()
	if err := waitUntil(ctx, func() bool { return got.healthy.Load() >= healthySellers }); err != nil {
		return err
	}
	e.Say("%d healthy sellers are served after %.1f s", healthySellers, time.Since(sent).Seconds())
	e.Say("the slow seller has got %d of %d webhooks, and %d are in the overflow topic", got.slow.Load(), backlog, c.Health().Moved[topic])

	close(got.recovered)
	if err := waitUntil(ctx, func() bool { return got.slow.Load() >= backlog && got.flakyVisits.Load() >= 2 }); err != nil {
		return err
	}
	e.Say("the slow seller has recovered and caught up, and the flaky one has got its retry")
	return nil
}

// sendWebhooks sends the backlog of the slow seller, and then one webhook for each other seller.
func sendWebhooks(ctx context.Context, p *producer.Producer, topic string) error {
	webhook := func(seller string) *rocketmq.Message {
		return &rocketmq.Message{Topic: topic, Tag: webhookTag, Body: []byte(`{"event":"paid"}`), Properties: map[string]string{sellerProperty: seller}}
	}
	for range backlog / 100 {
		batch := make([]*rocketmq.Message, 100)
		for i := range batch {
			batch[i] = webhook("slow")
		}
		if _, err := p.SendBatch(ctx, batch); err != nil {
			return err
		}
	}
	others := []*rocketmq.Message{webhook("flaky")}
	for i := range healthySellers {
		others = append(others, webhook(fmt.Sprint("seller-", i)))
	}
	_, err := p.SendBatch(ctx, others)
	return err
}

func waitUntil(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
