package consumer

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Streams is a member of a consumer group that follows lite topics: the named, ordered streams below a parent
// topic, such as one for each chat, device or job. Producers name them in [rocketmq.Message.LiteTopic]. The handler
// gets the messages of each name one after the other, and those of different names at the same time. It corresponds
// to Java's LitePushConsumer, and both can be members of one group. All methods are safe for concurrent use.
//
// It needs Apache RocketMQ 5.5 or later, and behind the proxy package grpcmq. The brokers need enableLmq and
// enableMultiDispatch, the parent needs message.type=LITE, and the group needs the attribute lite.bind.topic with the name
// of the parent. Otherwise Run fails with [rocketmq.ErrUnsupported]. If it may not read the brokers' settings, as over gRPC, it
// warns of them after a minute without any message.
//
// In a group with lite.sub.model=Exclusive, a name has one member: the last that has followed it. See [OnNameLost]. In other
// groups the members that follow a name take turns, and one that is paused or has died can delay its messages by 40 s.
//
// Options and handlers are those of a [Pop] with [InOrder], with a name in place of a queue, and with these differences:
//
//   - It takes one [Subscribe], with [selector.All], because brokers apply no filter.
//   - The Offset of a message counts the messages of its lite topic from 0, and its Queue names that.
//   - Where a name starts is an argument of [Streams.FollowFrom]. Resets and skips of package admin do not apply.
//   - [Concurrency] and [CacheMessages] apply to all names together. While that many calls hang, or that many messages
//     wait behind failures, all names wait. Health does not know the lag.
//   - A name costs no goroutine. A member can follow as many as the group's lite.sub.client.quota allows, 2,000 by default.
//   - Each broker has offsets of its own for a name. So if a name moves, because a broker is retired or the parent gets more
//     queues, it has no order between the two parts. Until the member has noticed the move, the second
//     part starts at its beginning only while that is in the broker's memory.
type Streams struct{ m member }

// NewStreams returns a consumer for the client's cluster, which follows no name yet. It does no I/O; [Streams.Run] does.
// All invalid options are reported together, as [rocketmq.ErrInvalidOption]. A client can have one consumer of
// a group that is not closed: further members need clients of their own.
func NewStreams(c *rocketmq.Client, group string, opts ...StreamsOption) (*Streams, error) {
	cfg := newConfig(c, group, opts, StreamsOption.applyStreams)
	cfg.inOrder = true
	switch {
	case len(cfg.subs) != 1:
		cfg.fault("Subscribe", "a group has one parent topic, so a Streams needs exactly one subscription")
	case cfg.subs[0].expr.String() != selector.All().String():
		cfg.fault("Subscribe", "brokers apply no filter to lite topics; use selector.All")
	}
	s := &Streams{}
	if err := s.m.init(c, group, cfg, kindStreams); err != nil {
		return nil, err
	}
	return s, nil
}

// OnNameLost sets a function that is called when another member of an exclusive group has taken a name. The member no longer
// follows it then, and the context of its running call has ended with [rocketmq.ErrRevoked]. Calls of f are made one at a
// time, and none is made for a name that is followed again by then. Its context ends when the consumer begins to close.
//
// A member that was cut off from a broker cannot tell which names it has lost. It takes all of them back, and
// their later owners are told. A member also takes a name again when it corrects the group's offset,
// as after skipped messages, and when the name's home changes while members take it from each other. Another member
// that follows the name meanwhile, or over gRPC within a second of the broker's confirmation, can lose it too. Both
// may then follow it for some seconds until one is told.
//
// Apache's broker may tell neither of two members that take a name at the same moment. So a member that has taken a name
// back by itself takes it once more within two seconds. After two simultaneous calls of Follow the members take turns,
// until one sees a gap in the offsets and takes the name again.
func OnNameLost(f func(ctx context.Context, name string)) StreamsOption {
	return option(func(c *config) { c.onLost = f })
}

