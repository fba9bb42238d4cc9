package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A group has two kinds of retry topic. Members that pull read %RETRY%group. POP, and so gRPC, reads one for each
// topic. This file finds out which kind a group reads at a broker.

// retryKind is a kind of retry topic.
type retryKind uint8

const (
	eitherRetries retryKind = iota // it depends on the message
	pulledRetries
	poppedRetries
)

// retryTopic returns the topic in which the group looks for a retry of a message.
func (s *resending) retryTopic(ctx context.Context, rec *record) (string, error) {
	if err := s.checkReadsRetries(ctx, rec.addr); err != nil {
		return "", err
	}
	kind, err := s.retryKindOf(ctx, rec)
	if err == nil && s.ordered && kind != pulledRetries {
		err = errFIFO
	}
	if err != nil || kind == pulledRetries {
		s.checkLocks(ctx, rec.addr)
		return wire.RetryTopic(s.group), err
	}
	origin := rec.originTopic()
	if s.popTopics[origin] == "" {
		s.popTopics[origin], err = s.popRetryTopic(ctx, rec.addr, origin)
	}
	return s.popTopics[origin], err
}

// retryKindOf goes by the members that the broker lists, then by the group's last requests, and then by the message.
func (s *resending) retryKindOf(ctx context.Context, rec *record) (retryKind, error) {
	if s.moveTo != eitherRetries {
		return s.moveTo, nil
	}
	if s.members == nil {
		members, err := connectionsAt(ctx, s.rt, rec.addr, s.group)
		if unlessDenied(err) != nil {
			return eitherRetries, err
		}
		s.members = &members
	}
	if subscribes(s.members, wire.RetryTopic(s.group)) {
		return pulledRetries, nil
	}
	if s.members.ConsumeType == wire.ConsumePop {
		return poppedRetries, nil
	}
	origin := rec.originTopic()
	h, known := s.histories[origin]
	if !known {
		var err error
		h, err = s.historyOf(ctx, rec.addr, origin)
		if err != nil {
			return eitherRetries, err
		}
		s.histories[origin] = h
	}
	// Only consumers with handlers leave these marks, and only over remoting, where they pull retries.
	hadHandlers := rec.Properties.Text(wire.PropDeadLetterUnordered) != ""
	// What gRPC gives up at the first attempt shows no sign of POP at Apache's brokers.
	forgotten := time.Since(timeOf(rec.StoreTime)) >= client.ReadsKeptFor
	mayBeFirstPop := forgotten && h.neverPulled && rec.ReconsumeTimes <= 1 && rec.reason() == ""
	switch {
	case h.lastRead != eitherRetries:
		return h.lastRead, nil
	case s.ordered && (rec.reason() != "" || h.hasPulled && !rec.popped()): // gRPC stores no reasons
		return pulledRetries, nil
	case s.ordered, !hadHandlers && (rec.popped() || mayBeFirstPop):
		return poppedRetries, nil
	}
	return pulledRetries, nil
}

func subscribes(members *wire.ConsumerConnection, topics ...string) bool {
	return slices.ContainsFunc(topics, func(topic string) bool {
		_, ok := members.Subscriptions[topic]
		return ok
	})
}

// retryHistory is what a broker remembers of how a group has read a topic.
type retryHistory struct {
	lastRead    retryKind
	hasPulled   bool // it has an offset in %RETRY%group
	neverPulled bool // it has read the topic, but has no offset in %RETRY%group
}

func (s *resending) historyOf(ctx context.Context, addr, topic string) (h retryHistory, err error) {
	h.lastRead, err = s.lastReadKind(ctx, addr, topic)
	if err != nil {
		return h, err
	}
	_, h.hasPulled, err = offsetAt(ctx, s.rt, addr, s.group, wire.RetryTopic(s.group), 0)
	if err == nil && !h.hasPulled {
		_, h.neverPulled, err = offsetAt(ctx, s.rt, addr, s.group, topic, 0)
	}
	return h, unlessDenied(err)
}

