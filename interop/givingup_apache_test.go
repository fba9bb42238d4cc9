//go:build interop

package interop

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	events "github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// This file has the trials of TestFailedMessagesAtApache in which no default may give up on a message, or take a wrong one for good.

func givingUpTrials(d *deployment) []namedTrial {
	all := append(copyTrials(d), []namedTrial{
		{"undecodable", kindsAt(d, asOrdered), (*trial).waitsAtUndecodable},
		{"fails twice", kindsAt(d, asBroadcast), (*trial).retriesBroadcast},
		{"GBK", kindsAt(d, asPush, asPop), (*trial).setsAsideGBK},
		{"odd tags", kindsAt(d, asPush), (*trial).routesOddTags},
		{"token", kindsAt(d, asPush), (*trial).hidesToken},
		{"no acknowledgement", kindsAt(d, asSimple), (*trial).leavesEmptyBodyUnacknowledged},
	}...)
	if d.port == grpcPort {
		all = append(all, namedTrial{"16 retries", []*path{asOrdered}, (*trial).refusesLowLimit})
	}
	return all
}

// restartTrials take as long as all others together.
func restartTrials(d *deployment) []namedTrial {
	if d.port != grpcPort {
		return nil
	}
	return []namedTrial{{"20 restarts", []*path{asOrdered}, (*trial).outlastsRestarts}}
}

// copyTrials are those in which a member cannot leave the copy of a message to the broker.
func copyTrials(d *deployment) []namedTrial {
	unordered, all := kindsAt(d, asPush, asPop), kindsAt(d, asPush, asOrdered, asPop)
	trials := []namedTrial{
		{"no retry queues at first", unordered, func(x *trial) { x.retriesWithQueues(0, false) }},
		{"no retry queues later", unordered, func(x *trial) { x.retriesWithQueues(0, true) }},
		{"8 retry queues later", unordered, func(x *trial) { x.retriesWithQueues(8, true) }},
		{"zero bytes", all, func(x *trial) { x.retriesEmptyBody(x.sendZeroBytes) }},
	}
	if d.port != remotingPort { // The proxy delivers no record without a body; see leavesEmptyBodyUnacknowledged.
		return trials
	}
	return append(trials, namedTrial{"no body", all, func(x *trial) { x.retriesEmptyBody(x.storeWithoutBody) }})
}

// storeRaw stores a message that our producer would refuse or change. Brokers do not check the messages of a batch.
func (x *trial) storeRaw(topic, tag, key string, body []byte) {
	x.Helper()
	properties := wire.Properties("TAGS\x01" + tag + "\x02KEYS\x01" + key + "\x02UNIQ_KEY\x01" + x.name + "-" + key + "\x02")
	_, err := x.d.admin.Do(x.ctx, usualBroker, admin.Request{
		Code: wire.ReqSendBatchMessage,
		Fields: map[string]string{
			"a": "raw", "b": topic, "c": "TBW102", "d": "4", "e": "0", "f": "0", "h": "0", "i": "WAIT\x01true\x02", "m": "true",
			"g": strconv.FormatInt(time.Now().UnixMilli(), 10),
		},
		Body: wire.AppendBatchItem(nil, 0, body, properties),
	})
	x.ok(err)
}

// storeWithoutBody stores a record that has no body.
func (x *trial) storeWithoutBody(topic string) { x.storeRaw(topic, "counted", "no-body", nil) }

// sendZeroBytes sends an empty body, which our producer compresses so that the record has one.
func (x *trial) sendZeroBytes(topic string) {
	x.sendTo(usualBroker, &rocketmq.Message{Topic: topic, Tag: "counted", Keys: []string{"zero-bytes"}, Body: []byte{}})
}

// awaitLetters waits until the group has n dead letters.
func (x *trial) awaitLetters(n int) (letters []*rocketmq.MessageView) {
	x.Helper()
	x.until("the dead letters are stored", func() bool {
		letters = x.letters()
		return len(letters) >= n
	})
	require.Len(x, letters, n)
	return letters
}

func attemptsOf(ms []*rocketmq.MessageView) (attempts []int) {
	for _, m := range ms {
		attempts = append(attempts, m.Attempt)
	}
	return attempts
}