// Follow adds names, and returns when their brokers know. Each continues where the group has stopped. One that is
// new to the group starts at its earliest message.
// A name need not exist yet, and one that is followed already stays as it is. In an exclusive group, the first message
// comes when the previous owner has finished or given back those that it has.
//
// Like Ready, it waits for Run, which has to be called on another goroutine. It tries until ctx ends, which does not end the
// following later. After an error the names that it has added are not followed, unless another call wants them. The error is [rocketmq.ErrInvalidOption]
// for an invalid name, and [rocketmq.ErrNoPermission] beyond a quota.
func (s *Streams) Follow(ctx context.Context, names ...string) error {
	return s.follow(ctx, rocketmq.Position{}, names)
}

// FollowFrom is like [Streams.Follow], but first moves the whole group in each name, also in one that is followed already:
// to [rocketmq.Earliest], to the end with [rocketmq.Latest], or to [rocketmq.AtOffset]. To resume after a message, pass its
// Offset plus one. Brokers then do not wait for the previous owner, whose last call may still be running. Another member
// that follows the name during the move can get the message after the position first. Over gRPC a move to an offset takes at
// least 50 ms, in which the previous owner learns of its loss. A broker that is down keeps its
// position. If a broker other than the name's home fails during the move, the member logs a warning, and completes the move
// there while it follows the name.
//
// After an error of its arguments or a quota nothing has changed. After other errors the names are not followed,
// as with Follow, and the group may have moved, even to one message after the position. So repeat FollowFrom, not Follow.
//
// The error is [rocketmq.ErrOffset] for an offset beyond the end, for example after the name has expired, and for a name
// that has moved between brokers. Over gRPC that cannot be checked, and a shorter name goes on at its end, with a warning.
// One that is still empty loses its first message that way.
func (s *Streams) FollowFrom(ctx context.Context, from rocketmq.Position, names ...string) error {
	if from.Kind() == rocketmq.PositionTime || from.Offset() < 0 {
		return fmt.Errorf("%w: FollowFrom: a lite topic cannot start at %s; use Earliest, Latest or an offset from 0", rocketmq.ErrInvalidOption, from)
	}
	return s.follow(ctx, from, names)
}

func (s *Streams) follow(ctx context.Context, from rocketmq.Position, names []string) error {
	for _, name := range names {
		if err := wire.ValidateLiteTopic(name); err != nil {
			return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
		}
	}
	if err := s.m.Ready(ctx); err != nil {
		return err
	}
	if err := s.m.c.Names().Follow(ctx, from, names); err != nil {
		return fmt.Errorf("following lite topics in group %q: %w", s.m.group, err)
	}
	return nil
}

// Unfollow removes names, and ignores those that are not followed. It does not block, and a handler may call it. The context
// of a running call ends with [rocketmq.ErrRevoked], but its messages are done if it returns nil. The group keeps
// its position for the next member that follows the name.
func (s *Streams) Unfollow(names ...string) { s.m.c.Names().Unfollow(names) }

// Following returns the names that are followed, sorted.
func (s *Streams) Following() []string { return s.m.c.Names().Names() }

// Run handles messages until ctx ends or Close is called, as [Push.Run] does.
func (s *Streams) Run(ctx context.Context) error { return s.m.Run(ctx) }

// Ready waits until Run has checked the set-up at all brokers. Its errors are those of [Push.Ready].
func (s *Streams) Ready(ctx context.Context) error { return s.m.Ready(ctx) }

// Close ends Run and waits until it has returned, as [Push.Close] does.
func (s *Streams) Close(ctx context.Context) error { return s.m.Close(ctx) }

// Health returns one entry for the parent topic, as that of a [Pop] has. It does no I/O.
func (s *Streams) Health() Health { return s.m.Health() }

// Tune changes options of the subscription, as [Push.Tune] does.
func (s *Streams) Tune(topic string, opts ...TuneOption) error { return s.m.Tune(topic, opts...) }

// Pause stops the delivery of all names until Resume is called, as [Push.Pause] does. The member keeps its names.
func (s *Streams) Pause(topic string) error { return s.m.Pause(topic) }

// Resume ends a pause.
func (s *Streams) Resume(topic string) error { return s.m.Resume(topic) }
