//go:build !earlier

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

var others = map[string]func(*run){
	"poll": func(r *run) {
		p, c := r.fill("a", "b"), r.puller()
		cr := poll(c, patience)
		r.see("polled", bodies(cr.GetMsgList()), cr.GetMQ())
		r.see("dropped", cr.GetPQ().IsDroppd())
		c.ACK(ctx, cr, consumer.ConsumeSuccess)
		_, err := c.Poll(ctx, 100*time.Millisecond)
		r.see("nothing new", err, consumer.IsNoNewMsgError(err))
		// 2.1.2 sends a heartbeat a second after its start. During Shutdown that would list the member again.
		time.Sleep(3 * time.Second)
		send(p, r.topic, "not acknowledged")
		r.see("next", bodies(poll(c, patience).GetMsgList()), c.Shutdown())
		time.Sleep(quiet) // 2.1.2 does not wait for the broker to store its offsets
		r.see("successor", bodies(poll(r.puller(), patience).GetMsgList()))
	},

	"poll-retry":         func(r *run) { pollAgain(r, consumer.WithMaxReconsumeTimes(2)) },
	"poll-retry-default": func(r *run) { pollAgain(r) },

	"pull": func(r *run) {
		r.fill("a", "b", "c")
		c, q := r.puller(), &queue{Topic: r.topic, BrokerName: "broker-a"}
		show := func(name string, res *primitive.PullResult) {
			r.see(name, res.Status, bodies(res.GetMessageExts()), len(res.GetMessages()), res.NextBeginOffset, res.MinOffset, res.MaxOffset)
		}
		show("Pull", must(c.Pull(ctx, 2)))
		show("Pull again", must(c.Pull(ctx, 2)))
		r.see("offsets", c.UpdateOffset(q, 2), must(c.CurrentOffset(q)), c.PersistOffset(ctx, r.topic))
		var res *primitive.PullResult
		within(chance, func() bool { // 2.1.2 persists only the queues that it has been given by now
			check(c.PersistOffset(ctx, r.topic))
			res = must(c.Pull(ctx, 2))
			return res.NextBeginOffset == 3
		})
		show("Pull after PersistOffset", res)
		show("PullFrom", must(c.PullFrom(ctx, q, 1, 1)))
		show("beyond the end", must(c.PullFrom(ctx, q, 100, 1)))
		r.see("bad arguments", errOf(c.PullFrom(ctx, nil, 0, 1)), errOf(c.PullFrom(ctx, q, -1, 1)), errOf(c.PullFrom(ctx, q, 0, 0)))
		r.see("Shutdown", c.Shutdown(), errOf(c.PullFrom(ctx, q, 0, 1)), c.Subscribe(r.topic, everything))
		time.Sleep(quiet)
		show("successor", must(r.puller().Pull(ctx, 2)))
	},

	"pull-nothing": func(r *run) {
		r.fill("m")
		c, q := must(rocketmq.NewPullConsumer(r.options()...)), &queue{Topic: r.topic, BrokerName: "broker-a"}
		check(c.Subscribe(r.topic, consumer.MessageSelector{Type: consumer.TAG, Expression: "other"}))
		check(c.Start())
		for offset, name := range []string{"no match", "at the end"} {
			res := must(c.PullFrom(ctx, q, int64(offset), 1))
			r.see(name, res.Status, len(res.GetMessages()), res.NextBeginOffset)
		}
	},

	"admin": func(r *run) {
		a, topic, broker := r.admin(), admin.WithTopicCreate(r.topic), admin.WithBrokerAddrCreate(r.brokers[0])
		count := func(limit time.Duration, n int) int {
			within(limit, func() bool { return len(r.queues(r.topic)) == n })
			return len(r.queues(r.topic))
		}
		r.see("missing topic", errOf(a.FetchPublishMessageQueues(ctx, r.topic)))
		r.see("created", a.CreateTopic(ctx, topic, broker), count(patience, 8), r.queues(r.topic)[7])
		r.see("listed", slices.Contains(must(a.FetchAllTopicList(ctx)).TopicList, r.topic))
		r.see("refused", a.CreateTopic(ctx, admin.WithTopicCreate("SCHEDULE_TOPIC_XXXX"), broker))
		send(r.producer(), r.topic, strings.Fields("one for each of the eight new queues")...)
		got := new(list[*received])
		c := r.consume(r.topic, everything, into(got))
		got.wait(1)
		group := must(a.GetAllSubscriptionGroup(ctx, r.brokers[0], chance)).SubscriptionGroupTable[r.group]
		r.see("group", group.GroupName, group.ConsumeEnable, group.RetryMaxTimes, group.RetryQueueNums, c.Shutdown())
		pull := r.puller(consumer.WithGroupName(r.unique("g")))
		r.see("fewer queues", a.CreateTopic(ctx, topic, broker, admin.WithReadQueueNums(2), admin.WithWriteQueueNums(2)),
			errOf(pull.PullFrom(ctx, &queue{Topic: r.topic, BrokerName: "broker-a", QueueId: 7}, 0, 1)), pull.Shutdown())
		r.see("deleted", a.DeleteTopic(ctx, admin.WithTopicDelete(r.topic)), count(chance, 0))
		r.see("Close twice", a.Close(), a.Close())
	},

	"logger": func(r *run) {
		l := new(logger)
		rlog.SetLogger(l)
		rlog.SetLogLevel("debug")
		r.see("output path", rlog.SetOutputPath("path"))
		rlog.Info("own", map[string]any{rlog.LogKeyConsumerGroup: "g"})
		r.see("calls", l.all())
		r.fill("m")
		r.read(1)
		r.see("the client logs there", len(l.wait(4)) > 3)
	},

	"resolvers": func(r *run) {
		r.fill("m")
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, r.servers[0]) }))
		defer web.Close()
		r.see("http", slices.Equal(primitive.NewHttpResolver(r.topic, web.URL).Resolve(), r.servers))
		try := func(name string, opt producer.Option) {
			p, err := rocketmq.NewProducer(opt, producer.WithInstanceName(r.unique("p")))
			if err == nil {
				check(p.Start())
				_, err = p.SendSync(ctx, r.message("m"))
			}
			r.see(name, err != nil)
		}
		try("domain fails", producer.WithNameServerDomain(web.URL))
		try("host name fails", producer.WithNameServer([]string{strings.Replace(r.servers[0], "127.0.0.1", "localhost", 1)}))
		r.see("consumer with a domain", bodies(r.watch(r.topic, everything, consumer.WithNameServerDomain(web.URL)).wait(1))[0])
		r.see("NewNamesrvAddr", len(must(primitive.NewNamesrvAddr(r.servers[0]+";"+r.servers[0]))), errOf(primitive.NewNamesrvAddr()))
	},

	"traces": func(r *run) {
		topic := r.topic + "_traces"
		r.create(r.topic, 1, 1)
		r.create(topic, 1, 1)
		p := r.producer(producer.WithTrace(&primitive.TraceConfig{TraceTopic: topic, GroupName: r.group, Access: primitive.Local, NamesrvAddrs: r.servers}))
		id := must(p.SendSync(ctx, r.message("m").WithKeys([]string{"key"}))).MsgID
		r.consume(r.topic, everything, into(new(list[*received])), consumer.WithTrace(&primitive.TraceConfig{TraceTopic: topic, Resolver: r.resolver()}))
		traces := r.watch(topic, everything)
		var kinds []string
		within(patience, func() bool {
			kinds = nil
			for record := range strings.SplitSeq(strings.Join(bodies(traces.all()), ""), "\x02") {
				if fields := strings.Split(record, "\x01"); slices.Contains(fields, id) {
					kinds = append(kinds, fields[0])
				}
			}
			return len(kinds) >= 3
		})
		r.see("records", sorted(kinds))
	},
}

