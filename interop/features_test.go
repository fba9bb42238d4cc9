package interop

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// features are the rows of the table of deployments. The row of a path says whether its promises apply.
var features = slices.Concat([]feature{
	{row: "`Ping`", check: (*trial).pings},
	{row: "Every way to send", check: (*trial).sends},
	{row: "Selectors and `To`", check: (*trial).choosesQueues, needs: withGRPC},
	{row: "`DelayFor`, `DeliverAt`", check: (*trial).timers},
	{row: "`Recall`", check: (*trial).recall},
	{row: "`Request` and reply", check: (*trial).requestReply},
	{row: "Sends go on when a topic shrinks", check: (*trial).shrink, slow: true},
	{row: "Transactions and their checks", check: (*trial).transactions},
	{row: "A commit is confirmed without a check", check: (*trial).confirmedCommit},
}, consumerRows(), []feature{
	{row: "`StartFrom(Earliest())`", check: (*trial).startsAtEarliest, needs: withGRPC},
	{row: "`Ordered` in a group that is not FIFO", check: (*trial).ordersAnyGroup, needs: withGRPC},
	{row: "Members learn of each other within seconds", check: (*trial).sharing},
	{row: "Retries come at once; undecodable messages", check: (*trial).retried},
	{row: "Tags after a member whose clock was ahead", check: (*trial).tags},
	{row: "Each broadcasting member gets all messages", check: (*trial).broadcast},
	{row: "`ByKey`: a key holds back no other", check: (*trial).byKey, limit: grpcLacks("With ByKey, a key holds back the other keys of its queue after at most 32 messages").inPart()},
	{row: "`Pop` extends the time of long calls", check: (*trial).popHandlers},
	{row: "`Pop` gives the rest back on `Close`", check: (*trial).popGivesBack},
	{row: "`Streams`: names are added, moved and removed", check: (*trial).followsNames},
	{row: "`Streams`: an exclusive name has one member", check: (*trial).takesNames},
	{row: "`Streams`: news on many names come at once", check: (*trial).hearsOfBursts},
	{row: "`Streams`: a wrong set-up is named", check: (*trial).namesSetting},
	{row: "`LitePull`: manual commits, `Seek`, given queues", check: (*trial).litePull},
	{row: "`Pull`", check: (*trial).pull},
	{row: "Topics with `queue.type=BatchCQ`", check: (*trial).packedBatches},
	// Apache's name server can miss where the queues are if a broker changes another topic at the same time.
	{row: "Static topics, also while queues move", check: (*trial).static, slow: true, alone: true,
		limit: grpcLacks("Do not use static topics: routes do not show them over gRPC, so the client cannot refuse them")},
	{row: "`admin`: `Read` and `Tail`", check: (*trial).adminReads},
	{row: "`admin`: topics, groups, lag, searches, resets", check: (*trial).adminManages},
	{row: "`admin`: `Resend`", check: (*trial).adminResends},
	{row: "A planned change of the master", check: (*trial).newMaster, alone: true},
	{row: "Master down: consumers read on, sends wait", check: (*trial).masterDown, alone: true},
})

func consumerRows() (rows []feature) {
	for _, on := range consumePaths {
		rows = append(rows, feature{row: on.name, check: func(x *trial) error { return x.starts(on) }})
	}
	return rows
}

func (x *trial) pings() error {
	cl := x.client(x.d.publisher)
	x.ok(cl.Ping(x.ctx))
	p, err := producer.New(cl, unhurried...)
	x.ok(err)
	x.send(p, numbered(x.topic("NORMAL"), 0, 1)...)
	return cl.Ping(x.ctx)
}

func (x *trial) sends() error {
	for _, x.path = range sendPaths {
		topic := x.topicFor("NORMAL")
		ms := numbered(topic, 0, 3)
		x.sender(senderOptions{topic: topic}).mustSend(ms)
		x.stored(topic, ms...)
	}
	return nil
}

func (x *trial) choosesQueues() error {
	topic := x.topic("NORMAL")
	first, ms := x.queues(topic)[0], numbered(topic, 0, 2)
	_, errTo := x.producer().Send(x.ctx, ms[0], producer.To(first))
	p, err := producer.New(x.client(x.d.publisher), append(slices.Clone(unhurried), producer.WithSelector(
		selector.QueueFunc(func(*rocketmq.Message, []rocketmq.Queue, string) (int, error) { return 0, nil })))...)
	if err == nil {
		_, err = p.Send(x.ctx, ms[1])
	}
	if err != nil {
		require.ErrorIs(x, errTo, rocketmq.ErrUnsupported)
		return err
	}
	x.ok(errTo)
	for _, m := range x.stored(topic, ms...).all() {
		require.Equal(x, first, m.Queue)
	}
	return nil
}

