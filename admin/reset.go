package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// QueueOffset is the new offset of a group in a queue.
type QueueOffset struct {
	Queue  rocketmq.Queue
	Offset int64
}

// ResetOffset moves the offsets of a group in a topic, forwards or backwards, and returns
// the new ones. The group may be online or offline. It corresponds to
// DefaultMQAdminExt.resetOffsetByTimestamp with force.
//
// It moves all queues, unless some are given. As in [Range], their Topic is ignored, and an
// empty Broker stands for all brokers. An empty slice that is not nil, and the zero time, are
// [rocketmq.ErrInvalidOption]: they are more likely mistakes than requests to move everything.
//
// ResetOffset returns when the brokers have stored the offsets. A group that does not exist yet will start there,
// unless the brokers do not create groups (autoCreateSubscriptionGroup=false): then
// the error has the code [rocketmq.CodeGroupNotExist].
//
// Members that pull follow within 5 s, also if a queue is stuck, paused or not polled; those that pop or use gRPC
// follow with their next messages. At Apache 5.x, a queue without unfinished
// messages can take 20 s. These brokers announce a reset once, possibly to a member that has just left, so after a
// rebalance wait 20 s before you reset a running group. There, a consumer.Pop with InOrder repeats messages after a
// reset into the compaction log.
//
// If a broker calls the group offline while another lists members, ResetOffset waits for their heartbeat, for up to
// [rocketmq.WithRequestTimeout]. It logs a warning if it cannot tell them of the reset, or cannot find out whether there are any.
// If ctx ends first, it returns the stored offsets and an error.
//
// A group that follows lite topics is [rocketmq.ErrUnsupported]; use FollowFrom of consumer.Streams.
//
// [rocketmq.Latest] is the same as [rocketmq.StrictLatest]. The offset of
// [rocketmq.AtOffset] must exist in every queue that is moved. While the group is online,
// only brokers with useServerSideResetOffset, the default since 5.2, can set an offset or move single queues; at
// others the error is [rocketmq.ErrUnsupported]. Stop Java members before any reset at such a broker, because they
// may commit offsets past messages that they have not handled. The error is the same for a group that is
// online if the position is in a compacted topic, and older than the broker's commit log.
//
// Brokers before 5.1.1 move a group that is online to the message nearest to a time, which may be the last one before it.
//
// Apache's brokers since 5.2 announce the reset of a queue to only one member of a broadcasting
// group, unless they have useServerSideResetOffset=false. ResetOffset logs a warning then. Apache's
// proxy can drop the announcement for a client that pulls more than 32 queues; one that has not moved needs another reset.
func (a *Client) ResetOffset(ctx context.Context, group, topic string, to rocketmq.Position, queues ...rocketmq.Queue) ([]QueueOffset, error) {
	switch {
	case to.Kind() == rocketmq.PositionUnset:
		return nil, invalid("no position to reset to")
	case to.Kind() == rocketmq.PositionTime && to.Time().IsZero():
		return nil, invalid("the time to reset to is zero; for all messages, use rocketmq.Earliest")
	case queues != nil && len(queues) == 0:
		return nil, invalid("the list of queues is empty; to move all queues, omit it")
	}
	return a.reset(ctx, group, topic, queues, func(ctx context.Context, s *resetting, broker, addr string, ids []int32) error {
		if s.to = to; len(queues) > 0 {
			return s.moveEach(ctx, broker, addr, ids)
		}
		if to.Kind() == rocketmq.PositionOffset { // Apache's brokers accept one beyond the end
			err := unlessDenied(s.plan(ctx, broker, addr, ids))
			if s.done = nil; err != nil {
				return err
			}
		}
		return s.move(ctx, broker, addr, ids)
	})
}