// gbkOrder is what Java's getBytes() makes of an order on a Chinese Windows.
const gbkOrder = `{"id":"1001","cents":4200,"city":"` + "\xba\xbc\xd6\xdd" + `"}` + "\n"

// decodingOrders returns the options of a member that decodes JSON, and adds the messages that it can decode to an inbox.
func (x *trial) decodingOrders(in *inbox, kind string) memberOptions {
	type order struct {
		City string `json:"city"`
	}
	typed := consumer.Typed(func(ctx context.Context, _ *order, m *rocketmq.MessageView) error { return in.handle(ctx, m) })
	return memberOptions{topic: x.topic(kind), handleBatch: typed.Handle, subscribe: []consumer.SubscribeOption{consumer.Batch(1)}}
}

// waitsAtUndecodable holds up a key until a member can decode its first message.
func (x *trial) waitsAtUndecodable() {
	var counts outcomeCounts
	in := &inbox{x: x}
	o := x.decodingOrders(in, "FIFO")
	o.client = []rocketmq.Option{rocketmq.WithHooks(&counts)}
	strict := x.join(in, o)
	for _, body := range []string{gbkOrder, `{"city":"Paris"}`} {
		x.sendTo(usualBroker, &rocketmq.Message{Topic: o.topic, ShardingKey: "1001", Body: []byte(body)})
	}
	x.until("it has failed five times", func() bool { return counts[rocketmq.ConsumeRetry].Load() >= 5 })
	strict.stop()
	require.Empty(x, in.all())

	x.join(in, memberOptions{topic: o.topic})
	x.until("both have come", func() bool { return len(in.all()) == 2 })
	require.Equal(x, gbkOrder, string(in.all()[0].Body))
	require.Empty(x, x.letters())
}

func (x *trial) setsAsideGBK() {
	in := &inbox{x: x}
	o := x.decodingOrders(in, "NORMAL")
	x.join(in, o)
	x.sendTo(usualBroker, &rocketmq.Message{Topic: o.topic, Body: []byte(gbkOrder)})
	letter := x.awaitLetters(1)[0]
	require.Equal(x, gbkOrder, string(letter.Body))
	require.Empty(x, in.all())
	if !x.d.usesGRPC(x.path) { // It cannot pass on a reason.
		require.Contains(x, letter.DeadLetterReason(), "UTF-8")
	}
}

func (x *trial) retriesBroadcast() {
	tt := x.timetable([]int{1, 5})
	tt.silent = true
	tt.start(usualBroker)
	tt.check(2) // The cluster is busy.
}

// setRetryQueues gives the group three attempts and a retryQueueNums, as only Apache's tools can.
func (x *trial) setRetryQueues(topic string, n int32) {
	group := wire.NewSubscriptionGroup(x.name)
	group.RetryQueues, group.RetryMaxTimes = n, 2
	for _, q := range x.queues(topic) {
		if q.ID == 0 {
			_, err := x.d.admin.Do(x.ctx, q.Broker, admin.Request{Code: wire.ReqUpdateAndCreateSubscriptiongroup, Body: group.AppendJSON(nil)})
			x.ok(err)
		}
	}
}