// delayed checks that messages arrive, and not before a time. Brokers round timers to a second.
func (x *trial) delayed(atLeast time.Duration, delays ...func() rocketmq.Delay) error {
	topic, p := x.topic("DELAY"), x.producer()
	ms := numbered(topic, 0, len(delays))
	began := time.Now()
	for i, m := range ms {
		m.Delay = delays[i]()
		if _, err := p.Send(x.ctx, m); err != nil {
			return err
		}
	}
	in := x.receive(topic)
	in.expect(ms...)
	for _, m := range in.all() {
		require.GreaterOrEqual(x, m.StoredAt.Sub(began), atLeast)
	}
	return nil
}

func (x *trial) timers() error {
	huge := &rocketmq.Message{Topic: x.topic("DELAY"), Body: make([]byte, rocketmq.MaxBody), Delay: rocketmq.DelayFor(2 * time.Second)}
	_, _ = rand.Read(huge.Body)
	_, err := x.producer().Send(x.ctx, huge)
	require.Error(x, err, "the broker would never deliver it")
	return x.delayed(time.Second,
		func() rocketmq.Delay { return rocketmq.DelayFor(2500 * time.Millisecond) },
		func() rocketmq.Delay { return rocketmq.DeliverAt(time.Now().Add(2500 * time.Millisecond)) })
}

func (x *trial) recall() error {
	topic, p := x.topic("DELAY"), x.producer()
	var toOneQueue []producer.SendOption
	if x.d.port != grpcPort {
		toOneQueue = append(toOneQueue, producer.To(x.queues(topic)[0]))
	}
	ms := keyed(numbered(topic, 0, 2), 1)
	ms[0].Delay, ms[1].Delay = rocketmq.DelayFor(8*time.Second), rocketmq.DelayFor(9*time.Second)
	sent, err := p.Send(x.ctx, ms[0], toOneQueue...)
	if err != nil {
		return err
	}
	if _, err := p.Recall(x.ctx, topic, sent.RecallHandle); err != nil {
		return err
	}
	_, err = p.Send(x.ctx, ms[1], toOneQueue...)
	x.ok(err)
	x.receiveInOrder(topic).expect(ms[1])
	return nil
}

func (x *trial) requestReply() error {
	topic, cl := x.topic("NORMAL"), x.subscriber()
	replies, err := producer.New(cl, unhurried...)
	x.ok(err)
	x.start(consumer.NewPush(cl, x.name, x.fromFirst(), consumer.Subscribe(topic, selector.All(),
		consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			reply, err := rocketmq.NewReply(m, append([]byte("re: "), m.Body...))
			if err == nil {
				_, err = replies.Send(ctx, reply)
			}
			assert.NoError(x, err)
			return nil
		}))))
	x.prepared = time.Now()
	reply, err := x.producer().Request(x.ctx, numbered(topic, 7, 8)[0])
	if err == nil {
		require.Equal(x, "re: 7", string(reply.Body))
	}
	return err
}

func (x *trial) shrink() error {
	topic := x.topic("FIFO")
	p := x.producer(producer.WithTimeout(time.Minute)) // the proxy keeps a route for 20 s or more
	ms := keyed(numbered(topic, 0, 28), 7)
	x.send(p, ms[:14]...)
	x.resize(topic, 1)
	later := x.send(p, ms[14:]...)
	if x.d.port == grpcPort { // results name no queue
		x.storedAmongOthers(topic, ms[14:]...)
		return nil
	}
	for _, sent := range later {
		require.Zero(x, sent.Queue.ID)
	}
	return nil
}

func (x *trial) transactor(topic string, check txn.Checker) *txn.Producer {
	p, err := txn.NewProducer(x.client(x.d.publisher), x.name, check, txn.WithTopics(topic), txn.WithProducer(unhurried...))
	x.ok(err)
	return p
}

