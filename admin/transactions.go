package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// GivenUpTransaction is a transaction about which a broker has stopped asking, after transactionCheckMax
// checks or when it became older than fileReservedTime. Its message is not delivered, even if the producer's
// own transaction has been committed.
type GivenUpTransaction struct {
	ID            string // of its message
	Topic         string
	ProducerGroup string
	Broker        string
	OffsetID      string // of the copy in TRANS_CHECK_MAX_TIME_TOPIC
	SentAt        time.Time
	GivenUpAt     time.Time
}

// GivenUpTransactions returns the transactions of a topic, or with "" of all, that brokers have given up in a period,
// oldest first, without those that were rechecked or committed afterwards. It takes up to four requests for each. If limit is positive,
// it only looks at that many of the newest at each broker, and returns [ErrTooMany] with them if there are more.
//
// The user must be allowed to read TRANS_CHECK_MAX_TIME_TOPIC, and to search the half messages and the topics.
func (a *Client) GivenUpTransactions(ctx context.Context, topic string, p Period, limit int) ([]GivenUpTransaction, error) {
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, err
	}
	var cut atomic.Bool
	records, err := gatherMessages(ctx, "listing transactions that were given up", brokers, func(ctx context.Context, broker, addr string) ([]*record, error) {
		all, more, err := givenUpAt(ctx, rt, broker, addr, p, limit)
		if cut.CompareAndSwap(false, more); err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(all, func(r *record) bool { return topic != "" && r.Properties.Text(wire.PropRealTopic) != rt.Wrap(topic) })
		return collect(ctx, all, a.unlessRevived)
	})
	slices.SortFunc(records, (*record).compare)
	var all []GivenUpTransaction
	for _, r := range records {
		all = append(all, GivenUpTransaction{
			r.id(), rt.Unwrap(r.Properties.Text(wire.PropRealTopic)), rt.Unwrap(r.Properties.Text(wire.PropProducerGroup)),
			r.broker, r.offsetID(), time.UnixMilli(r.BornTime), time.UnixMilli(r.StoreTime),
		})
	}
	if err == nil && cut.Load() {
		err = ErrTooMany
	}
	return all, err
}

// givenUpAt returns the newest record of each transaction, without its body.
func givenUpAt(ctx context.Context, rt *client.Runtime, broker, addr string, p Period, limit int) (all []*record, more bool, _ error) {
	queues, err := queuesAt(ctx, rt, broker, addr, wire.TopicTranCheckMax)
	if err != nil || len(queues) == 0 || queues[0].lastStored.Before(p.From) {
		return nil, false, err
	}
	c := queues[0].cursor
	from, until := p.millis()
	if err := c.seek(ctx, rocketmq.AtTime(time.UnixMilli(from))); err != nil {
		return nil, false, err
	}
	if more = limit > 0 && c.end-c.next > int64(limit); more {
		c.next = c.end - int64(limit)
	}
	newest := map[string]*record{}
	for r, err := range inOrder(ctx, []*cursor{c}) {
		if err != nil {
			return nil, false, err
		}
		if r.StoreTime >= from && inNamespace(rt, r.Properties.Text(wire.PropRealTopic)) {
			r.Body, r.Topic, r.Properties = nil, slices.Clone(r.Topic), slices.Clone(r.Properties) // which frees the page
			newest[cmp.Or(r.id(), r.offsetID())] = r
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(newest)), func(r *record) bool { return r.StoreTime > until }), more, nil
}

// unlessRevived returns a transaction that was given up, unless it has a later half message or was committed.
// Apache's brokers go on checking a copy of the half message if the commit was for an earlier one.
func (a *Client) unlessRevived(ctx context.Context, r *record) ([]*record, error) {
	if r.id() == "" {
		return []*record{r}, nil
	}
	topics := []string{wire.TopicHalf, r.Properties.Text(wire.PropRealTopic)}
	if r.hasDelay() {
		topics = append(topics, wire.TopicSchedule, wire.TopicTimer)
	}
	copies, denied, err := a.copiesAt(ctx, r.broker, r.addr, topics, r.id())
	if slices.ContainsFunc(copies, func(c *record) bool { return !c.half() || c.PhyOffset > r.PhyOffset }) {
		return nil, nil
	}
	if err = cmp.Or(err, denied); err != nil {
		return nil, err
	}
	return []*record{r}, nil
}

func (r *record) half() bool { return string(r.Topic) == wire.TopicHalf }

func (r *record) givenUp() bool { return string(r.Topic) == wire.TopicTranCheckMax }

func (r *record) hasDelay() bool {
	return slices.ContainsFunc([]string{wire.PropDelay, wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs},
		func(name string) bool { return r.Properties.Text(name) != "" })
}

// RecheckTransaction makes the broker ask the producers again about a transaction of [Client.GivenUpTransactions].
// Their answer decides whether the message is delivered; after two calls it may be delivered twice. Apache's
// brokers give up again at once on a transaction that is older than their fileReservedTime.
//
// It is Java's resumeCheckHalfMessage, and needs the permission Update for the topic.
func (a *Client) RecheckTransaction(ctx context.Context, t GivenUpTransaction) error {
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return err
	}
	if _, ok := brokers[t.Broker]; !ok {
		return notFound("there is no broker %q", t.Broker)
	}
	return atMaster(ctx, rt, t.Broker, brokers[t.Broker], func(addr string) error {
		// Apache's brokers would make a half message of whatever is at the position.
		found, err := atOffsetID(ctx, rt, t.Broker, addr, rt.Wrap(t.Topic), t.OffsetID)
		if err != nil || !slices.ContainsFunc(found, (*record).givenUp) {
			return cmp.Or(err, notFound("broker %s has given up no transaction with the offset id %q", t.Broker, t.OffsetID))
		}
		return call(ctx, rt, addr, wire.ReqResumeCheckHalfMessage, wire.ExtFields{"topic": rt.Wrap(t.Topic), "msgId": t.OffsetID}, nil)
	})
}

// opsRead limits the search for the record that marks a half message as decided.
const opsRead = 20_000

// decided reports whether the broker has finished with a half message: it has been committed, rolled back, given up
// or replaced by a copy. known is false if that cannot be told.
func decided(ctx context.Context, rt *client.Runtime, half *record) (yes, known bool, _ error) {
	offset, _, err := offsetAt(ctx, rt, half.addr, wire.SystemGroupPrefix+"TRANS", wire.TopicHalf, half.QueueID)
	if err == nil && offset > half.QueueOffset {
		return true, true, nil
	}
	// That offset waits for the oldest undecided transaction, or for the next round of checks.
	queues, err := queuesAt(ctx, rt, half.broker, half.addr, wire.TopicOpHalf)
	if err != nil || len(queues) == 0 {
		return false, err == nil, unlessDenied(err)
	}
	c := queues[0].cursor
	if err := c.seek(ctx, rocketmq.AtTime(time.UnixMilli(half.StoreTime))); err != nil {
		return false, false, unlessDenied(err)
	}
	known, c.end = c.end-c.next <= opsRead, min(c.end, c.next+opsRead)
	wanted := strconv.FormatInt(half.QueueOffset, 10)
	for op, err := range inOrder(ctx, []*cursor{c}) {
		if err != nil {
			return false, false, unlessDenied(err)
		}
		if slices.Contains(strings.Split(string(op.Body), ","), wanted) {
			return true, true, nil
		}
	}
	return false, known, nil
}