// reset calls move for the chosen queues of each master, or for all that are readable.
func (a *Client) reset(ctx context.Context, group, topic string, chosen []rocketmq.Queue, move func(ctx context.Context, s *resetting, broker, addr string, ids []int32) error) ([]QueueOffset, error) {
	if err := wire.ValidateGroup(group); err != nil {
		return nil, invalid("%w", err)
	}
	rt, r, err := a.directRoute(ctx, topic, "moving offsets")
	if err != nil {
		return nil, err
	}
	if r.Static() {
		return nil, fmt.Errorf("%w: topic %s is static, and brokers reset such topics to wrong offsets; use Commit of consumer.Pull", rocketmq.ErrUnsupported, topic)
	}
	ids, brokers := map[string][]int32{}, brokerSet{}
	for _, q := range r.Readable {
		if (Range{Queues: chosen}).has(q.Broker, q.ID) {
			ids[q.Broker], brokers[q.Broker] = append(ids[q.Broker], q.ID), r.Brokers[q.Broker].Addrs
		}
	}
	for _, name := range r.Missing {
		if (Range{Queues: chosen}).reaches(name) {
			brokers[name] = nil
		}
	}
	for _, want := range chosen {
		mayBeMissing := slices.ContainsFunc(r.Missing, Range{Queues: []rocketmq.Queue{want}}.reaches)
		if !mayBeMissing && !slices.ContainsFunc(r.Readable, func(q client.Queue) bool { return Range{Queues: []rocketmq.Queue{want}}.has(q.Broker, q.ID) }) {
			return nil, notFound("topic %s has no readable queue %d on %s", topic, want.ID, cmp.Or(want.Broker, "any broker"))
		}
	}
	if len(brokers) == 0 {
		return nil, fmt.Errorf("topic %s is not readable: %w", topic, rocketmq.ErrNoQueue)
	}
	rounds := run.NewRounds[bool]()
	return onMasters(ctx, rt, "reset of group "+group+", topic "+topic, brokers, func(ctx context.Context, broker, addr string) ([]QueueOffset, error) {
		if err := a.refuseLite(ctx, rt, addr, group, liteOffsets); err != nil {
			return nil, err
		}
		s := &resetting{rt: rt, group: rt.Wrap(group), topic: r.Topic, public: rt.Unwrap(topic), route: r, rounds: rounds, dryRun: a.dryRun}
		s.toldAll, s.toldNone = new(atomic.Bool), new(atomic.Bool)
		attempt := func() error {
			s.done, s.checkOffsets = nil, run.OnceValue(func() error { return s.checkSetsOffsets(ctx, addr) })
			return move(ctx, s, broker, addr, ids[broker])
		}
		err := attempt()
		if err == nil && !a.dryRun {
			if err := s.moveMarks(ctx, addr); err != nil {
				a.h.Logger.Warn("the offsets are stored, but if the broker loses messages before them, the next member may skip new ones",
					"group", group, "broker", broker, "err", err)
			}
			const listStays = "the offsets are stored, but the next member may leave out messages that the last one has finished"
			if err := s.removeFinished(ctx, addr, ids[broker]); errors.Is(err, rocketmq.ErrNoPermission) {
				a.h.Logger.Warn(listStays, "group", group, "broker", broker, "err", err)
			} else if err != nil {
				return s.done, fmt.Errorf("%s: %w", listStays, err)
			}
		}
		if err == nil && s.toldNone.Load() {
			const untold = "the offsets are stored, but a running member may overwrite them"
			if err := s.tellStarting(ctx, addr, attempt); err != nil && ctx.Err() != nil {
				return s.done, fmt.Errorf("%s: %w", untold, context.Cause(ctx))
			} else if err != nil {
				a.h.Logger.Warn(untold+"; check them, and reset again if needed", "group", group, "broker", broker, "err", err)
			}
		}
		if err == nil && !a.dryRun && s.reachesOneMember(ctx, addr) {
			a.h.Logger.Warn("the group broadcasts, and the broker announces the reset of a queue to only one member; "+
				"set useServerSideResetOffset=false there", "group", group, "broker", broker)
		}
		return s.done, err
	})
}