func (x *trial) transactions() error {
	topic := x.topic("TRANSACTION")
	var outcomes, checked sync.Map // by id
	p := x.transactor(topic, func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		s, ok := outcomes.Load(half.TransactionID)
		if !ok {
			return txn.Unknown, nil
		}
		assert.Equal(x, []string{topic, half.ID}, []string{half.Topic, half.TransactionID})
		checked.Store(string(half.Body), nil)
		return s.(txn.State), nil
	})
	ms := numbered(topic, 0, 8)
	for i, m := range ms {
		outcome, lost := []txn.State{txn.Rollback, txn.Commit}[i/4], i%2 == 1
		res, err := p.Send(x.ctx, m, func(_ context.Context, tx txn.Tx) (txn.State, error) {
			if outcomes.Store(tx.ID, outcome); lost {
				return txn.Unknown, nil
			}
			return outcome, nil
		})
		require.ErrorIs(x, err, map[txn.State]error{txn.Rollback: txn.ErrRolledBack, txn.Unknown: txn.ErrUnknown}[res.State])
	}
	in := x.receive(topic)
	x.until("the lost rollbacks are checked", func() bool {
		_, first := checked.Load("1")
		_, second := checked.Load("3")
		return first && second
	})
	in.expect(ms[4:]...)
	return nil
}

func (x *trial) confirmedCommit() error {
	topic := x.topic("TRANSACTION")
	p := x.transactor(topic, func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
	m := numbered(topic, 0, 1)[0]
	res, err := p.Send(x.ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
	x.ok(err)
	if res.Unconfirmed == nil {
		x.receive(topic).expect(m)
	}
	return res.Unconfirmed
}

// handles runs a consumer until it has these messages. The error is that of its constructor or of Run.
func (x *trial) handles(in *inbox, ms []*rocketmq.Message, c runner, err error) error {
	if err != nil {
		return err
	}
	if _, err = x.run(c); err == nil {
		in.expect(ms...)
	}
	return err
}

func (x *trial) startsAtEarliest() error {
	o, ms := x.backlog(4)
	in := &inbox{x: x}
	c, err := consumer.NewPush(x.subscriber(), x.name, fromEarliest, in.subscribe(o.topic, selector.All()))
	return x.handles(in, ms, c, err)
}

func (x *trial) ordersAnyGroup() error {
	o, ms := x.backlog(4)
	in := &inbox{x: x}
	c, err := consumer.NewOrdered(x.subscriber(), x.name, x.fromFirst(), in.subscribe(o.topic, selector.All()))
	return x.handles(in, ms, c, err)
}

// committed returns the sum of the group's offsets in the queues of a topic.
func (x *trial) committed(topic string) (sum int) {
	lag, err := x.d.admin.Lag(x.ctx, x.name)
	x.ok(err)
	for _, q := range lag.Queues {
		if q.Queue.Topic == topic {
			sum += int(q.Offset)
		}
	}
	return sum
}

func (x *trial) sharing() error {
	topic, p, in := x.topic("NORMAL"), x.producer(), &inbox{x: x}
	queues := x.queues(topic)
	if x.d.port == grpcPort { // members own no queues
		c, err := consumer.NewPush(x.subscriber(), x.name, in.subscribe(topic, selector.All()), consumer.OnRebalance(func(context.Context, consumer.Rebalance) {}))
		return x.handles(in, nil, c, err)
	}
	join := func() (*consumer.Push, func()) {
		c, err := consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All()))
		return c, x.start(c, err)
	}
	// A member that is not told would look again after 20 s.
	owns := func(c *consumer.Push, n int) {
		began := time.Now()
		x.until("the queues are divided", func() bool {
			return len(slices.DeleteFunc(c.Health().Queues, func(q consumer.QueueHealth) bool { return q.Queue.Topic != topic })) == n
		})
		require.Less(x, time.Since(began), atOnce)
	}
	ms := numbered(topic, 0, 60)
	first, stop := join()
	x.send(p, ms[:20]...)
	second, _ := join()
	owns(first, len(queues)/2)
	owns(second, len(queues)/2)
	x.send(p, ms[20:40]...)
	stop()
	owns(second, len(queues))
	x.send(p, ms[40:]...)
	in.expect(ms...)
	return nil
}

var errFailed = errors.New("the handler fails")

// failsOnce returns a handler that fails for the first attempt of one message.
func failsOnce(body string) func(*rocketmq.MessageView) error {
	return func(m *rocketmq.MessageView) error {
		if string(m.Body) == body && m.Attempt == 1 {
			return consumer.RetryAfter(time.Second, errFailed)
		}
		return nil
	}
}

