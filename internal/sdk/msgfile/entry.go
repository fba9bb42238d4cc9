package msgfile

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// MaxBody is for producer.WithMaxBody. Brokers limit a body after compression, so they may have any
// that a consumer can read.
const MaxBody = 64 << 20

// Entry is a message to send, and where it comes from.
type Entry struct {
	rocketmq.Message
	Broker  string // of the queue that it was in
	Queue   int
	At      int64    // the number of its line; in a topic, its offset
	Sum     uint32   // the checksum of the lines up to its own, without empty ones
	Ignored []string // the keys of its line that are neither used nor written by rmq

	Ahead   bool // it is stored, and was passed to [Sender.Ahead] in this run or an earlier one
	Refused bool // it was passed to [Sender.Refused]

	line  []byte
	alone bool            // producers refuse it, so it bypasses their checks in a request of its own
	raw   wire.Properties // all that such a message has
}

// Identity recognizes an entry in a later run: by its line, wherever that is by then, or else by its offset.
func (e *Entry) Identity() uint64 {
	name := e.line
	if name == nil {
		name = fmt.Append(nil, e.Broker, " ", e.Queue, " ", e.At)
	}
	sum := sha256.Sum256(name)
	return binary.BigEndian.Uint64(sum[:])
}

// Prepare makes an entry ready for a [Sender]. It only fails if no broker can have stored such a message:
// other clients send much that [rocketmq.Message.Validate] refuses, such as a tag with | or outer blanks,
// a key with a tab, properties up to the brokers' limit, or a body above 4 MiB that fits after
// compression. It refuses a key with a space, an empty or reserved property, and the byte 0x02 outside the body.
func (e *Entry) Prepare() error {
	if e.Body == nil {
		e.Body = []byte{}
	}
	if e.Validate() == nil {
		return nil
	}
	if e.LiteTopic != "" && e.Properties[wire.PropLiteTopic] != e.LiteTopic { // no export has such a line
		return e.Validate()
	}
	if e.LiteTopic = ""; e.Validate() == nil {
		return nil
	}
	if err := (&rocketmq.Message{Topic: e.Topic, Body: []byte{0}}).Validate(); err != nil {
		return err
	}
	if err := e.checkStorable(); err != nil {
		return fmt.Errorf("%w: %w", rocketmq.ErrInvalidMessage, err)
	}
	labels := rocketmq.NewProperties(map[string]string{wire.PropTags: e.Tag, wire.PropKeys: strings.Join(e.Keys, wire.KeySeparator)})
	m := e.Message
	if m.Tag, m.Keys, m.Verbatim = "", nil, (&rocketmq.Verbatim{Properties: labels}); m.Validate() == nil {
		e.Message = m
		return nil
	}
	e.alone, e.raw = true, wire.Properties(labels+rocketmq.NewProperties(e.Properties))
	if e.ShardingKey != "" && e.Properties[wire.PropGoShardingKey] != e.ShardingKey { // there may be no room for both names
		e.raw = wire.AppendProperty(e.raw, wire.PropShardingKey, e.ShardingKey)
	}
	if size := len(e.raw) + producerProperties; size > wire.MaxProperties {
		return fmt.Errorf("%w: %w: with its id, tag, keys and properties take %d bytes encoded, the limit is %d",
			rocketmq.ErrInvalidMessage, rocketmq.ErrTooLarge, size, wire.MaxProperties)
	}
	return nil
}

// producerProperties is the size of what a producer adds to each message.
const producerProperties = len(wire.PropUniqKey) + send.IDLen + len(wire.PropWait+"true") + 4

func (e *Entry) checkStorable() error {
	values := []string{e.Tag, e.ShardingKey}
	for _, key := range e.Keys {
		if key == "" || strings.Contains(key, wire.KeySeparator) {
			return fmt.Errorf("key %.64q: keys must not be empty or contain blanks, which separate them", key)
		}
		values = append(values, key)
	}
	for name, value := range e.Properties {
		switch {
		case name == "":
			return errors.New("a property has no name")
		case value == "":
			return fmt.Errorf("property %.64q is empty: brokers drop empty values, leave it out", name)
		case rocketmq.IsReservedProperty(name):
			return fmt.Errorf("property %q: the name is reserved", name)
		case strings.ContainsAny(name, "\x01\x02"):
			return fmt.Errorf("property %.64q: the bytes 0x01 and 0x02 are separators of the protocol", name)
		}
		values = append(values, value)
	}
	for _, value := range values {
		if strings.Contains(value, "\x02") {
			return fmt.Errorf("%.64q: the byte 0x02 is a separator of the protocol", value)
		}
	}
	return nil
}
