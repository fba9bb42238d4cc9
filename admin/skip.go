package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// SkipResult describes a message that [Client.SkipMessage] has made a dead letter.
type SkipResult struct {
	ID    string
	Owner string // the client id of the member that had the queue, or ""
	Note  string // what else the skip causes, in sentences for people; may be empty
}

// skipTimeout is longer than the 10 s for which brokers wait for a member.
const skipTimeout = 12 * time.Second

// SkipMessage makes the message that holds up a queue a dead letter of the group, and lets the group
// continue after it. Pass the queue and the offset from [Client.Diagnose]. If the group is not at that
// message any more, nothing is changed, and the error is [rocketmq.ErrNotFound].
//
// A running member of this SDK that has handlers does this itself. Skipping a failing message repeats no
// other. Skipping one whose handler hangs cancels all calls for the queue, and their messages
// come again; a consumer.Pop cancels only that call. An ordered queue then continues only when that
// handler has returned.
//
// For other members and for offline groups, SkipMessage stores the dead letter and moves the offset as
// [Client.ResetOffset] does. The error is [rocketmq.ErrUnsupported] if such members are online at a
// broker before 5.2 or use POP, for broadcasting groups, for those that follow lite topics, and for groups without retry queues.
func (a *Client) SkipMessage(ctx context.Context, group string, q rocketmq.Queue, offset int64) (SkipResult, error) {
	return a.skip(ctx, group, q, offset, (*skipping).blocking)
}

// A skipWay skips the message, given the members that are online.
type skipWay func(s *skipping, ctx context.Context, conns []Connection) (SkipResult, error)

func (a *Client) skip(ctx context.Context, group string, q rocketmq.Queue, offset int64, way skipWay) (SkipResult, error) {
	if q.Topic == "" || q.Broker == "" || q.ID < 0 || offset < 0 {
		return SkipResult{}, invalid("to skip a message, name its topic, broker, queue and offset")
	}
	rt, brokers, err := a.groupBrokers(ctx, group)
	if err != nil {
		return SkipResult{}, err
	}
	if _, known := brokers[q.Broker]; !known {
		return SkipResult{}, notFound("no broker %s is registered with the name servers", q.Broker)
	}
	q.Topic = rt.Unwrap(q.Topic)
	done, err := onMasters(ctx, rt, "skipping a message of group "+group, brokerSet{q.Broker: brokers[q.Broker]},
		func(ctx context.Context, _, addr string) ([]SkipResult, error) {
			r, err := (&skipping{a, rt, addr, group, q, offset}).run(ctx, way)
			return []SkipResult{r}, err
		})
	if err != nil {
		return SkipResult{}, err
	}
	return done[0], nil
}

// skipping is a call of SkipMessage at the master of the queue.
type skipping struct {
	a           *Client
	rt          *client.Runtime
	addr, group string
	queue       rocketmq.Queue
	offset      int64
}

func (s *skipping) run(ctx context.Context, way skipWay) (SkipResult, error) {
	conns, err := connectionsOf(ctx, s.rt, s.addr, s.group)
	if err != nil {
		return SkipResult{}, err
	}
	if len(conns) > 0 && conns[0].Broadcasting {
		return SkipResult{}, fmt.Errorf("a broadcasting group has no dead letters; to go past the message, reset the group's offset in its queue: %w", rocketmq.ErrUnsupported)
	}
	g, found, err := groupAt(ctx, s.rt, s.addr, s.rt.Wrap(s.group))
	if err != nil {
		return SkipResult{}, fmt.Errorf("reading the settings of the group: %w", err)
	}
	if parent := g.Attributes[wire.AttrLiteParent]; parent != "" {
		return SkipResult{}, liteError{s.group, s.rt.Unwrap(parent), liteOffsets}
	}
	if found && g.RetryQueues <= 0 { // brokers then confirm a dead letter without storing it
		return SkipResult{}, fmt.Errorf("the group has retryQueueNums=%d, so the broker would drop the message; set it to 1 and skip again: %w", g.RetryQueues, rocketmq.ErrUnsupported)
	}
	return way(s, ctx, conns)
}

