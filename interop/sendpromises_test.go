package interop

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	onewayIsUnchecked = exempt("producer.Producer.SendOneway", "A refusal, for example of too long a delay, goes unnoticed", byOneway)
	onewayMayBeLost   = exempt("producer.Producer.SendOneway", "Use it only for messages that may be lost", byOneway)
)

// sendPromises are those of the guides and of the comments of producer and txn.
var sendPromises = []*pathPromise{
	{text: "A confirmed message is readable, whole, where its result says", check: (*trial).sentIsReadable, except: []exemption{
		grpcLacks("The proxy chooses the queue and does not name it", bySend, byConcurrentSends, bySendAsync, byAutoBatch, byLinger, bySendBatch, byTransaction).inPart(),
	}},
	{text: "A key has one queue, and keeps its order unless it has timers", check: (*trial).sentInOrder, except: []exemption{
		exempt("txn", "its message arrives after the next check", byTransaction).onlyAt(proxy),
		grpcLacks("the commits of a key may take effect in another order", byTransaction).onlyAt(atGRPCPort),
	}},
	{text: "A lite topic has one broker, which indexes it in order", check: (*trial).sentToLiteTopics, needs: liteTopics, except: []exemption{
		exempt("txn.Producer.Send", "A message with a lite topic is rocketmq.ErrInvalidMessage", byTransaction).inPart(),
	}},
	{text: "A send does not overtake asynchronous ones of its key", check: (*trial).sentAfterAsync, except: []exemption{
		exempt("txn.Producer", "its messages are not ordered relative to the messages of other producers", byTransaction),
	}},
	{text: "A selector or `To` chooses the queue", check: (*trial).sentToChosenQueue, except: []exemption{
		grpcLacks("choosing a queue: selectors and producer.To", sendPaths...).onlyAt(atGRPCPort),
	}},
	{text: "Added queues get messages", check: (*trial).sentToAddedQueues},
	{text: "A delay is kept, or the message is refused", check: (*trial).sentWithDelay},
	{text: "The largest body passes, and a larger one is refused", check: (*trial).sentLargest},
	{text: "A broker's lower limit of size fails only the messages above it", check: (*trial).sentBelowBrokersLimit,
		settings: smallMessages, except: []exemption{onewayIsUnchecked}},
	{text: "A compacted topic refuses messages without keys", check: (*trial).sentToCompacted, needs: attributes, except: []exemption{onewayIsUnchecked}},
	{text: "An invalid message and a missing topic are errors", check: (*trial).sentInvalid},
	{text: "Hooks and middleware see each message once", check: (*trial).sentIsObserved},
	{text: "Each message has what Java's consumers need for a trace", check: (*trial).sentIsTraceable, needs: since5, except: []exemption{
		grpcLacks("Messages that share a request lack the region that Java's remoting consumers need for a trace",
			byConcurrentSends, byAutoBatch, byLinger, bySendBatch),
	}},
	{text: "`Close` waits for sends, and refuses later ones", check: (*trial).sentBeforeClose},
	{text: "A send outlasts an outage within its timeout", check: (*trial).sentDuringOutage, except: []exemption{onewayMayBeLost}},
	{text: "A dead broker fails no send without a key", check: (*trial).sentPastDeadBroker, needs: testCluster, except: []exemption{onewayMayBeLost}},
	{text: "After a lost answer, all copies have the id of the result", check: (*trial).sentWithLostAnswers, needs: testCluster, except: []exemption{onewayMayBeLost}},
}

// topicFor creates a topic that takes messages of a type when they are sent on the trial's path.
func (x *trial) topicFor(kind string) string { return x.topic(x.typeFor(kind)) }

func (x *trial) typeFor(kind string) string {
	if x.path == byTransaction {
		return "TRANSACTION"
	}
	return kind
}

