package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// record is a stored message and the server that has returned it.
type record struct {
	wire.Record
	broker, addr string
	lite         string // the lite topic in which QueueOffset counts, or ""
	damaged      bool   // its body does not match its checksum
}

// decodeRecords returns the messages in a response. For from, see [view.Read].
func decodeRecords(body []byte, from int64, broker, addr string) (records []*record, err error) {
	for d := view.Read(body, from); d.More(); {
		r := &record{broker: broker, addr: addr}
		if ok, err := d.Next(&r.Record); err != nil {
			return nil, err
		} else if ok {
			r.damaged = !view.Unpacked(r.SysFlag) && !r.CheckBody() // a batch has one checksum for all
			r.ReconsumeTimes = view.ReconsumeTimes(&r.Record)
			records = append(records, r)
		}
	}
	return records, nil
}

func (r *record) damage() error { return fmt.Errorf("message %s is %w", r.offsetID(), errDamaged) }

func (r *record) id() string { return r.Properties.Text(wire.PropUniqKey) }

func (r *record) offsetID() string {
	return string(wire.AppendOffsetMsgID(nil, r.StoreHost, r.PhyOffset))
}

// originID returns the offset id of the message that r is a retry of, or its own.
func (r *record) originID() string {
	return cmp.Or(r.Properties.Text(wire.PropOriginMessageID), r.offsetID())
}

// originTopic returns the topic to which a retry or dead letter was first sent, or "".
func (r *record) originTopic() string {
	origin := cmp.Or(r.Properties.Text(wire.PropMovedFrom), r.Properties.Text(wire.PropRetryTopic), r.Properties.Text(wire.PropDeadLetterTopic))
	if group, dead := strings.CutPrefix(r.destination(), wire.DLQPrefix); dead {
		return wire.PopNormalTopic(group, origin)
	}
	if wire.IsRetryTopic(r.destination()) {
		return origin
	}
	return ""
}

// popped reports whether r is a copy of a message that was received with POP.
func (r *record) popped() bool { return r.Properties.Text(wire.PropFirstPopTime) != "" }

// compare orders records by the time at which they were stored.
func (r *record) compare(o *record) int {
	return cmp.Or(cmp.Compare(r.StoreTime, o.StoreTime), strings.Compare(r.broker, o.broker), cmp.Compare(r.PhyOffset, o.PhyOffset),
		cmp.Compare(r.QueueOffset, o.QueueOffset)) // within a packed batch
}

// view returns a record as a consumer would see it. A body that cannot be decompressed stays as
// it is stored: such a message may be the one that somebody is looking for.
func (a *Client) view(r *record) *rocketmq.MessageView {
	rt := a.h.Runtime
	room := new(struct { // one allocation for most messages
		view rocketmq.MessageView
		id   [view.OffsetIDLen]byte
		key  [1]string
	})
	m, id, keys, stored := &room.view, room.id[:0], room.key[:0], string(r.Topic)
	m.Offset, m.Queue = r.QueueOffset, queueOf(rt, wire.MessageQueue{Topic: stored, Broker: r.broker, QueueID: r.QueueID})
	if m.Topic = m.Queue.Topic; r.lite != "" {
		m.Queue.Topic = wire.LightQueue(m.Topic, r.lite)
	}
	if h := view.Message(m, &r.Record, &id, &keys); h.RetryTopic != "" || wire.IsDLQTopic(stored) || r.waiting() {
		m.Topic = rt.Unwrap(cmp.Or(r.originTopic(), r.destination()))
	}
	if body, err := a.inflater.Inflate(r.Body, r.SysFlag); err == nil {
		m.Body = body
	} else {
		a.h.Logger.Warn("cannot decompress message, returning it as stored", "id", m.ID, "err", err)
	}
	return m
}

// waitingTopics returns the topics in which brokers keep messages until they are due or committed.
func waitingTopics() []string { return []string{wire.TopicSchedule, wire.TopicTimer, wire.TopicHalf} }

func (r *record) waiting() bool { return slices.Contains(waitingTopics(), string(r.Topic)) }