func pollAgain(r *run, opts ...consumer.Option) {
	r.fill("m")
	r.create("%RETRY%"+r.group, 1, 1)
	c := r.puller(opts...)
	c.ACK(ctx, poll(c, patience), consumer.ConsumeRetryLater)
	var again []string
	for _, m := range poll(c, chance).GetMsgList() {
		again = append(again, fmt.Sprintf("%s %s:%d", m.Topic, m.Body, m.ReconsumeTimes))
	}
	r.see("again", again)
}

func (r *run) puller(opts ...consumer.Option) rocketmq.PullConsumer {
	c := must(rocketmq.NewPullConsumer(r.options(append(opts, consumer.WithPullBatchSize(32))...)...))
	check(c.Subscribe(r.topic, everything))
	check(c.Start())
	return c
}

// poll returns the next messages, or none if the limit passes.
func poll(c rocketmq.PullConsumer, limit time.Duration) (cr *consumer.ConsumeRequest) {
	if !within(limit, func() bool { cr, _ = c.Poll(ctx, time.Second); return cr != nil }) {
		return new(consumer.ConsumeRequest)
	}
	return cr
}

type logger struct{ list[string] }

func (l *logger) Debug(msg string, fields map[string]any) { l.add(fmt.Sprint("debug:", msg, fields)) }
func (l *logger) Info(msg string, fields map[string]any)  { l.add(fmt.Sprint("info:", msg, fields)) }
func (l *logger) Warning(msg string, fields map[string]any) {
	l.add(fmt.Sprint("warning:", msg, fields))
}
func (l *logger) Error(msg string, fields map[string]any) { l.add(fmt.Sprint("error:", msg, fields)) }
func (l *logger) Fatal(msg string, fields map[string]any) { l.add(fmt.Sprint("fatal:", msg, fields)) }
func (l *logger) Level(level string)                      { l.add("level:" + level) }
func (l *logger) OutputPath(path string) error            { l.add("output:" + path); return nil }
