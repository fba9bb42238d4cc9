//go:build !earlier

package main

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

var sending = map[string]func(*run){
	"fields": func(r *run) {
		p, begin := r.fill("first"), time.Now().UnixMilli()
		m := r.message("body").WithTag("paid").WithKeys([]string{"k1", "k2"}).WithShardingKey("shard")
		m.WithProperty("color", "red")
		m.Flag = 7
		r.see("message", m)
		res := must(p.SendSync(ctx, m))
		r.see("result", res.Status == primitive.SendOK, res.MessageQueue, res.QueueOffset, res.RegionID, res.TraceOn)
		r.see("result ids", len(res.MsgID), len(res.OffsetMsgID), res.MsgID == m.GetProperty("UNIQ_KEY"), res.TransactionID == res.MsgID)
		r.see("result text", strings.NewReplacer(res.MsgID, "ID", res.OffsetMsgID, "OFFSETID").Replace(res.String()))
		got := r.read(2)[1]
		r.see("received", got.Topic, string(got.Body), got.GetTags(), got.GetKeys(), got.GetShardingKey(), got.GetProperty("color"), got.Flag)
		r.see("place", got.Queue, got.QueueOffset, got.StoreHost == r.brokers[0], strings.HasPrefix(got.BornHost, "127.0.0.1:"))
		r.see("ids", got.MsgId == res.MsgID, got.OffsetMsgId == res.OffsetMsgID, got.TransactionId == "",
			got.CommitLogOffset == must(primitive.UnmarshalMsgID([]byte(res.OffsetMsgID))).Offset)
		r.see("times", begin <= got.BornTimestamp, got.BornTimestamp <= got.StoreTimestamp, got.StoreTimestamp <= time.Now().UnixMilli())
		r.see("storage", got.SysFlag, got.ReconsumeTimes, got.PreparedTransactionOffset, got.StoreSize > 100,
			uint32(got.BodyCRC) == crc32.ChecksumIEEE(got.Body)&0x7fffffff, got.Batch, got.Compress, got.GetRegionID(), got.IsTraceOn())
		all := got.GetProperties()
		r.see("queue bounds", all["MIN_OFFSET"] != "", all["MAX_OFFSET"] != "")
		delete(all, "MIN_OFFSET")
		delete(all, "MAX_OFFSET")
		r.see("properties", slices.Sorted(maps.Keys(all)))
	},

	"ways": func(r *run) {
		p := r.fill()
		type key struct{}
		var results list[string]
		done := func(ctx context.Context, res *primitive.SendResult, err error) {
			check(err)
			results.add(fmt.Sprint(res.Status, res.QueueOffset, res.MessageQueue, ctx.Value(key{})))
		}
		r.see("async", p.SendAsync(context.WithValue(ctx, key{}, "value"), done, r.message("async")), results.wait(1)[0])
		res := must(p.SendSync(ctx, r.message("b1").WithTag("x"), r.message("b2").WithTag("y")))
		r.see("batch", res.Status, res.QueueOffset, res.MessageQueue, len(strings.Split(res.OffsetMsgID, ",")))
		r.see("batch ids", len(strings.FieldsFunc(res.MsgID, func(c rune) bool { return c == ',' })))
		r.see("async batch", p.SendAsync(ctx, done, r.message("c1"), r.message("c2")), results.wait(2)[1:])
		r.see("one way", p.SendOneWay(ctx, r.message("o")), p.SendOneWay(ctx, r.message("o1"), r.message("o2")))
		got := r.read(8)
		r.see("stored", sorted(bodies(got)), got[1].GetTags(), got[2].GetTags(), got[1].MsgId != got[2].MsgId)
		r.see("callbacks", len(results.all()))
	},

	"properties": func(r *run) {
		p := r.fill()
		cases := map[string]map[string]string{
			"own id":      {"UNIQ_KEY": "order-17"},
			"empty value": {"empty": "", "full": "x"},
			"odd names":   {"a name": "a value", "caf\u00e9": "=\n"},
			"blank keys":  {"KEYS": "a b  c "},
			"odd tag":     {"TAGS": "a||b *"},
			"padded tag":  {"TAGS": " a "},
			"correlation": {"CORRELATION_ID": "c-1", "TTL": "soon"},
			"no delay":    {"DELAY": "0"},
			"separators":  {"a": "x\x01y\x02z"},
		}
		errs := map[string]error{}
		for name, properties := range cases {
			m := r.message(name)
			m.WithProperties(maps.Clone(properties))
			errs[name] = errOf(p.SendSync(ctx, m))
		}
		got := map[string]*received{}
		for _, m := range r.readAll() {
			got[string(m.Body)] = m
		}
		for _, name := range slices.Sorted(maps.Keys(cases)) {
			kept := map[string]string{}
			if m := got[name]; m != nil {
				kept = m.GetProperties()
				maps.DeleteFunc(kept, func(k, _ string) bool { _, sent := cases[name][k]; return !sent })
			}
			r.see(name, errs[name], fmt.Sprintf("%+q", kept))
		}
		r.see("own id is MsgId", got["own id"].MsgId)
	},

	"forward": func(r *run) {
		p := r.fill()
		m := r.message("body").WithTag("t").WithKeys([]string{"k"}).WithShardingKey("s").WithDelayTimeLevel(1)
		must(p.SendSync(ctx, m))
		first, next := r.read(1)[0], r.topic+"_next"
		r.create(next, 1, 1)
		copied := primitive.NewMessage(next, first.Body)
		copied.WithProperties(first.GetProperties())
		first.Topic = next
		r.see("sent", errOf(p.SendSync(ctx, copied)), errOf(p.SendSync(ctx, &first.Message)))
		for i, got := range r.watch(next, everything).wait(2) {
			r.see(fmt.Sprint("copy ", i), got.Topic, string(got.Body), got.GetTags(), got.GetKeys(), got.GetShardingKey(), got.MsgId == first.MsgId)
		}
	},

	"bodies": func(r *run) {
		p, noise := r.fill(), make([]byte, 5<<20)
		must(rand.NewChaCha8([32]byte{}).Read(noise))
		eager := r.producer(producer.WithCompressMsgBodyOverHowmuch(100), producer.WithCompressLevel(9))
		text := bytes.Repeat([]byte("text"), 1<<18)
		sent := [][]byte{text[:4095], text[:4096], text, noise[:1<<19], text[:200]}
		for i, via := range []rocketmq.Producer{p, p, p, p, eager} {
			must(via.SendSync(ctx, primitive.NewMessage(r.topic, sent[i])))
		}
		r.see("too large", errOf(p.SendSync(ctx, primitive.NewMessage(r.topic, noise))))
		for i, m := range r.readAll() {
			r.see(fmt.Sprint(len(m.Body), " bytes"), bytes.Equal(m.Body, sent[i]), "small in the store:", int(m.StoreSize) < max(len(m.Body), 500))
		}
		r.see("empty", errOf(p.SendSync(ctx, r.message(""))))
	},

	"delays": func(r *run) {
		p := r.fill()
		got, begin := r.watch(r.topic, everything), time.Now()
		timer, level := r.message("timer"), r.message("property")
		timer.WithProperty("TIMER_DELIVER_MS", strconv.FormatInt(begin.Add(3*time.Second).UnixMilli(), 10))
		level.WithProperty(primitive.PropertyDelayTimeLevel, "1")
		for _, m := range []*message{r.message("hours").WithDelayTimeLevel(18), r.message("level").WithDelayTimeLevel(1), timer, level} {
			must(p.SendSync(ctx, []*message{m}...))
		}
		for _, m := range got.settled(3) {
			r.see(string(m.Body), m.Topic, m.StoreTimestamp-begin.UnixMilli() >= 900)
		}
		r.see("batch", errOf(p.SendSync(ctx, r.message("b1").WithDelayTimeLevel(18), r.message("b2"))))
		r.see("of the batch", bodies(got.settled(4)[3:]))
	},

	"selectors": func(r *run) {
		r.create(r.topic, 2, 2)
		spread := func(p rocketmq.Producer, n int, key string) map[string]int {
			counts := map[string]int{}
			for range n {
				counts[place(must(p.SendSync(ctx, r.message("m").WithShardingKey(key))).MessageQueue)]++
			}
			return counts
		}
		with := func(s producer.QueueSelector) rocketmq.Producer { return r.producer(producer.WithQueueSelector(s)) }
		r.see("default with a key", spread(r.producer(), 8, "key"))
		r.see("round robin", spread(with(producer.NewRoundRobinQueueSelector()), 8, ""))
		r.see("random", len(spread(with(producer.NewRandomQueueSelector()), 80, "")))
		hash := with(producer.NewHashQueueSelector())
		r.see("hash without a key", len(spread(hash, 80, "")))
		for _, key := range []string{"a", "b", "c", "d"} {
			r.see("hash of "+key, spread(hash, 3, key))
		}
		manual, m := with(producer.NewManualQueueSelector()), r.message("m")
		r.see("manual without a queue", errOf(manual.SendSync(ctx, m)))
		m.Queue = &queue{Topic: r.topic, BrokerName: "broker-b", QueueId: 1}
		r.see("manual", must(manual.SendSync(ctx, m)).MessageQueue)
		r.see("hash ignores Queue", place(must(hash.SendSync(ctx, m.WithShardingKey("a"))).MessageQueue))
		r.see("custom", spread(with(selector(func(m *message, all []*queue, last string) *queue {
			r.see("custom is given", m.Topic, m.GetShardingKey(), all, strconv.Quote(last))
			return all[len(all)-1]
		})), 1, "key"))
	},

	"batch-keys": func(r *run) {
		r.create(r.topic, 1, 4)
		var batch []*message
		for _, key := range []string{"a", "b", "c", "d"} {
			batch = append(batch, r.message(key).WithShardingKey(key))
		}
		must(r.producer(producer.WithQueueSelector(producer.NewHashQueueSelector())).SendSync(ctx, batch...))
		used := map[int]bool{}
		for _, m := range r.read(4) {
			used[m.Queue.QueueId] = true
		}
		r.see("queues", len(used))
	},

	"new-topics": func(r *run) {
		for name, opts := range map[string][]producer.Option{"default": nil, "two": {producer.WithDefaultTopicQueueNums(2), producer.WithCreateTopicKey("TBW102")}} {
			topic := r.topic + name
			res := must(r.producer(opts...).SendSync(ctx, primitive.NewMessage(topic, []byte("m"))))
			within(patience, func() bool { return len(r.queues(topic)) > 0 })
			r.see(name, res.Status, len(slices.DeleteFunc(r.queues(topic), func(q *queue) bool { return q.BrokerName != res.MessageQueue.BrokerName })))
		}
		res, err := r.producer(producer.WithCreateTopicKey("NoSuchTemplate"), producer.WithRetry(1)).SendSync(ctx, r.message("m"))
		r.see("without a template", err, res != nil && res.Status == primitive.SendUnknownError)
		c := must(rocketmq.NewPushConsumer(r.options()...))
		r.see("consumer of a missing topic", c.Subscribe(r.topic+"_missing", everything, into(nil)), c.Start())
	},

	"producer-life": func(r *run) {
		r.create(r.topic, 1, 1)
		opts := []producer.Option{producer.WithNameServer(r.servers), producer.WithCredentials(primitive.Credentials{}), producer.WithGroupName(""),
			producer.WithNamespace(""), producer.WithInstanceName(""), producer.WithRetry(0), producer.WithSendMsgTimeout(time.Minute), producer.WithVIPChannel(false)}
		p := must(producer.NewDefaultProducer(opts...))
		try := func(name string, msgs ...*message) {
			r.see(name, errOf(p.SendSync(ctx, msgs...)), p.SendOneWay(ctx, msgs...), p.SendAsync(ctx, func(context.Context, *primitive.SendResult, error) {}, msgs...))
		}
		try("before Start", r.message("m"))
		r.see("Start twice", p.Start(), p.Start())
		try("running", r.message("m"))
		try("no message")
		try("no topic", primitive.NewMessage("", []byte("m")))
		try("two topics", r.message("m"), primitive.NewMessage("other", []byte("m")))
		r.see("bad topic", errOf(p.SendSync(ctx, primitive.NewMessage("a topic?", []byte("m")))))
		r.see("same group", must(rocketmq.NewProducer(opts...)).Start())
		r.see("Shutdown twice", p.Shutdown(), p.Shutdown())
		try("after Shutdown", r.message("m"))
	},

	"namespace": func(r *run) {
		r.create("ns%"+r.topic, 1, 1)
		r.create("%RETRY%ns%"+r.group, 1, 1)
		p, m := r.producer(producer.WithNamespace("ns")), r.message("m")
		r.see("sent", must(p.SendSync(ctx, m)).MessageQueue.Topic)
		var seen list[string]
		r.consume(r.topic, everything, func(ctx context.Context, msgs ...*received) (result, error) {
			about, _ := primitive.GetConsumerCtx(ctx)
			seen.add(fmt.Sprintln(msgs[0].Topic, msgs[0].Queue.Topic, about.ConsumerGroup))
			return failUntil(ctx, msgs[0], 1), nil
		}, consumer.WithNamespace("ns"))
		r.see("received and retried", strings.Fields(strings.Join(seen.wait(2), "")))
		r.see("by its full name", bodies(r.watch("ns%"+r.topic, everything).wait(1)))
		r.see("sent twice", must(p.SendSync(ctx, m)).MessageQueue.Topic)
	},

	"send-interceptors": func(r *run) {
		r.create(r.topic, 1, 1)
		var calls list[string]
		outer := func(ctx context.Context, req, reply any, next primitive.Invoker) error {
			m, way := req.(*message), string(primitive.GetMethod(ctx))
			if string(m.Body) == "refused" {
				return errOwn
			}
			m.WithProperty("span", way)
			calls.add("outer")
			err := next(ctx, req, reply)
			about, ok := primitive.GetProducerCtx(ctx)
			if m.Batch {
				r.see("batch", m.Topic, ok)
			} else if r.see(way, fmt.Sprintf("%T", reply), ok); ok {
				r.see("context", about.ProducerGroup, about.CommunicationMode, about.Message.Topic, &about.MQ,
					about.BrokerAddr == r.brokers[0], about.SendResult == reply, about.SendResult.Status)
			}
			return err
		}
		inner := func(ctx context.Context, req, reply any, next primitive.Invoker) error {
			calls.add("inner")
			return next(ctx, req, reply)
		}
		p := r.producer(producer.WithGroupName(r.group), producer.WithInterceptor(outer, inner))
		send(p, r.topic, "sync")
		r.see("order", calls.all())
		check(p.SendAsync(ctx, func(context.Context, *primitive.SendResult, error) {}, r.message("async")))
		check(p.SendOneWay(ctx, r.message("one way")))
		r.see("refused", errOf(p.SendSync(ctx, r.message("refused"))))
		for _, m := range r.read(3) {
			r.see("span of "+string(m.Body), m.GetProperty("span"))
		}
		must(p.SendSync(ctx, r.message("b1"), r.message("b2")))
	},

	"request": func(r *run) {
		r.create(r.topic, 2, 1) // 2.1.2 replies through any broker, which must know the requester
		replier := r.producer()
		var asked list[*received]
		r.consume(r.topic, everything, func(_ context.Context, msgs ...*received) (result, error) {
			if asked.add(msgs...); strings.HasPrefix(string(msgs[0].Body), "ping") {
				reply := must(consumer.CreateReplyMessage(msgs[0], []byte("pong")))
				reply.Body = []byte("pong")
				_, _ = replier.SendSync(ctx, reply) // the requester reports a failure
			}
			return consumer.ConsumeSuccess, nil
		})
		p := r.producer()
		within(patience, func() bool { // 2.1.2 gets no reply before its first heartbeat
			return errOf(p.Request(ctx, quiet, r.message("ping at first"))) == nil
		})
		reply := must(p.Request(ctx, chance, r.message("ping")))
		request := asked.all()[slices.Index(bodies(asked.all()), "ping")]
		r.see("body of CreateReplyMessage", strconv.Quote(string(must(consumer.CreateReplyMessage(request, []byte("pong"))).Body)))
		r.see("reply", string(reply.Body), reply.GetProperty(primitive.PropertyCorrelationID) == request.GetProperty(primitive.PropertyCorrelationID))
		r.see("request", request.GetProperty(primitive.PropertyCorrelationID) != "", consumer.GetReplyToClient(request) != "")
		var replies list[string]
		r.see("async", p.RequestAsync(ctx, chance, func(_ context.Context, m *message, err error) {
			check(err)
			replies.add(string(m.Body))
		}, r.message("ping again")), replies.wait(1)[0])
		r.see("no reply", errOf(p.Request(ctx, time.Second, r.message("ignored"))))
	},

	"transactions":           func(r *run) { transact(r, "", producer.WithGroupName(r.group)) },
	"transactions-namespace": func(r *run) { transact(r, "ns%", producer.WithGroupName(r.group), producer.WithNamespace("ns")) },
	"transactions-default": func(r *run) {
		p := must(rocketmq.NewTransactionProducer(new(listener), producer.WithNameServer(r.servers)))
		r.see("Start", p.Start())
		check(p.Shutdown())
	},
}