// lastReadKind returns which kind of retries the unlisted members of a group read, or its last members have read.
func (s *resending) lastReadKind(ctx context.Context, addr, topic string) (retryKind, error) {
	popTopics := wire.PopRetryTopics(s.group, topic)
	pulled, errPulled := lastRead(ctx, s.rt, addr, s.group, wire.RetryTopic(s.group))
	popped, errPopped := lastRead(ctx, s.rt, addr, s.group, popTopics...)
	switch err := cmp.Or(errPulled, errPopped); {
	case err != nil, pulled.IsZero() && popped.IsZero():
		return eitherRetries, err
	case popped.Sub(pulled) > client.ReadsEvery:
		return poppedRetries, nil
	case pulled.Sub(popped) > client.ReadsEvery:
		return pulledRetries, nil
	}
	// Either a member has done both, or the group has just changed. In a member that pops now, a poll ends soon.
	if !clock.Sleep(ctx, clock.Real(), client.PollTime+time.Second-max(time.Since(popped), 0)) {
		return eitherRetries, context.Cause(ctx)
	}
	again, err := lastRead(ctx, s.rt, addr, s.group, popTopics...)
	if again.After(popped) {
		return poppedRetries, nil
	}
	return eitherRetries, err
}

// lastRead is [client.Runtime.LastRead], without an error if the broker does not tell this user.
func lastRead(ctx context.Context, rt *client.Runtime, addr, group string, topics ...string) (time.Time, error) {
	at, err := rt.LastRead(ctx, addr, group, topics...)
	if errors.Is(err, rocketmq.ErrUnsupported) {
		return at, nil
	}
	return at, unlessDenied(err)
}

// popRetryTopic returns a retry topic of POP that the broker reads and that may accept a copy.
func (s *resending) popRetryTopic(ctx context.Context, addr, origin string) (string, error) {
	v1, v2 := wire.PopRetryTopic(s.group, origin), wire.PopRetryTopicV2(s.group, origin)
	settings, err := s.a.settingsIfAllowed(ctx, addr)
	if err != nil {
		return "", err
	}
	if settings != nil && settings["enableRetryTopicV2"] != "true" {
		return v1, nil
	}
	_, exists, err := topicAt(ctx, s.rt, addr, v2)
	switch {
	case err != nil:
		return "", err
	case exists && !s.refusesV2:
		return v2, nil
	case !exists && settings == nil:
		return v1, nil
	case settings["retrieveMessageFromPopRetryTopicV1"] == "false":
		return "", fmt.Errorf("the broker accepts no copy in %s and does not read %s; set retrieveMessageFromPopRetryTopicV1=true: %w",
			v2, v1, rocketmq.ErrUnsupported)
	}
	// The new names are there to keep groups apart.
	readers, err := query(ctx, s.rt, addr, wire.ReqQueryTopicConsumeByWho, &wire.TopicRequest{Topic: v1}, wire.DecodeGroupList)
	if unlessDenied(err) != nil {
		return "", err
	}
	for _, g := range readers.Groups {
		if g != s.group && g != v1 && !wire.IsSystemGroup(g) { // Apache 5.3.3 lists the topic, too
			return "", fmt.Errorf("the broker accepts no copy in %s, and group %s would receive one in %s: %w", v2, g, v1, rocketmq.ErrUnsupported)
		}
	}
	return v1, nil
}

// checkReadsRetries reads the group's settings, and returns an error if it follows lite topics.
func (s *resending) checkReadsRetries(ctx context.Context, addr string) error {
	if s.readsRetries {
		return nil
	}
	g, found, err := groupAt(ctx, s.rt, addr, s.group)
	// A user may be allowed to resend, but not to read the settings.
	if err != nil && !errors.Is(err, rocketmq.ErrNoPermission) && !errors.Is(err, rocketmq.ErrUnsupported) {
		return err
	}
	if parent := g.Attributes[wire.AttrLiteParent]; parent != "" {
		return liteError{s.rt.Unwrap(s.group), s.rt.Unwrap(parent), liteRetries}
	}
	s.ordered = g.ConsumeMessageOrderly
	s.losesSendBacks = found && g.RetryQueues <= 0
	if g.RetryQueues > 1 { // Apache's brokers choose any of these queues, even if the topic has fewer.
		retries, exists, err := topicAt(ctx, s.rt, addr, wire.RetryTopic(s.group))
		s.losesSendBacks = err != nil || exists && retries.ReadQueues < g.RetryQueues
	}
	s.readsRetries = true
	return nil
}

// markPopTopic marks the retry topic of POP that has got a copy. Until the group has popped from it, nothing else tells
// it from the retry topic of a group called group_topic. The mark only matters if the group then changes to pulling.
func (s *resending) markPopTopic(ctx context.Context, l *letter) {
	if l.to == wire.RetryTopic(s.group) || slices.Contains(s.marked, l.to) {
		return
	}
	s.marked = append(s.marked, l.to)
	_ = commitAt(ctx, s.rt, l.addr, s.group, l.to, wire.PopMarkQueue, 0)
}