// resetting is the state of a reset at one broker.
type resetting struct {
	rt                   *client.Runtime
	route                *client.Route
	rounds               *run.Rounds[bool] // of askMasters; the brokers share them
	group, topic, public string
	to                   rocketmq.Position
	dryRun               bool
	done                 []QueueOffset
	checkOffsets         func() error // checkSetsOffsets, once
	toldAll              *atomic.Bool // the broker has said that all members get the reset
	toldNone             *atomic.Bool // see commitOffline
}

func (s *resetting) queue(broker string, id int32) rocketmq.Queue {
	return rocketmq.Queue{Topic: s.public, Broker: broker, ID: int(id)}
}

// moveMarks lets the group's marks follow its offsets. The next member then notices if the broker loses messages
// before them, and does not go back to where the group was.
func (s *resetting) moveMarks(ctx context.Context, addr string) error {
	errs := run.EachLimited(ctx, maxParallel, s.done, func(ctx context.Context, moved QueueOffset) error {
		id := int32(moved.Queue.ID)
		mark, readErr := queueAt(s.rt, toolsAt(addr, s.topic, id)).MarkBefore(ctx, moved.Offset)
		// After a failed read the mark is 0, which removes the mark of the old offset.
		commitErr := queueAt(s.rt, client.Place{Addr: addr, Group: s.group, Topic: s.topic, ID: id}).CommitMark(ctx, mark)
		return cmp.Or(readErr, commitErr)
	})
	return cmp.Or(errs...)
}

// removeFinished makes the next member handle all messages from the new offsets on, also those that the last one has finished.
func (s *resetting) removeFinished(ctx context.Context, addr string, ids []int32) error {
	errs := run.EachLimited(ctx, maxParallel, ids, func(ctx context.Context, id int32) error {
		return queueAt(s.rt, client.Place{Addr: addr, Group: s.group, Topic: s.topic, ID: id}).RemoveFinished(ctx)
	})
	return cmp.Or(errs...)
}

// timestamp returns the position as INVOKE_BROKER_TO_RESET_OFFSET expects it.
func (s *resetting) timestamp() int64 {
	switch s.to.Kind() {
	case rocketmq.PositionEarliest:
		return 0
	case rocketmq.PositionTime:
		return max(s.to.Time().UnixMilli(), 0) // negative means the end
	}
	return -1
}

// moveEach leaves the broker's other queues alone. Only a reset to an offset can do that.
func (s *resetting) moveEach(ctx context.Context, broker, addr string, ids []int32) error {
	done, err := collectCommits(ctx, ids, func(ctx context.Context, id int32) ([]QueueOffset, error) {
		offset, err := s.target(ctx, broker, addr, id)
		if err != nil {
			return nil, err
		}
		one := *s
		one.to, one.done = rocketmq.AtOffset(offset), nil
		err = one.move(ctx, broker, addr, []int32{id})
		return one.done, err
	})
	s.done = append(s.done, done...)
	return err
}

// eachQueue calls f for queues, several at a time, and notes the offsets that it returns.
func (s *resetting) eachQueue(ctx context.Context, broker string, ids []int32, f func(ctx context.Context, id int32) (int64, error)) error {
	done, err := collectCommits(ctx, ids, func(ctx context.Context, id int32) ([]QueueOffset, error) {
		offset, err := f(ctx, id)
		if err != nil {
			return nil, fmt.Errorf("queue %d: %w", id, err)
		}
		return []QueueOffset{{s.queue(broker, id), offset}}, nil
	})
	s.done = append(s.done, done...)
	return err
}

