//go:build !earlier

package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/hooks"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

var (
	ordered      = consumer.WithConsumerOrder(true)
	broadcasting = consumer.WithConsumerModel(consumer.BroadCasting)
)

var consuming = map[string]func(*run){
	"consumer-life": func(r *run) {
		p, got := r.fill("a", "b"), new(list[*received])
		r.see("default group", must(rocketmq.NewPushConsumer(consumer.WithNameServer(r.servers))).Start())
		opts := r.options(consumer.WithCredentials(primitive.Credentials{}), consumer.WithNamespace(""), consumer.WithConsumerModel(consumer.Clustering),
			consumer.WithConsumeMessageBatchMaxSize(0), consumer.WithPullBatchSize(0), consumer.WithMaxReconsumeTimes(-1), consumer.WithRetry(2),
			consumer.WithPullInterval(time.Millisecond), consumer.WithConsumerPullTimeout(time.Minute), consumer.WithConsumeConcurrentlyMaxSpan(100),
			consumer.WithPullThresholdForQueue(100), consumer.WithPullThresholdForTopic(100), consumer.WithPullThresholdSizeForQueue(10),
			consumer.WithPullThresholdSizeForTopic(10), consumer.WithRebalanceLockInterval(time.Second), ordered)
		c := must(consumer.NewPushConsumer(opts...))
		r.see("Start twice", c.Subscribe(r.topic, everything, into(got)), c.Start(), c.Start(), bodies(got.wait(2)))
		r.see("same group", must(rocketmq.NewPushConsumer(opts...)).Start())
		time.Sleep(quiet) // 2.1.2 does not wait for the handler to return
		r.see("Shutdown twice", c.Shutdown(), c.Shutdown(), c.Subscribe(r.topic, everything, into(got)))
		send(p, r.topic, "c")
		next := new(list[*received])
		time.Sleep(quiet) // nor for the broker to store its offsets
		r.consume(r.topic, everything, into(next))
		r.see("successor", bodies(next.settled(1)), len(got.all()))
	},

	"shutdown": func(r *run) {
		r.fill("m")
		var steps list[string]
		c := r.consume(r.topic, everything, func(context.Context, ...*received) (result, error) {
			steps.add("began")
			time.Sleep(quiet)
			steps.add("ended")
			return consumer.ConsumeSuccess, nil
		})
		steps.wait(1)
		r.see("during a handler", c.Shutdown(), steps.all())
	},

	"subscribe-later": func(r *run) {
		r.fill("m")
		c, got := must(rocketmq.NewPushConsumer(r.options()...)), new(list[*received])
		r.see("without a subscription", c.Start())
		r.see("later", c.Subscribe(r.topic, everything, into(got)), bodies(got.wait(1)))
	},

	"subscriptions": func(r *run) {
		p, other := r.fill("a"), r.topic+"_2"
		r.create(other, 1, 1)
		send(p, other, "b")
		var first, second, third list[*received]
		c := must(rocketmq.NewPushConsumer(r.options()...))
		r.see("twice", c.Subscribe(r.topic, everything, into(&first)), c.Subscribe(r.topic, everything, into(&second)), c.Subscribe(other, everything, into(&third)))
		check(c.Start())
		r.see("handlers", bodies(second.wait(1)), bodies(third.wait(1)), bodies(first.all()))
		r.see("Unsubscribe", c.Unsubscribe("unknown"), c.Unsubscribe(other), c.Unsubscribe(r.topic))
		send(p, r.topic, "ends a waiting pull") // which 2.1.2 still delivers
		time.Sleep(quiet)
		send(p, r.topic, "late")
		r.see("delivered afterwards", slices.Contains(bodies(second.settled(1)), "late"), c.Shutdown())
	},

	"filters": func(r *run) {
		p := r.fill()
		for i, tag := range []string{"a", "b", "", "a b", "c"} {
			m := r.message(strconv.Itoa(i)).WithTag(tag)
			m.WithProperty("n", strconv.Itoa(i))
			must(p.SendSync(ctx, m))
		}
		for name, filter := range map[string]consumer.MessageSelector{
			"zero": {}, "empty": {Type: consumer.TAG}, "star": {Type: consumer.TAG, Expression: "*"}, "no type": {Expression: "c"},
			"tags": {Type: consumer.TAG, Expression: " a||c || "}, "blank": {Type: consumer.TAG, Expression: "a b || c"},
			"sql": {Type: consumer.SQL92, Expression: "n > 2 OR TAGS = 'a'"},
		} {
			got := r.watch(r.topic, filter)
			within(patience, func() bool { return slices.Contains(bodies(got.all()), "4") })
			r.see(name, bodies(got.all()))
		}
		r.see("hook", bodies(r.watch(r.topic, everything, consumer.WithFilterMessageHook([]hooks.FilterMessageHook{
			func(c *hooks.FilterMessageContext) ([]*received, error) {
				return slices.DeleteFunc(c.Msg, func(m *received) bool { return m.GetTags() != "c" }), nil
			}})).wait(1)))
		c := must(rocketmq.NewPushConsumer(r.options()...))
		r.see("no tag in the list", c.Subscribe(r.topic, consumer.MessageSelector{Type: consumer.TAG, Expression: "||"}, into(nil)))
		r.see("invalid sql", c.Subscribe(r.topic, consumer.MessageSelector{Type: consumer.SQL92, Expression: "n >"}, into(nil)))
	},

	"batches": func(r *run) {
		r.fill(strings.Fields("0 1 2 3 4 5 6 7 8 9")...)
		for name, opts := range map[string][]consumer.Option{
			"default":       {consumer.WithConsumeGoroutineNums(1)},
			"four":          {consumer.WithConsumeGoroutineNums(1), consumer.WithConsumeMessageBatchMaxSize(4)},
			"four in order": {ordered, consumer.WithConsumeMessageBatchMaxSize(4)},
		} {
			var got list[*received]
			var sizes list[int]
			var running, overlaps atomic.Int32
			r.consume(r.topic, everything, func(ctx context.Context, msgs ...*received) (result, error) {
				overlaps.Add(running.Add(1) - 1)
				defer running.Add(-1)
				time.Sleep(10 * time.Millisecond)
				sizes.add(len(msgs))
				return into(&got)(ctx, msgs...)
			}, append(opts, consumer.WithGroupName(r.unique("g")))...)
			r.see(name, bodies(got.wait(10)), "largest", slices.Max(sizes.all()), "overlaps", overlaps.Load())
		}
	},

	"positions": func(r *run) {
		p := r.fill("old")
		time.Sleep(2 * time.Second) // the timestamp has whole seconds
		stamp := time.Now().UTC().Format("20060102150405")
		send(p, r.topic, "new")
		// A broker tells a new group to begin at 0 while that message is in memory. Broadcasting members do not ask.
		for _, model := range []consumer.MessageModel{consumer.Clustering, consumer.BroadCasting} {
			from := func(w consumer.ConsumeFromWhere) *list[*received] {
				return r.watch(r.topic, everything, consumer.WithConsumerModel(model), consumer.WithConsumeFromWhere(w), consumer.WithConsumeTimestamp(stamp))
			}
			r.see(model.String()+" first", bodies(from(consumer.ConsumeFromFirstOffset).wait(1))[0])
			r.see(model.String()+" timestamp", bodies(from(consumer.ConsumeFromTimestamp).wait(1))[0])
			last := from(consumer.ConsumeFromLastOffset)
			within(patience, func() bool { send(p, r.topic, "latest"); return len(last.waitFor(time.Second, 1)) > 0 })
			r.see(model.String()+" last", bodies(last.all())[0])
		}
	},

	"retry": func(r *run) {
		id := must(r.fill().SendSync(ctx, r.message("m").WithTag("t").WithKeys([]string{"k"}))).MsgID
		r.create("%RETRY%"+r.group, 1, 1)
		var got list[*received]
		r.consume(r.topic, everything, func(_ context.Context, msgs ...*received) (result, error) {
			if got.add(msgs...); msgs[0].ReconsumeTimes == 0 {
				return consumer.ConsumeRetryLater, nil
			}
			return consumer.ConsumeSuccess, nil
		})
		m := got.wait(2)[1]
		r.see("again", m.Topic, m.Queue.Topic, m.ReconsumeTimes, m.MsgId == id, m.GetTags(), m.GetKeys(), m.GetProperty(primitive.PropertyRetryTopic))
	},

	"retry-results": func(r *run) {
		seen := r.attempts([]string{"success+error", "later+error", "suspend", "hours", "dead", "zero"}, func(ctx context.Context, m *received) (result, error) {
			about, _ := primitive.GetConcurrentlyCtx(ctx)
			about.DelayLevelWhenNextConsume = 1
			switch body := string(m.Body); {
			case m.ReconsumeTimes > 0 || body == "zero":
				return 0, nil
			case body == "success+error":
				return consumer.ConsumeSuccess, errOwn
			case body == "suspend":
				return consumer.SuspendCurrentQueueAMoment, nil
			case body == "hours":
				about.DelayLevelWhenNextConsume = 18
			case body == "dead":
				about.DelayLevelWhenNextConsume = -1
			}
			return consumer.ConsumeRetryLater, errOwn
		})
		r.see("attempts", sorted(seen.settled(8)))
		r.see("dead letters", r.deadLetters(patience))
	},

	"retries-default": func(r *run) { retries(r, -1, 17) },
	"retries-0":       func(r *run) { retries(r, 0, 1) },
	"retries-2":       func(r *run) { retries(r, 2, 3) },

	"panic": func(r *run) {
		seen := r.attempts([]string{"panic", "next"}, func(ctx context.Context, m *received) (result, error) {
			if failUntil(ctx, m, 1) != consumer.ConsumeSuccess && string(m.Body) == "panic" {
				panic(errOwn)
			}
			return consumer.ConsumeSuccess, nil
		})
		r.see("attempts", sorted(seen.waitFor(chance, 3)))
	},

	"panic-ordered": func(r *run) {
		var panics list[any]
		primitive.PanicHandler = func(v any) { panics.add(v) }
		seen := r.attempts([]string{"panic", "next"}, func(_ context.Context, m *received) (result, error) {
			if string(m.Body) == "panic" && m.ReconsumeTimes == 0 {
				panic("value")
			}
			return consumer.ConsumeSuccess, nil
		}, ordered)
		r.see("PanicHandler", panics.wait(1))
		r.see("attempts", seen.waitFor(chance, 3))
	},

	"handler-context": func(r *run) {
		r.fill("m")
		for name, order := range map[string]bool{"concurrent": false, "ordered": true} {
			var steps list[string]
			r.consume(r.topic, everything, func(ctx context.Context, msgs ...*received) (result, error) {
				about, _ := primitive.GetConsumerCtx(ctx)
				_, concurrent := primitive.GetConcurrentlyCtx(ctx)
				_, inOrder := primitive.GetOrderlyCtx(ctx)
				_, deadline := ctx.Deadline()
				time.Sleep(time.Second)
				r.see(name, primitive.GetMethod(ctx), about.ConsumerGroup, about.MQ, len(about.Msgs), concurrent, inOrder, deadline, ctx.Err())
				steps.add("handler:" + msgs[0].GetProperty("span"))
				return consumer.ConsumeSuccess, errOwn
			}, consumer.WithGroupName(r.group+name), consumer.WithConsumerOrder(order), consumer.WithConsumeTimeout(500*time.Millisecond),
				consumer.WithInterceptor(func(ctx context.Context, req, reply any, next primitive.Invoker) error {
					req.([]*received)[0].WithProperty("span", "s")
					err := next(ctx, req, reply)
					about, _ := primitive.GetConsumerCtx(ctx)
					r.see(name+" interceptor", err, reply.(*consumer.ConsumeResultHolder).ConsumeResult, about.Success, about.Properties[primitive.PropCtxType])
					steps.add("outer")
					return err
				}, func(ctx context.Context, req, reply any, next primitive.Invoker) error {
					steps.add("inner")
					return next(ctx, req, reply)
				}))
			r.see(name+" steps", steps.wait(3))
		}
	},

	"suspend": func(r *run) {
		p, got := r.fill("before"), new(list[*received])
		c := r.consume(r.topic, everything, into(got), ordered)
		got.wait(1)
		c.Suspend()
		send(p, r.topic, "ends a waiting pull") // which 2.1.2 still delivers
		time.Sleep(quiet)
		send(p, r.topic, "during")
		r.see("delivered while suspended", slices.Contains(bodies(got.settled(1)), "during"))
		c.Resume()
		r.see("resumed", bodies(got.wait(3)))
	},

	"strategies": func(r *run) {
		r.create(r.topic, 2, 2)
		r.sendToEachQueue()
		var all []*queue
		for i := range 5 {
			all = append(all, &queue{Topic: r.topic, BrokerName: "room@b", QueueId: i})
		}
		for name, s := range map[string]consumer.AllocateStrategy{
			"averagely": consumer.AllocateByAveragely, "circle": consumer.AllocateByAveragelyCircle, "nearby": consumer.AllocateByMachineNearby,
			"config": consumer.AllocateByConfig(all[:1]), "room": consumer.AllocateByMachineRoom([]string{"room"}),
		} {
			shares := make([][]int, 3)
			for i, id := range []string{"x", "y", "stranger"} {
				for _, q := range s(r.group, id, all, []string{"x", "y"}) {
					shares[i] = append(shares[i], q.QueueId)
				}
			}
			r.see(name, shares)
		}
		var given list[string]
		got := r.watch(r.topic, everything, consumer.WithStrategy(func(group, self string, all []*queue, members []string) []*queue {
			if len(all) == 0 || all[0].Topic != r.topic {
				return all
			}
			given.add(fmt.Sprint(strings.HasPrefix(group, r.topic), slices.Equal(members, []string{self}), len(all)))
			return all[3:]
		})).settled(1)
		elsewhere := slices.ContainsFunc(got, func(m *received) bool { return *m.Queue != *got[0].Queue })
		r.see("custom", place(got[0].Queue), elsewhere, given.all()[len(given.all())-1])
	},

	"ordered-suspend":  func(r *run) { inOrder(r, consumer.SuspendCurrentQueueAMoment, consumer.ConsumeSuccess) },
	"ordered-later":    func(r *run) { inOrder(r, consumer.ConsumeRetryLater, consumer.ConsumeSuccess) },
	"ordered-rollback": func(r *run) { inOrder(r, consumer.Rollback, consumer.Commit, consumer.WithAutoCommit(false)) },

	"ordered-unlimited": func(r *run) {
		seen := r.attempts([]string{"a", "b"}, func(ctx context.Context, m *received) (result, error) {
			if about, _ := primitive.GetOrderlyCtx(ctx); string(m.Body) == "a" && m.ReconsumeTimes < 20 {
				about.SuspendCurrentQueueTimeMillis = 10
				return consumer.SuspendCurrentQueueAMoment, nil
			}
			return consumer.ConsumeSuccess, nil
		}, ordered).wait(22)
		r.see("attempts", len(seen), seen[max(0, len(seen)-2):])
	},

	"broadcasting": func(r *run) {
		seen := r.attempts([]string{"fails", "next"}, func(ctx context.Context, m *received) (result, error) {
			return failUntil(ctx, m, int32(1-m.QueueOffset)), nil
		}, broadcasting)
		other := new(list[*received])
		r.consume(r.topic, everything, into(other), broadcasting)
		r.see("members", sorted(seen.settled(2)), sorted(bodies(other.wait(2))))
	},

	"broadcasting-ordered": func(r *run) {
		p := r.fill("a", "b", "c")
		var first, second, restarted list[*received]
		same := consumer.WithInstance(r.topic)
		c := r.consume(r.topic, everything, into(&first), broadcasting, ordered, same)
		r.see("first member", bodies(first.wait(3)))
		r.consume(r.topic, everything, into(&second), broadcasting, ordered)
		r.see("second member", bodies(second.waitFor(chance, 3)))
		time.Sleep(quiet) // 2.1.2 does not wait for the handler to return
		check(c.Shutdown())
		send(p, r.topic, "d")
		r.consume(r.topic, everything, into(&restarted), broadcasting, ordered, same)
		r.see("restarted", bodies(restarted.settled(1)))
	},
}