// blocking skips the message if it holds up its queue.
func (s *skipping) blocking(ctx context.Context, conns []Connection) (SkipResult, error) {
	members, _ := collect(ctx, conns, func(ctx context.Context, c Connection) ([]memberState, error) {
		return []memberState{askMember(ctx, s.rt, s.group, c, false)}, nil
	})
	for _, m := range members {
		for _, r := range m.reports {
			if r.OffsetID != "" && r.Offset == s.offset && reportedQueue(s.rt, r) == s.queue {
				return s.byMember(ctx, m, r)
			}
		}
	}
	owner := ownerOf(members, s.queue)
	if owner != nil && owner.reporting {
		return SkipResult{}, s.notBlocking()
	}
	for _, m := range members {
		switch {
		case owner != nil:
		case m.Err != nil:
			return SkipResult{}, fmt.Errorf("member %s may have the queue, but cannot be asked: %w", m.ClientID, m.Err)
		case !m.popping() || !m.subscribes(s.queue.Topic):
		case m.reporting:
			return SkipResult{}, s.notBlocking()
		default:
			return SkipResult{}, fmt.Errorf("member %s uses POP and cannot skip; the message becomes a dead letter after the group's retries, "+
				"and an ordered group goes past it if you reset its offset in that queue: %w", m.ClientID, rocketmq.ErrUnsupported)
		}
	}
	return s.byReset(ctx, owner)
}

// committed returns the group's offset. Without one, a group reads its retries from the first.
func (s *skipping) committed(ctx context.Context) (at int64, known bool, err error) {
	group, topic, id := s.rt.Wrap(s.group), s.rt.Wrap(s.queue.Topic), int32(s.queue.ID)
	at, known, err = offsetAt(ctx, s.rt, s.addr, group, topic, id)
	if err != nil || known || topic != wire.RetryTopic(group) {
		return at, known, err
	}
	at, _, err = queueStart(ctx, s.rt, s.addr, topic, id)
	return at, err == nil, err
}

func (s *skipping) notBlocking() error {
	return notFound("the message at offset %d does not hold up queue %d of %s; nothing was changed", s.offset, s.queue.ID, s.queue.Topic)
}

// byMember sends the request that only members with reports understand. Others would call their handler.
func (s *skipping) byMember(ctx context.Context, m memberState, r wire.QueueReport) (SkipResult, error) {
	result := SkipResult{ID: r.ID, Owner: m.ClientID}
	if r.Reason == string(rocketmq.StuckPostponed) {
		result.Note = "The message has not failed. Its handler has postponed it, and will probably postpone the next one, too."
	} else if r.Reason == string(rocketmq.StuckHandler) || millis(r.BusyFor) > time.Second {
		result.Note = "The queue's running calls are cancelled, and their messages come again."
		if m.Ordered {
			result.Note += " The queue continues only when the handler has returned; if it ignores its context, restart the process."
		}
	}
	if s.a.dryRun {
		return result, nil
	}
	f, err := s.rt.CallWithin(ctx, max(s.rt.RequestTimeout(), skipTimeout), s.addr, &wire.Command{
		Code: wire.ReqConsumeMessageDirectly, Ext: &wire.ConsumeDirectlyRequest{
			Group: s.rt.Wrap(s.group), ClientID: m.ClientID, MsgID: r.OffsetID, Topic: r.Topic, Skip: true, SkipOffset: r.Offset,
		},
	})
	if err != nil {
		return result, fmt.Errorf("member %s: %w", m.ClientID, err)
	}
	var answer struct{ Remark string }
	if json.Unmarshal(f.Body, &answer) != nil || answer.Remark != wire.RemarkSkipped {
		return result, fmt.Errorf("the broker does not pass on skips, so the member has called its handler once more; upgrade the broker, or stop the consumers and skip again: %w", rocketmq.ErrUnsupported)
	}
	return result, nil
}