// retriesWithQueues sets retryQueueNums before the group's first start, or later, when its retry topic has one queue.
func (x *trial) retriesWithQueues(queues int32, later bool) {
	o, calls := memberOptions{topic: x.topic("NORMAL")}, &inbox{x: x}
	pulls := x.path == asPush && !x.d.usesGRPC(x.path)
	if brokerCounts := pulls && later; !brokerCounts { // The member may not read the group's limit, or have an old one.
		o.attempts = 3
	}
	if !later {
		x.setRetryQueues(o.topic, queues)
	}
	x.joinWith(func(_ context.Context, m *rocketmq.MessageView) error {
		calls.add(m)
		if m.Attempt == 1 {
			return errFailed // Without a due time, the broker could make the copy.
		}
		return consumer.RetryAfter(time.Second, errFailed)
	}, o)
	if later {
		if pulls {
			x.until("the retry topic exists", func() bool {
				_, err := x.d.admin.Route(x.ctx, "%RETRY%"+x.name)
				return err == nil
			})
		}
		x.setRetryQueues(o.topic, queues)
	}
	ms := numbered(o.topic, 0, 6)
	x.sendTo(usualBroker, ms...)
	x.until("each message has had three calls", func() bool { return len(calls.all()) >= 3*len(ms) })
	if queues == 0 && x.d.port == grpcPort {
		// The proxy asks the broker for the dead letter, and acknowledges the message although the broker stores nothing.
		time.Sleep(10 * lull)
		require.Empty(x, x.letters(), "Apache has stored these dead letters, so PROMISES.md is out of date")
		return
	}
	if queues == 0 && !later && x.d.column == leastRights {
		// Without a retry queue the member has to send to the dead-letter topic, which is forbidden. So it keeps the
		// messages until an operator follows its warning.
		x.until("a copy is refused", x.storedAgain.Load)
		x.ok(x.d.admin.UpdateTopic(x.ctx, "%RETRY%"+x.name, admin.TopicChange{ReadQueues: 1, WriteQueues: 1}))
	}
	require.ElementsMatch(x, labelsOf(ms), x.deadLetters(len(ms)))
	require.ElementsMatch(x, slices.Repeat([]int{1, 2, 3}, len(ms)), attemptsOf(calls.all()))
}

// retriesEmptyBody fails a message with an empty body until it is a dead letter, and resends that.
func (x *trial) retriesEmptyBody(store func(topic string)) {
	var repaired atomic.Bool
	calls, in := &inbox{x: x}, &inbox{x: x}
	o := memberOptions{topic: x.topic("NORMAL"), attempts: 3}
	x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
		if repaired.Load() {
			return in.handle(ctx, m)
		}
		calls.add(m)
		return consumer.RetryAfter(time.Second, errFailed)
	}, o)
	store(o.topic)
	letter := x.awaitLetters(1)[0]
	require.Equal(x, []int{1, 2, 3}, attemptsOf(calls.all()))
	require.Empty(x, letter.Body)
	require.Equal(x, "counted", letter.Tag)

	repaired.Store(true)
	resent, err := x.d.admin.Resend(x.ctx, x.name)
	if x.d.usesGRPC(x.path) && x.path.keepsOrder() {
		require.ErrorIs(x, err, rocketmq.ErrUnsupported)
		return
	}
	x.ok(err)
	require.Len(x, resent, 1)
	x.until("it has come again", func() bool { return len(in.all()) > 0 })
	require.Empty(x, in.all()[0].Body)
	require.Equal(x, o.topic, in.all()[0].Topic)
}

// leavesEmptyBodyUnacknowledged acknowledges nothing. An empty body from our producer must come again. A record without a
// body shows two faults of Apache: its broker does not deliver that a second time, and its proxy not even once.
func (x *trial) leavesEmptyBodyUnacknowledged() {
	topic := x.topic("NORMAL")
	x.storeWithoutBody(topic)
	x.sendZeroBytes(topic)
	c, err := consumer.NewSimple(x.subscriber(), x.name, consumer.FromTopic(topic, selector.All()), x.fromFirst())
	x.ok(err)
	defer func() { x.ok(c.Close(context.Background())) }()
	deliveries := map[string]int{}
	for deliveries["zero-bytes"] < 4 {
		got, err := c.Receive(x.ctx, 8, 10*time.Second)
		x.ok(err)
		for _, r := range got {
			deliveries[r.Keys[0]]++
		}
	}
	want := 1
	if x.d.usesGRPC(x.path) {
		want = 0
	}
	require.Equal(x, want, deliveries["no-body"], "Apache has changed")
}

// outlastsRestarts restarts an ordered member more often than a default group has attempts, while its handler fails.
func (x *trial) outlastsRestarts() {
	ctx, cancel := context.WithTimeout(x.Context(), 10*time.Minute) // A restart waits for two polls.
	x.Cleanup(cancel)
	x.ctx = ctx
	o := memberOptions{topic: x.topic("FIFO")}
	ms := keyed(numbered(o.topic, 0, 2), 1)
	x.sendTo(usualBroker, ms...)
	for range 20 {
		failed := &inbox{x: x}
		m := x.joinWith(func(_ context.Context, m *rocketmq.MessageView) error {
			failed.add(m)
			return errFailed
		}, o)
		failed.expect(ms[0])
		x.ok(m.Close(x.ctx))
	}
	in := &inbox{x: x}
	x.join(in, o)
	in.expect(ms...)
	in.requireOrder()
	require.Greater(x, in.all()[0].Attempt, 20)
	require.Empty(x, x.letters())
}

