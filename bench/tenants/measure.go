package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

const (
	healthySellers = 40
	slowCall       = 5 * time.Second
	bodySize       = 256
	// patience is how long a run waits for the healthy sellers.
	patience = 15 * time.Second

	// The comparison of rates.
	fastKeys     = 10_000
	fastMessages = 200_000
	rounds       = 7
	leastRatio   = 0.8
)

// A backlog is the webhooks of slow sellers, one seller after the other, followed by one for each healthy seller.
type backlog struct {
	name              string
	webhooks, sellers int
	sharded           bool          // the seller chooses the queue
	limit             time.Duration // for the wait of a healthy seller
}

var backlogs = []backlog{
	{name: "1,500 of one seller", webhooks: 1500, sellers: 1, limit: time.Second},
	{name: "100,000 of one seller", webhooks: 100_000, sellers: 1, limit: 10 * time.Second},
	{name: "100,000 of one seller, in one queue", webhooks: 100_000, sellers: 1, sharded: true, limit: 10 * time.Second},
	{name: "100,000 of ten sellers", webhooks: 100_000, sellers: 10, limit: 10 * time.Second},
}

var body = make([]byte, bodySize)

func webhook(seller string, sharded bool) *rocketmq.Message {
	m := &rocketmq.Message{Body: body, Properties: map[string]string{sellerProperty: seller}}
	if sharded {
		m.ShardingKey = seller
	}
	return m
}

func (b backlog) messages() iter.Seq[*rocketmq.Message] {
	return func(yield func(*rocketmq.Message) bool) {
		for i := range b.webhooks + healthySellers {
			seller := fmt.Sprint("slow-", i*b.sellers/b.webhooks)
			if i >= b.webhooks {
				seller = fmt.Sprint("healthy-", i-b.webhooks)
			}
			if !yield(webhook(seller, b.sharded)) {
				return
			}
		}
	}
}

type waits struct {
	longest time.Duration // of the sellers that were served
	waiting int           // when the patience was over
}

func (w waits) String() string {
	if w.waiting > 0 {
		return fmt.Sprintf("%d of %d wait for over %v", w.waiting, healthySellers, patience)
	}
	return fmt.Sprintf("%.1f s", w.longest.Seconds())
}

// measureWait times the healthy sellers from the start of a consumer.
func measureWait(ctx context.Context, c *cluster, topic string, k client) (waits, error) {
	group, err := c.newTopic(ctx)
	if err != nil {
		return waits{}, err
	}
	running, stop := context.WithTimeout(ctx, patience)
	defer stop()
	var mu sync.Mutex // guards result
	result, began := waits{waiting: healthySellers}, time.Now()
	err = k.run(running, job{cluster: c, topic: topic, group: group, handle: func(seller string) {
		if strings.HasPrefix(seller, "slow") {
			select {
			case <-time.After(slowCall):
			case <-running.Done():
			}
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if running.Err() == nil {
			result.longest = time.Since(began)
			result.waiting--
		}
		if result.waiting == 0 {
			stop()
		}
	}})
	mu.Lock()
	defer mu.Unlock()
	return result, errors.Join(err, ctx.Err())
}

// compareRates returns the median ratio of the rates with and without the options, for handlers that do nothing.
func compareRates(ctx context.Context, c *cluster) (float64, error) {
	topic, err := c.fill(ctx, func(yield func(*rocketmq.Message) bool) {
		for i := 0; i < fastMessages && yield(webhook(fmt.Sprint("seller-", i%fastKeys), false)); i++ {
		}
	})
	if err != nil {
		return 0, err
	}
	const warmUp = 2
	var ratios, plain []float64
	order := []client{plainPush, isolatingPush}
	for round := range warmUp + rounds {
		rates := make(map[client]float64)
		for _, k := range order {
			if rates[k], err = measureRate(ctx, c, topic, k); err != nil {
				return 0, err
			}
		}
		slices.Reverse(order)
		if round >= warmUp {
			ratios, plain = append(ratios, rates[isolatingPush]/rates[plainPush]), append(plain, rates[plainPush])
		}
	}
	slices.Sort(ratios)
	slices.Sort(plain)
	fmt.Printf("%s | 10,000 fast keys | %.2f of the %.0f messages a second of a plain Push (rounds: %.2f to %.2f)\n",
		c.release, ratios[rounds/2], plain[rounds/2], ratios[0], ratios[rounds-1])
	return ratios[rounds/2], nil
}

// measureRate returns the messages a second, from the first call to the last.
func measureRate(ctx context.Context, c *cluster, topic string, k client) (float64, error) {
	group, err := c.newTopic(ctx)
	if err != nil {
		return 0, err
	}
	running, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	var handled atomic.Int64
	var first, last time.Time
	err = k.run(running, job{cluster: c, topic: topic, group: group, handle: func(string) {
		switch handled.Add(1) {
		case 1:
			first = time.Now()
		case fastMessages:
			last = time.Now()
			stop()
		}
	}})
	if err == nil && last.IsZero() {
		err = fmt.Errorf("%s has only handled %d messages", k.name, handled.Load())
	}
	return fastMessages / last.Sub(first).Seconds(), err
}