// byReset stores the dead letter and moves the offset. owner may be nil.
func (s *skipping) byReset(ctx context.Context, owner *memberState) (result SkipResult, err error) {
	at, known, err := s.committed(ctx)
	if err != nil {
		return result, err
	}
	if owner != nil {
		result.Owner = owner.ClientID
		result.Note = "The member continues after its next pull, which can take a minute, and may repeat later messages. Restart it if its handler hangs or its cache is full."
		if !owner.Ordered && owner.Mode == "push" {
			result.Note = "The member continues after its next pull, which can take a minute, and repeats the later messages. A call that hangs keeps its thread. Restart the member if that was its last one, or its cache is full."
		}
		if first, held := firstUnfinished(owner.states[s.queue]); held && known && first < at {
			return result, notFound("the group has been moved to offset %d, but member %s is still at %d; restart it", at, owner.ClientID, first)
		} else if held {
			at, known = first, true
		}
	}
	if known && at < s.offset && owner == nil {
		return result, notFound("the group is only at offset %d of queue %d of %s; nothing was changed. "+
			"If the message at offset %d ends the process of its consumers, stop them and use rmq msg skip --ahead, or SkipAhead. "+
			"A Pop with InOrder ignores that, so skip the earlier messages first", at, s.queue.ID, s.queue.Topic, s.offset)
	}
	if !known || at != s.offset {
		return result, s.notBlocking()
	}
	m, err := s.a.messageAt(ctx, s.queue, s.offset)
	if err != nil {
		return result, err
	}
	result.ID = m.ID
	if list, _ := s.finished(ctx, at); owner == nil && !list.IsEmpty() { // It only adds a note.
		result.Note = "Later messages that were finished, or skipped ahead, come again. For a stopped group, --ahead avoids that."
	}
	if err := s.checkMovable(ctx); err != nil || s.a.dryRun {
		return result, err
	}
	if err := s.storeDeadLetter(ctx, m); err != nil {
		return result, err
	}
	moved, err := s.a.ResetOffset(ctx, s.group, s.queue.Topic, rocketmq.AtOffset(s.offset+1), s.queue)
	switch {
	case err != nil && len(moved) == 0:
		err = fmt.Errorf("the dead letter is stored, but the offset has not moved: %w", err)
	case err != nil:
		err = fmt.Errorf("after storing the dead letter: %w", err)
	}
	return result, err
}

func (s *skipping) storeDeadLetter(ctx context.Context, m *rocketmq.MessageView) error {
	_, position, err := wire.ParseOffsetMsgID(m.OffsetID)
	if err != nil {
		return err
	}
	group, topic := s.rt.Wrap(s.group), s.rt.Wrap(m.Topic)
	req := &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: position, Group: group, DelayLevel: -1, OriginMsgID: m.ID, OriginTopic: topic, BrokerName: s.queue.Broker,
		HasMax: true, // old brokers fail without it
	}}
	if !view.BrokerCanCopy(m) { // a retry whose count is above its limit
		req = view.Copy(view.RecordOf(m, 0, m.Record.Flag), wire.SendRequest{
			Group: []byte(group), Topic: []byte(wire.RetryTopic(group)), BrokerName: []byte(s.queue.Broker), DefaultTopicQueues: 1, ReconsumeTimes: 2, MaxReconsumeTimes: 1,
		}, wire.PropRetryTopic, topic)
	}
	if _, err := request(ctx, s.rt, s.addr, req); err != nil {
		return fmt.Errorf("storing the dead letter: %w", err)
	}
	return nil
}

// checkMovable finds out whether the offset can be moved, before a dead letter exists. It asks for an
// offset that no queue has, because even a reset to where the group is makes members repeat messages.
func (s *skipping) checkMovable(ctx context.Context) error {
	_, err := s.a.reset(ctx, s.group, s.queue.Topic, []rocketmq.Queue{s.queue}, func(ctx context.Context, r *resetting, broker, addr string, ids []int32) error {
		r.to = rocketmq.AtOffset(math.MaxInt64)
		return r.move(ctx, broker, addr, ids)
	})
	switch {
	case errors.Is(err, errOnlyByTime):
		return fmt.Errorf("the members cannot skip, and the broker cannot move one queue while they run; stop them and skip again: %w", rocketmq.ErrUnsupported)
	case errors.Is(err, rocketmq.ErrOffset), refused(err, rocketmq.CodeSystemError) && !errors.Is(err, rocketmq.ErrNoPermission):
		return nil
	}
	return err
}
