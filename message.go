package rocketmq

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// MaxBody is the largest body in bytes, before compression, that producers send unless
// producer.WithMaxBody sets another limit. It is the default limit of the brokers
// (maxMessageSize).
const MaxBody = 4 << 20

// MaxProperties is the maximum size in bytes of the encoded properties of a message,
// including those that the library and the broker add.
const MaxProperties = 32767

// reservedRoom is the part of MaxProperties that is reserved for properties of the
// library and the broker: the message id, WAIT, CLUSTER, MSG_REGION, TRACE_ON and
// others.
const reservedRoom = 512

// Message is a message to send. The library neither modifies it nor keeps it after the
// send has ended; an asynchronous send ends when its callback is called.
type Message struct {
	Topic string
	// Body may be empty, as a protocol buffer with only zero values is, but nil counts as forgotten, except in a reply.
	// Brokers refuse zero bytes, so an empty body is sent compressed with zlib, and never shares a request.
	Body []byte
	// Tag is a label that consumers can filter by. A message has at most one.
	Tag string
	// Keys are business keys, for example order numbers, by which the message can be
	// found at the broker. They must not contain white space.
	Keys []string
	// ShardingKey selects the queue: by default, messages with the same key go to the
	// same queue, and so can be consumed in order, unless they have a timer; see [DelayFor].
	// It is stored under both names that
	// other clients read: __SHARDINGKEY for Java, and SHARDING_KEY for the official Go client.
	ShardingKey string
	// LiteTopic puts the message into a named, ordered stream below Topic, such as that of one chat, which
	// consumer.Streams reads. The first message creates it. A name has 1 to 64 of the characters a-z, A-Z, 0-9,
	// _ and -. Topic needs message.type=LITE, and the brokers need Apache RocketMQ 5.5 or later.
	//
	// The name selects the queue in place of any selector, and keeps its order as a ShardingKey does. Such a
	// message cannot have a ShardingKey, Delay, Priority or ReplyTo, or belong to a transaction, and it
	// never shares a request with others.
	LiteTopic string
	// Properties are application-defined. Names that RocketMQ uses itself, empty names,
	// empty values, and the characters 0x01 and 0x02 are not allowed. Both must be UTF-8.
	// Together with the tag and the keys, they may take 512 bytes less than [MaxProperties].
	Properties map[string]string
	// Delay says when the message is delivered. The zero value means immediately.
	Delay Delay
	// Priority lets the message overtake others, see [PriorityLevel]. The zero value means none.
	Priority Priority
	// ReplyTo is set in replies to requests, see [NewReply].
	ReplyTo *ReplyTo
	// Verbatim sets the id, the flag or reserved properties. It is usually nil.
	Verbatim *Verbatim
}

// ReplyTo identifies the request that a message answers.
type ReplyTo struct {
	Client        string // id of the client that asked
	CorrelationID string
	TTL           time.Duration // how long it waits
}

// Clone returns a deep copy of m.
func (m *Message) Clone() *Message {
	c := *m
	c.Body = slices.Clone(m.Body)
	c.Keys = slices.Clone(m.Keys)
	c.Properties = maps.Clone(m.Properties)
	if m.ReplyTo != nil {
		to := *m.ReplyTo
		c.ReplyTo = &to
	}
	if m.Verbatim != nil {
		v := *m.Verbatim
		c.Verbatim = &v
	}
	return &c
}

// Validate returns the error with which a producer would reject m before sending it, or
// nil. The error is [ErrInvalidMessage], and also [ErrTooLarge] if the body or the
// properties are too large. The limit for the body is [MaxBody], regardless of
// producer.WithMaxBody. Validate does not allocate if m is valid.
func (m *Message) Validate() error {
	if m == nil {
		return &invalidMessage{"", errors.New("the message is nil")}
	}
	if err := m.check(); err != nil {
		return &invalidMessage{m.Topic, err}
	}
	return nil
}

// invalidMessage is an ErrInvalidMessage that says why.
type invalidMessage struct {
	topic  string
	reason error
}

func (e *invalidMessage) Error() string {
	return fmt.Sprintf("%v: topic %.300q: %v", ErrInvalidMessage, e.topic, e.reason)
}

func (e *invalidMessage) Unwrap() []error { return []error{ErrInvalidMessage, e.reason} }