func (x *trial) refusesLowLimit() {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Ordered: new(true), MaxRetries: new(16)}))
	o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
	_, err := x.run(x.member(in.handle, o))
	require.ErrorIs(x, err, rocketmq.ErrUnsupported)
	require.ErrorContains(x, err, "--max-retries")
	o.attempts = 5
	x.join(in, o)
}

// sendsZeroValue has an event that is encoded as no bytes, like a protocol buffer with only zero values.
func (x *trial) sendsZeroValue(join javaJoiner) {
	counted := events.Type[string]{
		Topic: x.topic("NORMAL"), Tag: "counted",
		Marshal: func(any) ([]byte, error) { return nil, nil },
		Unmarshal: func(body []byte, v any) error {
			*v.(*string) = string(body)
			return nil
		},
	}
	in := &inbox{x: x}
	router := events.Router{counted.Handle(func(ctx context.Context, _ *string, m *rocketmq.MessageView) error { return in.handle(ctx, m) })}
	x.start(consumer.NewPush(x.subscriber(), x.name, router.Subscribe()))
	_, err := counted.Send(x.ctx, x.producer(), new(""))
	x.ok(err)
	x.until("the event has come", func() bool { return len(in.all()) > 0 })
	require.Empty(x, in.all()[0].Body)
	require.Equal(x, "0", join(x.name+"-java", counted.Topic).leaveAfter(x, 1)[0]["size"])
}

// routesOddTags has tags that no subscription can name, beside the tags that they would select as expressions.
func (x *trial) routesOddTags() {
	topic := x.topic("NORMAL")
	inboxes := map[string]*inbox{"*": {x: x}, "paid||refunded": {x: x}, "paid": {x: x}}
	router := events.Router{events.IgnoreOthers()}
	for tag, in := range inboxes {
		handle := func(ctx context.Context, _ *int, m *rocketmq.MessageView) error { return in.handle(ctx, m) }
		router = append(router, events.Type[int]{Topic: topic, Tag: tag}.Handle(handle))
	}
	x.start(consumer.NewPush(x.subscriber(), x.name, router.Subscribe()))
	for i, tag := range []string{"refunded", "*", "paid||refunded", "paid"} {
		x.storeRaw(topic, tag, strconv.Itoa(i), []byte("1"))
	}
	for tag, in := range inboxes {
		x.until("the route of "+tag+" has its event", func() bool { return len(in.all()) > 0 })
	}
	x.lull()
	for tag, in := range inboxes {
		require.Len(x, in.all(), 1)
		require.Equal(x, tag, in.all()[0].Tag)
	}
	require.Empty(x, x.letters())
}

// hidesToken has a handler that returns the error of a request whose URL has a secret.
func (x *trial) hidesToken() {
	const secret = "s3cr3t"
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer receiver.Close()
	_, failure := receiver.Client().Get(receiver.URL + "/webhook?access_token=" + secret)
	require.ErrorContains(x, failure, secret)

	traces := x.topic("NORMAL")
	o := memberOptions{topic: x.topic("NORMAL"), attempts: 1, client: []rocketmq.Option{rocketmq.WithTrace(traces)}}
	x.joinWith(func(context.Context, *rocketmq.MessageView) error { return failure }, o)
	x.sendTo(usualBroker, numbered(o.topic, 0, 1)...)
	letter := x.awaitLetters(1)[0]
	require.NotContains(x, string(letter.Properties), secret)
	if !x.d.usesGRPC(x.path) {
		require.Contains(x, letter.DeadLetterReason(), "/webhook")
	}
	x.until("a trace has the error", func() (found bool) {
		for m, err := range x.d.admin.Read(x.ctx, traces, admin.Range{}) {
			if err != nil { // The topic is empty at first.
				return false
			}
			require.NotContains(x, string(m.Body)+string(m.Properties), secret)
			found = found || strings.Contains(string(m.Body), "webhook")
		}
		return found
	})
}
