package rocketmq

import (
	"errors"
	"fmt"
	"math"
	"strconv"
)

// Priority lets a message overtake others that wait in its topic. The zero value means no priority,
// which differs from level 0. Create others with [PriorityLevel].
type Priority struct {
	level int
	set   bool
}

// PriorityLevel returns the priority n, from 0 to math.MaxInt32. Higher levels are delivered first,
// unless the broker has priorityOrderAsc=false. It corresponds to Message.setPriority in Java.
//
// The broker stores the message in its queue n, or in its last one, whichever queue the producer has
// chosen. So a topic has as many levels as each broker has queues. Only consumer.Pop and
// consumer.Simple read them in order of priority, and only in topics with message.type=PRIORITY.
// To keep that order, a Pop then makes one request at a time, for up to 32 messages.
// The order holds within each broker, and retries come last. A message without a priority goes to
// any queue, and so gets any level. Brokers before 5.4 refuse to create such a topic; in other topics
// they store the priority and ignore it. Apache's broker skips a queue that is locked at the moment of a
// request, so a lower level occasionally comes first.
//
// A message with a priority cannot have a sharding key or a delay, be a reply, or belong to a
// transaction; the error is [ErrInvalidMessage]. It never shares a request with other messages.
func PriorityLevel(n int) Priority { return Priority{n, true} }

// Level returns the level, and whether there is a priority.
func (p Priority) Level() (n int, ok bool) { return p.level, p.set }

// String returns the level, or "none".
func (p Priority) String() string {
	if !p.set {
		return "none"
	}
	return strconv.Itoa(p.level)
}

// checkPriority rejects what Apache's clients reject. Brokers would drop the priority silently.
func (m *Message) checkPriority() error {
	switch p := m.Priority; {
	case !p.set:
	case p.level < 0 || p.level > math.MaxInt32:
		return fmt.Errorf("priority %d is not in the range 0 to %d", p.level, math.MaxInt32)
	case m.ShardingKey != "":
		return errors.New("a message cannot have both a priority and a sharding key: each of them selects the queue")
	case !m.Delay.IsZero():
		return errors.New("a message cannot have both a priority and a delay")
	case m.ReplyTo != nil:
		return errors.New("a reply cannot have a priority")
	}
	return nil
}
