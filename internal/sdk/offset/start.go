package offset

import (
	"time"

	"github.com/gorocketmq/rocketmq"
)

// By default a group reads each queue from its beginning, and no rule below applies.
//
// Another start position is for the queues that a topic has when the group starts with it. A queue that is
// added later is read from its beginning, because members notice it up to 30 s after its first message.
//
// The member that finds its group new gives it an offset in all queues of the topic, also in those of other
// members, so that from then on a missing offset means an added queue. Some of these members may not subscribe to
// the topic yet: releases replace them one by one.

// Age says when a group has started with a topic.
type Age uint8

// The ages.
const (
	unknownAge Age = iota
	// Earlier means before this member looked: the group has an offset in the topic.
	Earlier
	// New means that the group starts with this member.
	New
)

// An Arrival says when a member has first seen a queue.
type Arrival uint8

// The arrivals.
const (
	// OnTime means when the member began with the topic.
	OnTime Arrival = iota
	// Late means that the topic or the queue's broker could only be reached later. The broker may be new, or may have
	// come back with its history.
	Late
	// Added means that the queue is known to be newer than the member's start.
	Added
)

// facts decide where a group begins in a queue in which it has no offset.
type facts struct {
	configured    rocketmq.Position
	memberStarted time.Time
	retryTopic    bool
	age           Age
	arrival       Arrival
}

// startOf returns where a group begins in a queue in which it has no offset.
func startOf(f facts) rocketmq.Position {
	switch {
	case f.retryTopic:
		return rocketmq.Earliest()
	case f.age == Earlier, f.arrival == Added:
		return rocketmq.Earliest() // Every message of the queue is new to the group.
	case f.arrival == Late:
		return asOf(f.configured, f.memberStarted) // That is right for a new broker, and for one with a history.
	}
	return f.configured
}

// asOf returns what a position has meant at an earlier time: "latest" is that moment.
func asOf(p rocketmq.Position, then time.Time) rocketmq.Position {
	latest := p.Kind() == rocketmq.PositionLatest || p.Kind() == rocketmq.PositionStrictLatest
	later := p.Kind() == rocketmq.PositionTime && p.Time().After(then)
	if latest || later {
		return rocketmq.AtTime(then)
	}
	return p
}