// stored waits until a topic has these messages. It must have no others.
func (x *trial) stored(topic string, want ...*rocketmq.Message) *inbox {
	x.Helper()
	in := x.storedAmongOthers(topic, want...)
	in.expect(want...)
	return in
}

// storedAmongOthers waits until a topic has these messages.
func (x *trial) storedAmongOthers(topic string, want ...*rocketmq.Message) (in *inbox) {
	x.Helper()
	x.until("the messages are stored", func() bool {
		in = &inbox{x: x}
		for m, err := range x.d.admin.Read(x.ctx, topic, admin.Range{}) {
			if !errors.Is(err, rocketmq.ErrNotFound) { // not yet
				x.ok(err)
				in.add(m)
			}
		}
		return len(without(labelsOf(want), in.labels())) == 0
	})
	return in
}

func (x *trial) sentIsReadable() {
	topic := x.topicFor("NORMAL")
	ms := described(numbered(topic, 0, 200))
	ms[20].Body = append(ms[20].Body, bytes.Repeat([]byte(" compress me"), 1000)...)
	ms[21].Body = append(ms[21].Body, bytes.Repeat([]byte(" compress me"), 100_000)...)
	var before []*rocketmq.Message
	for _, m := range ms {
		before = append(before, m.Clone())
	}
	receipts := x.sender(senderOptions{topic: topic}).mustSend(ms)
	require.Equal(x, before, ms, "a send does not change its message")
	in := x.stored(topic, ms...)
	in.requireWhole(ms)
	if x.path == byOneway { // it has no result
		return
	}
	for _, m := range in.all() {
		r := receipts[numberOf(m.Body)]
		queue := m.Queue
		if x.d.usesGRPC(x.path) {
			queue = rocketmq.Queue{Topic: topic, ID: -1}
		}
		require.Equal(x, []any{r.MessageID, r.Queue}, []any{m.ID, queue})
		if x.path != byTransaction { // its offset is chosen by the commit
			require.Equal(x, r.Offset, m.Offset)
		}
	}
}

func (x *trial) sentInOrder() {
	topic := x.topicFor("FIFO")
	ms := keyed(numbered(topic, 0, 420), 35)
	x.sender(senderOptions{topic: topic}).mustSend(ms)
	in, queues := x.stored(topic, ms...), x.queues(topic)
	in.requireWhole(ms)
	in.requireOrder()
	homes := map[string]rocketmq.Queue{}
	for _, m := range in.all() {
		if x.d.port == grpcPort { // the proxy has a hash of its own
			homes[m.ShardingKey] = cmp.Or(homes[m.ShardingKey], m.Queue)
			require.Equal(x, homes[m.ShardingKey], m.Queue)
			continue
		}
		i, err := selector.Hash().Select(m.Message(), queues, "")
		x.ok(err)
		require.Equal(x, queues[i], m.Queue)
	}
}

func (x *trial) sentAfterAsync() {
	topic := x.topicFor("FIFO")
	s, ms := x.sender(senderOptions{topic: topic}), keyed(numbered(topic, 0, 300), 3)
	var receipts [][]receipt
	for round := range slices.Chunk(ms, 15) {
		early := make([]receipt, 12)
		sendAsync(x.ctx, s.producer, round[:12], early, nil)
		receipts = append(receipts, early, s.begin(round[12:]))
	}
	x.ok(s.flush(x.ctx))
	x.allSent(slices.Concat(receipts...))
	x.stored(topic, ms...).requireOrder()
}

func (x *trial) sentToChosenQueue() {
	topic := x.topicFor("NORMAL")
	queues, ms := x.queues(topic), numbered(topic, 0, 40)
	last := selector.QueueFunc(func(_ *rocketmq.Message, queues []rocketmq.Queue, _ string) (int, error) { return len(queues) - 1, nil })
	s := x.sender(senderOptions{topic: topic, producer: []producer.Option{producer.WithSelector(last)}})
	s.mustSend(ms[:20])
	s.mustSend(ms[20:], producer.To(queues[0]))
	for _, m := range x.stored(topic, ms...).all() {
		want := queues[len(queues)-1]
		if numberOf(m.Body) >= 20 && s.producer != nil {
			want = queues[0]
		}
		require.Equal(x, want, m.Queue)
	}
}