func (x *trial) retried() error {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 6)
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		switch body := string(m.Body); {
		case body == "4":
			return consumer.Undecodable(errFailed) // the consumer sends a copy itself
		case body == "5" || m.Attempt == 1:
			return consumer.RetryAfter(time.Second, errFailed)
		}
		return nil
	}}
	x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), consumer.WithMaxAttempts(2), in.subscribe(topic, selector.All())))
	began := time.Now()
	x.send(x.producer(), ms...)
	in.expect(ms[:4]...)
	require.Less(x, time.Since(began), atOnce, "the retry topic is known from the start")
	for _, m := range in.all() {
		require.Equal(x, []any{topic, 2}, []any{m.Topic, m.Attempt})
		if x.d.port != grpcPort { // that does not name the retry topic
			require.Equal(x, "%RETRY%"+x.name, m.Queue.Topic)
		}
	}
	require.ElementsMatch(x, []string{"4", "5"}, x.deadLetters(2))
	x.requireReasons(map[string]int{"4": 1, "5": 2})
	return nil
}

// moment returns a time after all earlier sends, and before all later ones.
func (x *trial) moment() time.Time {
	at := time.Now().Add(2 * time.Millisecond)
	x.until("the clock has moved", func() bool { return time.Since(at) > 2*time.Millisecond })
	return at
}

func (x *trial) tags() error {
	topic, former := x.topic("NORMAL"), x.operator()
	if x.d.port == grpcPort {
		former = admin.New(x.client(x.d.direct))
	}
	route, err := former.Route(x.ctx, topic)
	x.ok(err)
	tell := func(r admin.Request) {
		for _, b := range route.Brokers {
			_, err := former.Do(x.ctx, b.Addrs[0], r)
			x.ok(err)
		}
	}
	old := wire.TagSubscription(topic, "a")
	old.Version = time.Now().Add(time.Hour).UnixMilli()
	beat := wire.Heartbeat{ClientID: "former", Consumers: []wire.ConsumerData{{
		Group: x.name, ConsumeType: wire.ConsumePassively, Model: wire.Clustering, From: wire.FromFirstOffset, Subscriptions: []wire.Subscription{old},
	}}}
	tell(admin.Request{Code: wire.ReqHeartBeat, Body: beat.AppendJSON(nil)})
	in := &inbox{x: x}
	x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.Tags("a", "b"))))
	tell(admin.Request{Code: wire.ReqUnregisterClient, Fields: map[string]string{"clientID": "former", "consumerGroup": x.name}})
	ms := numbered(topic, 0, 12)
	for i, m := range ms {
		m.Tag = []string{"c", "b", "a"}[i/4]
	}
	x.send(x.producer(), ms...)
	in.expect(ms[4:]...)
	return nil
}

func (x *trial) broadcast() error {
	topic, inboxes := x.topic("NORMAL"), []*inbox{{x: x}, {x: x}}
	for _, in := range inboxes {
		c, err := consumer.NewPush(x.subscriber(), x.name, consumer.Broadcast(consumer.MemoryOffsets()), in.subscribe(topic, selector.All()))
		if err := x.handles(in, nil, c, err); err != nil {
			return err
		}
	}
	ms := numbered(topic, 0, 12)
	x.send(x.producer(), ms...)
	for _, in := range inboxes {
		in.expect(ms...)
	}
	return nil
}

func (x *trial) litePull() error {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 20)
	sent := x.send(x.producer(), ms...)
	c, err := consumer.NewLitePull(x.subscriber(), x.name, x.fromFirst(), consumer.WithManualCommit(), consumer.FromTopic(topic, selector.All()))
	if err != nil {
		return err
	}
	in := &inbox{x: x}
	for len(in.all()) < len(ms) {
		got, err := c.Poll(x.ctx)
		if err != nil {
			return err
		}
		in.add(got...)
	}
	in.expect(ms...)
	x.ok(c.Commit(x.ctx))
	require.Equal(x, len(ms), x.committed(topic))
	x.ok(c.Seek(x.ctx, sent[9].Queue, rocketmq.AtOffset(sent[9].Offset)))
	got, err := c.Poll(x.ctx)
	x.ok(err)
	require.Equal(x, sent[9].MessageID, got[0].ID)

	named, err := consumer.NewLitePull(x.subscriber(), x.name+"-b", x.fromFirst(), consumer.FromQueues(sent[0].Queue))
	x.ok(err)
	got, err = named.Poll(x.ctx)
	x.ok(err)
	require.Equal(x, sent[0].MessageID, got[0].ID)
	return nil
}