// destination returns the topic of a record, or that for which it is waiting.
func (r *record) destination() string {
	if r.waiting() {
		return r.Properties.Text(wire.PropRealTopic)
	}
	return string(r.Topic)
}

// Period is a span of time that includes both ends. A zero time leaves that end open.
type Period struct{ From, Until time.Time }

func (p Period) millis() (from, until int64) {
	until = math.MaxInt64
	if !p.Until.IsZero() {
		until = p.Until.UnixMilli()
	}
	return max(p.From.UnixMilli(), 0), until
}

// MessagesByKey returns the messages of a topic that have a key and were stored in a period,
// oldest first. If there is none, the error is [rocketmq.ErrNotFound]. It is [ErrTooMany] if a
// broker has more than about 1,000 or stored more than 64 at the same time, or if they have more
// than 64 MiB.
//
// If a broker has none in the topic, it returns those that were sent with a delay. Their Queue
// belongs to a system topic.
//
// The RocksDB index of Apache 5.5 is searched in spans of a few days, for which this package reads
// the broker's settings. For users who may not, it assumes the defaults and goes back one year.
// If the settings show that the index is off, the error is [rocketmq.ErrUnsupported].
//
// Brokers do not index the messages of a batch that they have stored as one record, in a topic
// with queue.type=BatchCQ. Use [Client.Read] to find those.
func (a *Client) MessagesByKey(ctx context.Context, topic, key string, p Period) ([]*rocketmq.MessageView, error) {
	if key == "" {
		return nil, invalid("the key is empty")
	}
	_, r, err := a.topicRoute(ctx, topic)
	if err != nil {
		return nil, err
	}
	records, err := gatherMessages(ctx, "searching topic "+topic, brokersOf(r), func(ctx context.Context, broker, addr string) ([]*record, error) {
		found, err := a.lookUp(ctx, search{broker: broker, addr: addr, topic: r.Topic, key: key}, p)
		if len(found) > 0 || err != nil {
			return found, err
		}
		return a.delayedWithKey(ctx, broker, addr, r.Topic, key, p)
	})
	if len(records) == 0 {
		return nil, cmp.Or(err, notFound("topic %s has no message with the key %q", topic, key))
	}
	slices.SortFunc(records, (*record).compare)
	var msgs []*rocketmq.MessageView
	size := 0
	for _, r := range slices.Backward(records) {
		if size >= maxFound {
			err = cmp.Or(err, ErrTooMany)
			break
		}
		if r.damaged {
			err = cmp.Or(err, r.damage())
			continue
		}
		m := a.view(r)
		msgs, size = append(msgs, m), size+len(m.Body)
	}
	slices.Reverse(msgs)
	return msgs, err
}

// delayedWithKey returns the messages with a key that were sent to a topic with a delay.
func (a *Client) delayedWithKey(ctx context.Context, broker, addr, topic, key string, p Period) ([]*record, error) {
	return collect(ctx, []string{wire.TopicSchedule, wire.TopicTimer}, func(ctx context.Context, waiting string) ([]*record, error) {
		found, err := a.lookUp(ctx, search{broker: broker, addr: addr, topic: waiting, key: key}, p)
		return slices.DeleteFunc(found, func(r *record) bool { return r.destination() != topic }), unlessDenied(err)
	})
}

// MessageByID returns the message with an id or offset id, see [rocketmq.MessageView]. If topic
// is empty, it searches all topics, which takes one request for each.
//
// It also finds messages that are delayed or whose transaction was not committed. Their Queue
// belongs to a system topic.
func (a *Client) MessageByID(ctx context.Context, topic, id string) (*rocketmq.MessageView, error) {
	r, err := a.find(ctx, topic, id)
	if err != nil {
		return nil, err
	}
	return a.view(r), nil
}