// soonRefreshed lets a client see a change of a topic without a wait of 30 s.
var soonRefreshed = []rocketmq.Option{rocketmq.WithRouteRefresh(time.Second)}

func (x *trial) sentToAddedQueues() {
	topic := x.topicFor("FIFO")
	s := x.sender(senderOptions{topic: topic, client: soonRefreshed})
	var ms []*rocketmq.Message
	reachesAddedQueue := func() bool {
		more := keyed(numbered(topic, len(ms), len(ms)+8), 8)
		s.mustSend(more)
		ms = append(ms, more...)
		return slices.ContainsFunc(x.stored(topic, ms...).all(), func(m *rocketmq.MessageView) bool { return m.Queue.ID >= 2 })
	}
	require.False(x, reachesAddedQueue())
	x.resize(topic, 4)
	x.until("a message is in an added queue", reachesAddedQueue)
}

func (x *trial) sentWithDelay() {
	topic := x.topicFor("DELAY")
	ms := numbered(topic, 0, 40)
	for _, m := range ms {
		m.Delay = rocketmq.DelayLevel(1)
	}
	began := time.Now()
	receipts := x.sender(senderOptions{topic: topic}).send(ms)
	if x.path == byTransaction {
		x.allFailed(receipts, rocketmq.ErrInvalidMessage)
		return
	}
	x.allSent(receipts)
	for _, m := range x.stored(topic, ms...).all() {
		require.GreaterOrEqual(x, m.StoredAt.Sub(began), 900*time.Millisecond)
	}
}

func (x *trial) allFailed(receipts []receipt, want error) {
	x.Helper()
	for i, r := range receipts {
		require.ErrorIs(x, r.err, want, "send %d", i)
	}
}

func (x *trial) sentLargest() {
	topic := x.topicFor("NORMAL")
	s := x.sender(senderOptions{topic: topic, producer: []producer.Option{producer.WithCompression(producer.NoCompression)}})
	ms := numbered(topic, 0, 10)
	pad(ms[4], rocketmq.MaxBody)
	pad(ms[9], rocketmq.MaxBody+1)
	x.allFailed(s.send(ms[9:]), rocketmq.ErrTooLarge)
	s.mustSend(ms[:9])
	x.stored(topic, ms[:9]...).requireWhole(ms)
}

func (x *trial) sentBelowBrokersLimit() {
	topic := x.topicFor("NORMAL")
	ms := numbered(topic, 0, 500)
	for _, m := range ms {
		pad(m, 300)
	}
	const above = 250
	pad(ms[above], 100<<10)
	receipts := x.sender(senderOptions{topic: topic}).send(ms)
	require.ErrorIs(x, receipts[above].err, rocketmq.ErrInvalidMessage)
	x.allSent(slices.Delete(receipts, above, above+1))
	x.stored(topic, slices.Delete(ms, above, above+1)...)
}

func (x *trial) sentToCompacted() {
	topic := x.topicWith(map[string]string{"message.type": x.typeFor("NORMAL"), "cleanup.policy": "COMPACTION"})
	ms := numbered(topic, 0, 100)
	for i, m := range ms {
		if i%5 != 3 {
			m.Keys = []string{strconv.Itoa(i)}
		}
	}
	for i, r := range x.sender(senderOptions{topic: topic}).send(ms) {
		if ms[i].Keys == nil {
			require.ErrorIs(x, r.err, rocketmq.ErrInvalidMessage, "send %d", i)
		} else {
			require.NoError(x, r.err, "send %d", i)
		}
	}
}