// move resets queues at a broker. Unless the position is an offset, ids must be all its queues.
func (s *resetting) move(ctx context.Context, broker, addr string, ids []int32) error {
	if s.to.Kind() == rocketmq.PositionOffset {
		if err := s.checkOffsets(); err != nil {
			return err
		}
	}
	beforeLog, err := s.beforeLog(ctx, broker, addr, ids)
	if err == nil && beforeLog {
		err = s.checkOffline(ctx, addr)
	}
	switch {
	case err != nil:
		return err
	case s.dryRun:
		return s.plan(ctx, broker, addr, ids)
	case beforeLog:
		if err := s.endResets(ctx, addr, ids); err != nil {
			return err
		}
		return s.commitOffline(ctx, broker, addr, ids)
	}
	if s.to.Kind() != rocketmq.PositionOffset {
		return s.moveByTime(ctx, broker, addr, ids)
	}
	err = s.eachQueue(ctx, broker, ids, func(ctx context.Context, id int32) (int64, error) {
		// A broker that checkOffsets has misjudged treats this as a reset to the end without force.
		table, err := s.ask(ctx, addr, &wire.ResetOffsetRequest{
			Topic: s.topic, Group: s.group, Timestamp: -1, OneQueue: true, QueueID: id, Offset: s.to.Offset(),
		})
		if err == nil && table[wire.MessageQueue{Topic: s.topic, Broker: broker, QueueID: id}] != s.to.Offset() {
			err = errOnlyByTime
		}
		return s.to.Offset(), err
	})
	if s.offline(ctx, addr, err) {
		s.done = nil
		return s.commitOffline(ctx, broker, addr, ids)
	}
	return err
}

// memberStart is how long a reset waits for members that are starting. They would miss its announcement.
const memberStart = time.Second

// moveByTime resets all queues at a broker with one request.
func (s *resetting) moveByTime(ctx context.Context, broker, addr string, ids []int32) error {
	req := &wire.ResetOffsetRequest{Topic: s.topic, Group: s.group, Timestamp: s.timestamp(), Force: true}
	table, err := s.ask(ctx, addr, req)
	if s.offline(ctx, addr, err) {
		return s.commitOffline(ctx, broker, addr, ids)
	}
	if refused(err, rocketmq.CodeSystemError) && s.sharesQueues(ctx, addr) {
		// A broker that leaves resets to the members refuses one unless the group has an offset in each queue.
		if !clock.Sleep(ctx, clock.Real(), memberStart) {
			return context.Cause(ctx)
		}
		err = s.commitAll(ctx, broker, addr, ids)
		if s.done = nil; err == nil { // running members commit over them unless they are told
			table, err = s.ask(ctx, addr, req)
		}
	}
	for _, id := range ids {
		if off, ok := table[wire.MessageQueue{Topic: s.topic, Broker: broker, QueueID: id}]; ok {
			s.done = append(s.done, QueueOffset{s.queue(broker, id), off})
		}
	}
	return err
}

// sharesQueues reports whether the group is online and keeps its offsets at the broker.
func (s *resetting) sharesQueues(ctx context.Context, addr string) bool {
	group, err := connectionsAt(ctx, s.rt, addr, s.group)
	return err == nil && len(group.Connections) > 0 && group.Model != wire.Broadcasting
}

var errOnlyByTime = fmt.Errorf("this broker can only reset whole topics by time while the group is online, stop its consumers first: %w", rocketmq.ErrUnsupported)

// checkSetsOffsets fails if the group is online at a broker that leaves resets to the members. Such a
// broker must not be asked for an offset: it resets all queues to their committed offsets instead.
// Java members then drop their cached messages, and may commit the offset after them.
func (s *resetting) checkSetsOffsets(ctx context.Context, addr string) error {
	f, err := request(ctx, s.rt, addr, &wire.Command{Code: wire.ReqGetConsumerConnectionList, Ext: &wire.GroupRequest{Group: s.group}})
	if refused(err, rocketmq.CodeConsumerNotOnline) {
		return nil
	} else if err != nil {
		return unlessDenied(err)
	}
	server := release.Of(f)
	can := server.Has(release.ServerSideResetByDefault)
	if server.Has(release.ServerSideReset) {
		if f, err = request(ctx, s.rt, addr, &wire.Command{Code: wire.ReqGetBrokerConfig}); unlessDenied(err) != nil {
			return err
		} else if err == nil {
			if _, value, ok := bytes.Cut(f.Body, []byte("useServerSideResetOffset=")); ok {
				can = bytes.HasPrefix(value, []byte("true"))
			}
		}
	}
	if !can {
		return errOnlyByTime
	}
	return nil
}

