package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// ofEachRelease has the scenarios that compile with all releases. The test creates their topics, because 2.0.0 has no admin.
var ofEachRelease = map[string]func(*run){
	"release-exit": func(r *run) {
		if way := os.Getenv(roleVariable); way != "" {
			sendAndExit(r, way)
			return
		}
		r.child("async")
		r.child("keyed")
		r.child("oneway")
		counts := map[string]int{}
		for _, m := range r.watch(r.topic, everything).waitFor(chance, 30) {
			counts[string(m.Body)]++
		}
		r.see("stored", counts)
	},

	"release-producer-for-each-order": func(r *run) {
		var started []bool
		checkers := new(list[int])
		for order := range 3 {
			p := must(rocketmq.NewTransactionProducer(orderListener{order, checkers}, producer.WithNameServer(r.servers), producer.WithGroupName(r.group)))
			err := p.Start()
			started = append(started, err == nil)
			if err != nil {
				r.see("started", started)
				return
			}
			must(p.SendMessageInTransaction(ctx, r.message(strconv.Itoa(order))))
		}
		delivered := map[string]bool{}
		got := r.watch(r.topic, everything)
		within(patience, func() bool {
			for _, body := range bodies(got.all()) {
				delivered[body] = true
			}
			return len(delivered) == 3
		})
		r.see("started", started, "delivered", len(delivered), "checked by", checkers.wait(1)[0])
	},

	"release-slow-calls": func(r *run) {
		p := r.producer()
		for range 200 {
			send(p, r.topic, "slow")
		}
		var running atomic.Int32
		r.consume(r.topic, everything, func(context.Context, ...*received) (result, error) {
			running.Add(1)
			select {}
		}, consumer.WithConsumeMessageBatchMaxSize(1))
		within(patience, func() bool { return running.Load() >= 20 })
		within(10*time.Second, func() bool { return running.Load() >= 200 })
		r.see("at once", running.Load())
	},

	"release-defaults": func(r *run) {
		r.see("keys", fmt.Sprintf("%q", r.message("m").WithKeys([]string{"a", "b"}).GetKeys()))

		m := r.message("0")
		p := must(rocketmq.NewTransactionProducer(orderListener{0, new(list[int])}, producer.WithNameServer(r.servers)))
		if err := p.Start(); err != nil {
			r.see("producer group", err)
			send(r.producer(), r.topic, "0")
		} else {
			must(p.SendMessageInTransaction(ctx, m))
			r.see("producer group", m.GetProperty(primitive.PropertyProducerGroup))
		}
		check(p.Shutdown())

		got := new(list[*received])
		c := must(rocketmq.NewPushConsumer(consumer.WithNameServer(r.servers), consumer.WithInstance(r.unique("c"))))
		check(c.Subscribe(r.topic, everything, into(got)))
		if err := c.Start(); err != nil {
			r.see("without a group", err)
			return
		}
		r.see("without a group", bodies(got.wait(1)[:1]))
		check(c.Shutdown())
	},

	"release-retry": func(r *run) {
		send(r.producer(), r.topic, "m")
		topics := new(list[string])
		r.consume(r.topic, everything, func(ctx context.Context, msgs ...*received) (result, error) {
			topics.add(msgs[0].Topic)
			own, _ := primitive.GetConcurrentlyCtx(ctx)
			own.DelayLevelWhenNextConsume = 1
			return consumer.ConsumeRetryLater, nil
		})
		r.see("topics", topics.wait(2)[:2])
	},
}

// roleVariable tells a process of [run.child] what to do.
const roleVariable = "SWITCHING_ROLE"

// child runs the scenario in another process, with a role and further variables.
func (r *run) child(role string, env ...string) {
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.Env = append(append(os.Environ(), roleVariable+"="+role), env...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	check(cmd.Run())
}

// sendAndExit sends ten messages, and does not call Shutdown.
func sendAndExit(r *run, way string) {
	p := r.producer(producer.WithQueueSelector(producer.NewHashQueueSelector()))
	for range 10 {
		m := r.message(way)
		if way == "keyed" {
			m.WithShardingKey("k")
		}
		if way == "oneway" {
			check(p.SendOneWay(ctx, m))
		} else {
			check(p.SendAsync(ctx, func(context.Context, *primitive.SendResult, error) {}, m))
		}
	}
}

// An orderListener commits its order, but leaves order 2 to a check.
type orderListener struct {
	order    int
	checkers *list[int] // the orders of the listeners that were asked
}

func (l orderListener) ExecuteLocalTransaction(*message) primitive.LocalTransactionState {
	if l.order == 2 {
		return primitive.UnknowState
	}
	return primitive.CommitMessageState
}

func (l orderListener) CheckLocalTransaction(*received) primitive.LocalTransactionState {
	l.checkers.add(l.order)
	return primitive.CommitMessageState
}