func (a *Client) find(ctx context.Context, topic, id string) (*record, error) {
	if id == "" {
		return nil, invalid("the message id is empty")
	}
	rt, brokers, err := a.allBrokers(ctx)
	if err == nil && topic != "" {
		_, _, err = a.topicRoute(ctx, topic)
	}
	if err != nil {
		return nil, err
	}
	found, err := gatherMessages(ctx, "searching for message "+id, brokers, func(ctx context.Context, broker, addr string) ([]*record, error) {
		return a.findAt(ctx, broker, addr, rt.Wrap(topic), id)
	})
	found = slices.DeleteFunc(found, func(r *record) bool {
		return !inNamespace(rt, r.destination()) || topic != "" && !r.belongsTo(rt.Wrap(topic))
	})
	if len(found) == 0 {
		return nil, cmp.Or(flatten(err), notFound("there is no message with the id %s", id))
	}
	first := slices.MinFunc(found, (*record).compare)
	if first.damaged {
		return nil, first.damage()
	}
	return first, nil
}

func (r *record) belongsTo(topic string) bool {
	return topic == string(r.Topic) || topic == r.destination() || topic == r.originTopic() ||
		r.givenUp() && topic == r.Properties.Text(wire.PropRealTopic)
}

// findAt searches one server. Both kinds of id look alike, so it tries both.
func (a *Client) findAt(ctx context.Context, broker, addr, topic, id string) ([]*record, error) {
	rt := a.h.Runtime
	found, viewErr := atOffsetID(ctx, rt, broker, addr, topic, id)
	if len(found) > 0 || tryAnother(viewErr) {
		return found, viewErr
	}
	topics := []string{topic}
	if topic == "" {
		all, err := topicsAt(ctx, rt, broker, addr)
		if err != nil {
			return nil, err
		}
		topics = nil
		for _, t := range all {
			if !t.System {
				topics = append(topics, rt.Wrap(t.Name))
			}
		}
	}
	found, denied, err := a.copiesAt(ctx, broker, addr, topics, id)
	if len(found) == 0 && err == nil {
		found, _, err = a.copiesAt(ctx, broker, addr, append(waitingTopics(), wire.TopicTranCheckMax), id)
	}
	if len(found) > 0 {
		return found, nil
	}
	return nil, cmp.Or(err, denied, viewErr)
}

// copiesAt returns the records with a message id in some topics of one server. It skips topics
// that the user may not read, and returns the error for one of them as denied.
func (a *Client) copiesAt(ctx context.Context, broker, addr string, topics []string, id string) (found []*record, denied, err error) {
	var once sync.Once
	found, err = collect(ctx, topics, func(ctx context.Context, topic string) ([]*record, error) {
		found, err := a.lookUp(ctx, search{broker: broker, addr: addr, topic: topic, key: id, byID: true}, Period{})
		if errors.Is(err, rocketmq.ErrNoPermission) {
			once.Do(func() { denied = err })
			return nil, nil
		}
		return slices.DeleteFunc(found, func(r *record) bool { return r.id() != id }), err
	})
	return found, denied, err
}

// refusedDamaged reports whether a broker has the message that was asked for, but cannot read it.
func refusedDamaged(err error) bool {
	return refused(err, rocketmq.CodeSystemError) && strings.Contains(err.Error(), wire.RemarkDamaged)
}

// atOffsetID returns the record with an offset id, if the server has it. The address in the id is
// never dialled: it may be out of date, and ids may come from strangers.
func atOffsetID(ctx context.Context, rt *client.Runtime, broker, addr, topic, id string) ([]*record, error) {
	_, position, err := wire.ParseOffsetMsgID(id)
	if err != nil || position < 0 {
		return nil, nil
	}
	f, err := request(ctx, rt, addr, &wire.Command{Code: wire.ReqViewMessageByID, Ext: &wire.ViewMessageRequest{Offset: position, Topic: topic}})
	switch {
	case refusedDamaged(err):
		return nil, fmt.Errorf("message %s is %w", id, errDamaged)
	case refused(err, rocketmq.CodeSystemError) && !errors.Is(err, rocketmq.ErrNoPermission): // nothing at this position
		return nil, nil
	case err != nil:
		return nil, err
	}
	found, _ := decodeRecords(f.Body, 0, broker, addr) // Apache's brokers return whatever bytes are there
	return slices.DeleteFunc(found, func(r *record) bool { return !strings.EqualFold(r.offsetID(), id) }), nil
}