func (x *trial) pull() error {
	topic, p := x.topic("NORMAL"), x.producer()
	queues := x.queues(topic)
	q, ms := queues[len(queues)-1], numbered(topic, 0, 6)
	c, err := consumer.NewPull(x.subscriber(), x.name)
	if err != nil {
		return err
	}
	if _, _, err := c.Range(x.ctx, q); err != nil {
		return err
	}
	_, err = p.SendBatch(x.ctx, ms[:3], producer.To(q))
	x.ok(err)
	at := x.moment()
	_, err = p.SendBatch(x.ctx, ms[3:5], producer.To(q))
	x.ok(err)
	x.ok(c.Commit(x.ctx, q, 2))
	offset, found, err := c.Committed(x.ctx, q)
	require.Equal(x, []any{int64(2), true, nil}, []any{offset, found, err})
	x.until("the queue has all messages", func() bool {
		low, high, err := c.Range(x.ctx, q)
		x.ok(err)
		return low == 0 && high == 5
	})
	offset, err = c.SearchOffset(x.ctx, q, at)
	require.Equal(x, []any{int64(3), nil}, []any{offset, err})
	page, err := c.Pull(x.ctx, consumer.Request{Queue: q, Offset: 1, Max: 2})
	x.ok(err)
	require.Equal(x, []string{"1", "2"}, (&inbox{got: page.Messages}).labels())
	p.SendAsync(x.ctx, ms[5], func(_ rocketmq.SendResult, err error) { assert.NoError(x, err) }, producer.To(q))
	page, err = c.Pull(x.ctx, consumer.Request{Queue: q, Offset: 5, Wait: 20 * time.Second})
	x.ok(err)
	require.Equal(x, []string{"5"}, (&inbox{got: page.Messages}).labels())
	_, err = c.Pull(x.ctx, consumer.Request{Queue: q, Offset: 99})
	require.ErrorIs(x, err, rocketmq.ErrOffset)
	return nil
}

// pop receives and acknowledges messages until n have arrived.
func (x *trial) pop(group, topic string, n int) (*inbox, error) {
	c, err := consumer.NewSimple(x.subscriber(), group, x.fromFirst(), consumer.FromTopic(topic, selector.All()))
	x.ok(err)
	in := &inbox{x: x}
	for len(in.labels()) < n {
		got, err := c.Receive(x.ctx, 32, time.Minute)
		if err != nil {
			return nil, err
		}
		for _, m := range got {
			x.ok(m.Ack(x.ctx))
			in.add(m.MessageView)
		}
	}
	return in, nil
}

func (x *trial) packedBatches() error {
	if !x.d.packs {
		return errNotApplicable
	}
	topic := x.topicWith(map[string]string{"queue.type": "BatchCQ"})
	ms := numbered(topic, 0, 8)
	_, err := x.producer().SendBatch(x.ctx, ms)
	x.ok(err)
	in := &inbox{x: x, fail: failsOnce("3")}
	x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All())))
	in.expect(ms...)
	require.Len(x, in.all(), len(ms), "only the failed message is retried")
	in, err = x.pop(x.name+"-b", topic, len(ms))
	if !errors.Is(err, rocketmq.ErrUnsupported) {
		x.ok(err)
		in.expect(ms...)
	}
	return nil
}

func (x *trial) static() error {
	if x.d.staticTopic == nil {
		return errNotApplicable
	}
	if x.d.port == grpcPort {
		return errAvoid
	}
	topic := x.name + "-static"
	remap := x.d.staticTopic(x.tester.(*testing.T), topic)
	x.prepared = time.Now()
	in := &inbox{x: x, fail: failsOnce("3")}
	c, err := consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All()))
	x.ok(err)
	if _, err := x.run(c); err != nil {
		return err
	}
	p, ms := x.producer(), keyed(numbered(topic, 0, 56), 7)
	before := x.send(p, ms[:28]...)
	in.expect(ms[:28]...)
	remap()
	for i, sent := range x.send(p, ms[28:]...) {
		require.Equal(x, before[i].Queue, sent.Queue, "a key keeps its queue")
	}
	in.expect(ms...)
	x.name += "-b"
	late := x.receiveInOrder(topic)
	late.expect(ms...)
	late.requireOrder()
	read := &inbox{x: x}
	for m, err := range x.operator().Read(x.ctx, topic, admin.Range{}) {
		x.ok(err)
		read.add(m)
	}
	read.expect(ms...)
	return nil
}