func (x *trial) sentInvalid() {
	topic := x.topicFor("NORMAL")
	s := x.sender(senderOptions{topic: topic})
	x.allFailed(s.send([]*rocketmq.Message{{Topic: topic}}), rocketmq.ErrInvalidMessage)
	x.allFailed(s.send(numbered(topic+"-missing", 0, 3)), rocketmq.ErrTopicNotFound)
	ms := numbered(topic, 3, 6)
	s.mustSend(ms)
	x.stored(topic, ms...)
}

// sendCounter is a hook that counts successful sends.
type sendCounter struct{ atomic.Int32 }

func (c *sendCounter) OnSend(_ context.Context, s rocketmq.SendInfo) {
	if s.Err == nil && s.MessageID != "" {
		c.Add(1)
	}
}

func (x *trial) sentIsObserved() {
	topic := x.topicFor("NORMAL")
	var hooked sendCounter
	var wrapped atomic.Int32
	mark := producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			wrapped.Add(1)
			m = m.Clone()
			m.Tag = "marked"
			return next(ctx, m)
		}
	})
	s := x.sender(senderOptions{topic: topic, client: []rocketmq.Option{rocketmq.WithHooks(&hooked)}, producer: []producer.Option{mark}})
	ms := numbered(topic, 0, 100)
	s.mustSend(ms)
	require.EqualValues(x, len(ms), hooked.Load())
	require.EqualValues(x, len(ms), wrapped.Load())
	for _, m := range x.stored(topic, ms...).all() {
		require.Equal(x, "marked", m.Tag)
	}
}

func (x *trial) sentIsTraceable() {
	topic := x.topicFor("NORMAL")
	ms := numbered(topic, 0, 200)
	x.sender(senderOptions{topic: topic}).mustSend(ms)
	for _, m := range x.stored(topic, ms...).all() {
		require.Equal(x, "DefaultRegion", m.Properties.Get("MSG_REGION"), "message %s", m.Body)
	}
}

func (x *trial) sentBeforeClose() {
	topic := x.topicFor("NORMAL")
	s, ms := x.sender(senderOptions{topic: topic}), numbered(topic, 0, 100)
	receipts := s.begin(ms)
	x.ok(s.close(x.ctx))
	x.allSent(receipts)
	x.allFailed(s.send(numbered(topic, 100, 103)), rocketmq.ErrClosed)
	x.sender(senderOptions{topic: topic}) // behind the proxy, somebody must answer the checks
	x.stored(topic, ms...)
}

func (x *trial) sentDuringOutage() {
	topic, l := x.topicFor("FIFO"), x.link()
	s, ms := x.sender(senderOptions{topic: topic, client: l.options()}), keyed(numbered(topic, 0, 70), 7)
	s.mustSend(ms[:35])
	x.stored(topic, ms[:35]...)
	l.CutFor(2 * time.Second)
	s.mustSend(ms[35:])
	x.stored(topic, ms...)
}

func (x *trial) sentPastDeadBroker() {
	topic := x.topicFor("NORMAL")
	s, ms := x.sender(senderOptions{topic: topic}), numbered(topic, 0, 100)
	s.mustSend(ms[:50])
	x.stored(topic, ms[:50]...)
	x.d.cluster.Kill("broker-a")
	s.mustSend(ms[50:])
	x.d.cluster.Restart("broker-a")
	x.stored(topic, ms...)
}

func (x *trial) sentWithLostAnswers() {
	topic := x.topicFor("NORMAL")
	x.d.cluster.On(testbroker.SendMessage).Topic(topic).AfterApply().Times(2).Drop()
	ms := numbered(topic, 0, 100)
	receipts := x.sender(senderOptions{topic: topic, producer: []producer.Option{producer.WithAttemptTimeout(3 * time.Second)}}).mustSend(ms)
	for _, m := range x.stored(topic, ms...).all() {
		require.Equal(x, receipts[numberOf(m.Body)].MessageID, m.ID)
	}
}