// failUntil asks for a retry in a second until the message has had n.
func failUntil(ctx context.Context, m *received, n int32) result {
	if m.ReconsumeTimes >= n {
		return consumer.ConsumeSuccess
	}
	if about, ok := primitive.GetConcurrentlyCtx(ctx); ok {
		about.DelayLevelWhenNextConsume = 1
	}
	return consumer.ConsumeRetryLater
}

// attempts sends the bodies to a handler, and lists its calls as BODY:RECONSUMETIMES.
func (r *run) attempts(bodies []string, h func(context.Context, *received) (result, error), opts ...consumer.Option) *list[string] {
	r.fill(bodies...)
	r.create("%RETRY%"+r.group, 1, 1) // or else 2.1.2 finds it after 40 s
	seen := new(list[string])
	r.consume(r.topic, everything, func(ctx context.Context, msgs ...*received) (result, error) {
		seen.add(fmt.Sprintf("%s:%d", msgs[0].Body, msgs[0].ReconsumeTimes))
		return h(ctx, msgs[0])
	}, opts...)
	return seen
}

// deadLetters returns those of the scenario's group, if one comes in time.
func (r *run) deadLetters(limit time.Duration) []string {
	topic := "%DLQ%" + r.group
	if !within(limit, func() bool { time.Sleep(200 * time.Millisecond); return len(r.queues(topic)) > 0 }) {
		return nil
	}
	return bodies(r.watch(topic, everything).wait(1))
}

func retries(r *run, limit int32, expected int) {
	seen := r.attempts([]string{"m"}, func(ctx context.Context, m *received) (result, error) {
		return failUntil(ctx, m, 100), nil
	}, consumer.WithMaxReconsumeTimes(limit))
	seen.wait(expected)
	r.see("dead letters", r.deadLetters(patience))
	r.see("attempts", len(seen.all()), seen.all()[len(seen.all())-1])
}

// inOrder runs an ordered group with one retry, whose handler always fails for the second of three messages.
func inOrder(r *run, failure, success result, opts ...consumer.Option) {
	seen := r.attempts([]string{"a", "bad", "c"}, func(_ context.Context, m *received) (result, error) {
		if string(m.Body) == "bad" {
			return failure, nil
		}
		return success, nil
	}, append(opts, ordered, consumer.WithMaxReconsumeTimes(1), consumer.WithSuspendCurrentQueueTimeMillis(10*time.Millisecond))...)
	within(patience, func() bool { return slices.Contains(seen.all(), "c:0") })
	r.see("dead letters", r.deadLetters(chance))
	r.see("attempts", seen.all())
}