func (x *trial) adminReads() error {
	topic, a := x.topic("NORMAL"), x.operator()
	ms := numbered(topic, 0, 9)
	for _, m := range ms[:8] {
		_, err := a.Send(x.ctx, m)
		x.ok(err)
	}
	tailed := &inbox{x: x}
	for m, err := range a.Tail(x.ctx, topic, admin.Range{From: rocketmq.Earliest()}) {
		if err != nil {
			return err
		}
		if tailed.add(m); len(tailed.all()) == 8 {
			x.send(x.producer(), ms[8])
		} else if len(tailed.all()) == 9 {
			break
		}
	}
	tailed.expect(ms...)
	read := &inbox{x: x}
	for m, err := range a.Read(x.ctx, topic, admin.Range{}) {
		x.ok(err)
		read.add(m)
	}
	read.expect(ms...)
	return nil
}

func (x *trial) adminManages() error {
	topic, a := x.topic("NORMAL"), x.operator()
	topics, err := a.Topics(x.ctx)
	if err != nil {
		return err
	}
	require.True(x, slices.ContainsFunc(topics, func(t admin.Topic) bool { return t.Name == topic }))
	_, err = a.Lag(x.ctx, x.name)
	require.ErrorIs(x, err, rocketmq.ErrNotFound)
	_, err = a.ResetOffset(x.ctx, x.name, topic, rocketmq.Earliest())
	x.ok(err)
	ms := numbered(topic, 0, 4)
	ms[1].Keys = []string{"order-17"}
	sent := x.send(x.producer(), ms...)[1]
	x.until("the lag and the index are complete", func() bool {
		lag, err := a.Lag(x.ctx, x.name)
		x.ok(err)
		found, _ := a.MessagesByKey(x.ctx, topic, "order-17", admin.Period{})
		return lag.Total() == 4 && len(found) == 1
	})
	m, err := a.MessageByID(x.ctx, topic, sent.MessageID)
	x.ok(err)
	require.Equal(x, "1", string(m.Body))
	_, err = a.SkipBacklog(x.ctx, x.name, topic)
	x.ok(err)
	require.Equal(x, 4, x.committed(topic))
	x.ok(a.DeleteGroup(x.ctx, x.name))
	x.ok(a.DeleteTopic(x.ctx, topic))
	return nil
}

func (x *trial) adminResends() error {
	topic := x.topic("NORMAL")
	var first sync.Once
	in := &inbox{x: x, fail: func(*rocketmq.MessageView) (err error) {
		first.Do(func() { err = consumer.DeadLetter(errFailed) })
		return err
	}}
	x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All())))
	m := numbered(topic, 0, 1)[0]
	x.send(x.producer(), m)
	x.deadLetters(1)
	x.prepared = time.Now()
	if _, err := x.operator().Resend(x.ctx, x.name); err != nil {
		return err
	}
	in.expect(m)
	return nil
}

func (x *trial) newMaster() error {
	if x.d.changeMaster == nil {
		return errNotApplicable
	}
	topic, p := x.topic("FIFO"), x.producer()
	ms, in := keyed(numbered(topic, 0, 42), 7), x.receiveInOrder(topic)
	x.send(p, ms[:21]...)
	in.expect(ms[:21]...)
	x.d.changeMaster(x.tester.(*testing.T))
	began := time.Now()
	x.send(p, ms[21:]...)
	in.expect(ms...)
	in.requireOrder()
	require.Less(x, time.Since(began), atOnce, "it took a periodic refresh")
	return nil
}

func (x *trial) masterDown() error {
	if x.d.stopMaster == nil {
		return errNotApplicable
	}
	topic, p := x.topic("NORMAL"), x.producer(producer.WithTimeout(100*time.Second))
	queues, err := p.Queues(x.ctx, topic)
	x.ok(err)
	ms := numbered(topic, 0, 13)
	x.send(p, ms[:12]...)
	restart := x.d.stopMaster(x.tester.(*testing.T))
	in := x.receive(topic)
	in.expect(ms[:12]...)
	p.SendAsync(x.ctx, ms[12], func(_ rocketmq.SendResult, err error) { assert.NoError(x, err) }, producer.To(queues[0]))
	restart()
	x.ok(p.Flush(x.ctx))
	in.expect(ms...)
	return nil
}