type selector func(*message, []*queue, string) *queue

func (s selector) Select(m *message, all []*queue, last string) *queue { return s(m, all, last) }

// A listener decides as the body says: at once, or when it is asked.
type listener struct {
	executed list[*message]
	checked  list[*received]
}

func decision(word string) primitive.LocalTransactionState {
	switch word {
	case "commit":
		return primitive.CommitMessageState
	case "rollback":
		return primitive.RollbackMessageState
	}
	return primitive.UnknowState
}

func (l *listener) ExecuteLocalTransaction(m *message) primitive.LocalTransactionState {
	l.executed.add(m)
	return decision(string(m.Body))
}

func (l *listener) CheckLocalTransaction(m *received) primitive.LocalTransactionState {
	l.checked.add(m)
	return decision(strings.TrimPrefix(string(m.Body), "later-"))
}

func transact(r *run, prefix string, opts ...producer.Option) {
	r.create(prefix+r.topic, 1, 1)
	l := new(listener)
	p := must(rocketmq.NewTransactionProducer(l, append(opts, producer.WithNameServer(r.servers))...))
	check(p.Start())
	got, ids := r.watch(prefix+r.topic, everything), map[string]string{}
	var states []primitive.LocalTransactionState
	for i, body := range []string{"commit", "rollback", "later-rollback", "later-commit"} {
		m := r.message(body).WithTag("t")
		res := must(p.SendMessageInTransaction(ctx, m))
		states, ids[body] = append(states, res.State), res.MsgID
		if i == 0 {
			r.see("executed", res.Status, l.executed.all()[0] == m, m.TransactionId == res.MsgID, res.TransactionID == res.MsgID)
		}
	}
	r.see("states", states)
	var asked *received
	within(patience, func() bool {
		all := l.checked.all()
		if i := slices.IndexFunc(all, func(m *received) bool { return m.MsgId == ids["later-commit"] }); i >= 0 {
			asked = all[i]
		}
		return asked != nil
	})
	r.see("checked", asked.Topic, asked.GetTags(), asked.TransactionId == asked.MsgId, asked.GetProperty(primitive.PropertyProducerGroup))
	within(patience, func() bool { return slices.Contains(bodies(got.all()), "later-commit") })
	all := got.settled(2) // a check that crosses a commit delivers the message twice
	r.see("delivered", slices.Compact(sorted(bodies(all))), all[0].TransactionId == ids[string(all[0].Body)])
	r.see("Shutdown", p.Shutdown())
}