func (m *Message) check() error {
	if err := wire.ValidateTopic(m.Topic); err != nil {
		return err
	}
	if !wire.MaySendTo(m.Topic) {
		return errors.New("the topic is one of the system's own and takes no messages")
	}
	switch {
	case m.Body == nil && m.ReplyTo == nil:
		return errors.New("the body is nil; to send an empty one, set it to []byte{}")
	case len(m.Body) > MaxBody:
		return fmt.Errorf("%w: the body has %d bytes, the limit is %d", ErrTooLarge, len(m.Body), MaxBody)
	}
	if err := m.Delay.validate(); err != nil {
		return err
	}
	if err := m.checkPriority(); err != nil {
		return err
	}
	if err := m.checkLiteTopic(); err != nil {
		return err
	}
	return m.checkProperties()
}

// checkLiteTopic rejects what Apache's proxy rejects.
func (m *Message) checkLiteTopic() error {
	switch {
	case m.LiteTopic == "":
		return nil
	case m.ShardingKey != "" || m.Priority.set:
		return errors.New("a message with a lite topic cannot have a sharding key or a priority: each of them selects the queue")
	case !m.Delay.IsZero() || m.ReplyTo != nil:
		return errors.New("a message with a lite topic cannot be delayed or be a reply")
	}
	return wire.ValidateLiteTopic(m.LiteTopic)
}

func (m *Message) checkProperties() error {
	size := 0
	if m.Tag != "" {
		if err := checkValue("tag", m.Tag); err != nil {
			return err
		}
		if strings.Contains(m.Tag, "|") || strings.TrimSpace(m.Tag) != m.Tag {
			return fmt.Errorf("tag %q: a subscription cannot name a tag with | or outer blanks in it", clip(m.Tag))
		}
		size += len(wire.PropTags) + len(m.Tag) + 2
	}
	for _, k := range m.Keys {
		if k == "" || strings.ContainsAny(k, " \t\r\n") {
			return fmt.Errorf("key %q: keys must not be empty or contain blanks, which separate them", clip(k))
		}
		if err := checkValue("key", k); err != nil {
			return err
		}
		size += len(k) + 1
	}
	if len(m.Keys) > 0 {
		size += len(wire.PropKeys) + 1
	}
	if m.ShardingKey != "" {
		if err := checkValue("sharding key", m.ShardingKey); err != nil {
			return err
		}
		size += len(wire.PropShardingKey) + len(m.ShardingKey) + 2
	}
	if m.LiteTopic != "" { // brokers add the name of its index
		size += len(wire.PropLiteTopic) + len(wire.PropInnerMultiDispatch) + len(wire.PropInnerMultiOffset) + len(m.Topic) + 2*len(m.LiteTopic)
	}
	if m.Priority.set {
		size += len(wire.PropPriority) + len("2147483647") + 2
	}
	if to := m.ReplyTo; to != nil {
		if err := to.check(); err != nil {
			return err
		}
		size += len(wire.PropReplyToClient) + len(to.Client) + len(wire.PropCorrelationID) + len(to.CorrelationID) + 4
	}
	if m.Verbatim != nil {
		n, err := m.Verbatim.check(m)
		if err != nil {
			return err
		}
		size += n
	}
	for k, v := range m.Properties {
		switch {
		case k == "":
			return errors.New("a property has no name")
		case v == "":
			return fmt.Errorf("property %q is empty: brokers drop empty values, leave it out", clip(k))
		case IsReservedProperty(k):
			return reservedError(k)
		}
		if err := checkValue("name of property", k); err != nil {
			return err
		}
		if err := checkValue(k, v); err != nil {
			return err
		}
		size += len(k) + len(v) + 2
	}
	if size > MaxProperties-reservedRoom {
		return fmt.Errorf("%w: tag, keys and properties take %d bytes encoded, the limit is %d", ErrTooLarge, size, MaxProperties-reservedRoom)
	}
	return nil
}

func (to *ReplyTo) check() error {
	if to.Client == "" || to.CorrelationID == "" || to.TTL < 0 {
		return errors.New("ReplyTo needs a client, a correlation id and a time that is not negative; NewReply makes it")
	}
	if err := checkValue("client of the reply", to.Client); err != nil {
		return err
	}
	return checkValue("correlation id", to.CorrelationID)
}

// checkValue rejects values that cannot be encoded as properties. Invalid UTF-8 is
// rejected because Java clients would replace it.
func checkValue(what, s string) error {
	for i := 0; i < len(s); i++ {
		if s[i] == 1 || s[i] == 2 {
			return fmt.Errorf("%s %q: byte 0x0%d at %d is a separator of the protocol", clip(what), clip(s), s[i], i)
		}
	}
	if !utf8.ValidString(s) {
		return fmt.Errorf("%s %q is not valid UTF-8", clip(what), clip(s))
	}
	return nil
}

// clip shortens long values for error messages.
func clip(s string) string {
	if len(s) > 64 {
		return s[:64] + "..."
	}
	return s
}