// reachesOneMember reports whether several members broadcast, at a broker that announces resets in
// the answer to a pull.
func (s *resetting) reachesOneMember(ctx context.Context, addr string) bool {
	if s.toldAll.Load() {
		return false
	}
	f, err := request(ctx, s.rt, addr, &wire.Command{Code: wire.ReqGetConsumerConnectionList, Ext: &wire.GroupRequest{Group: s.group}})
	if err != nil {
		return false
	}
	group, err := wire.DecodeConsumerConnection(f.Body)
	return err == nil && group.Model == wire.Broadcasting && len(group.Connections) > 1 && s.checkOffsets() == nil
}

// plan finds the offsets that move would set.
func (s *resetting) plan(ctx context.Context, broker, addr string, ids []int32) error {
	return s.eachQueue(ctx, broker, ids, func(ctx context.Context, id int32) (int64, error) { return s.target(ctx, broker, addr, id) })
}

// offline reports whether a reset failed because the group has no member online, which
// brokers before 5.2 need. If such a broker has no offset of the group either, it only
// responds with code 1.
func (s *resetting) offline(ctx context.Context, addr string, err error) bool {
	if refused(err, rocketmq.CodeSystemError) {
		err = call(ctx, s.rt, addr, wire.ReqGetConsumerConnectionList, &wire.GroupRequest{Group: s.group}, nil)
	}
	return refused(err, rocketmq.CodeConsumerNotOnline)
}

// request sends one request, for which the broker creates the group if necessary.
func (s *resetting) request(ctx context.Context, addr string, req *wire.Command) (*wire.Frame, error) {
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	return s.rt.CallForGroup(ctx, client.Place{Addr: addr, Group: s.group, Topic: s.topic}, req)
}

// ask sends INVOKE_BROKER_TO_RESET_OFFSET.
func (s *resetting) ask(ctx context.Context, addr string, h *wire.ResetOffsetRequest) (map[wire.MessageQueue]int64, error) {
	f, err := s.request(ctx, addr, &wire.Command{Code: wire.ReqInvokeBrokerToResetOffset, Ext: h})
	if err != nil {
		return nil, err
	}
	if string(f.Remark) == wire.RemarkAllNotified {
		s.toldAll.Store(true)
	}
	table, err := wire.DecodeOffsetTable(f.Body)
	return table.Offsets, err
}

// commitAll commits the offsets without telling the members.
func (s *resetting) commitAll(ctx context.Context, broker, addr string, ids []int32) error {
	// Brokers of 4.x accept offsets of an unknown group, but would not list it. A pull creates it.
	_ = call(ctx, s.rt, addr, wire.ReqPullMessage, &wire.PullRequest{Group: []byte(s.group), Topic: []byte(s.topic), MaxMsgs: 1}, nil)
	return s.eachQueue(ctx, broker, ids, func(ctx context.Context, id int32) (int64, error) {
		off, err := s.target(ctx, broker, addr, id)
		if err != nil {
			return 0, err
		}
		return off, commitAt(ctx, s.rt, addr, s.group, s.topic, id, off)
	})
}

// target returns the offset of the position in a queue.
func (s *resetting) target(ctx context.Context, broker, addr string, id int32) (int64, error) {
	switch s.to.Kind() {
	case rocketmq.PositionEarliest:
		first, _, err := queueStart(ctx, s.rt, addr, s.topic, id)
		return first, err
	case rocketmq.PositionTime:
		return queueAt(s.rt, toolsAt(addr, s.topic, id)).Search(ctx, s.to.Time())
	}
	high, err := queueEnd(ctx, s.rt, addr, s.topic, id)
	if err != nil || s.to.Kind() != rocketmq.PositionOffset {
		return high, err
	}
	low, _, err := queueStart(ctx, s.rt, addr, s.topic, id)
	if off := s.to.Offset(); err == nil && (off < low || off > high) {
		return 0, &rocketmq.OffsetError{Queue: s.queue(broker, id), Asked: off, Min: low, Max: high}
	}
	return s.to.Offset(), err
}
