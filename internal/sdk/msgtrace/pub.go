package msgtrace

import (
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// MsgType is the type of a message in a record, MessageType in Apache's client.
type MsgType uint8

// The types of messages.
const (
	Normal MsgType = iota
	TransHalf
	TransCommit
	Delay
	Order
)

// Pub is the record of the send of one message. Empty strings are written as null.
type Pub struct {
	Time       time.Time // when the send began; the record has milliseconds
	Region     string
	Group      string
	Topic      string
	MessageID  string
	Tags       string
	Keys       []string // business keys
	StoreHost  string   // the broker's host and port
	BodyLength int
	Cost       time.Duration // of the send with all attempts; the record has milliseconds
	Type       MsgType
	OffsetID   string
	Success    bool   // stored, flushed and replicated as asked; a one-way message was handed over
	ClientHost string // the sender's address, without a port; 5.x only
}

// kindPub is the first field of a [Pub].
const kindPub = "Pub"

// Append appends the encoded record to dst, in the format of 5.x, which includes the
// client host.
func (p *Pub) Append(dst []byte) []byte {
	dst = appendText(dst, kindPub)
	dst = appendInt(dst, p.Time.UnixMilli())
	dst = appendText(dst, p.Region)
	dst = appendText(dst, p.Group)
	dst = appendText(dst, p.Topic)
	dst = appendText(dst, p.MessageID)
	dst = appendText(dst, p.Tags)
	dst = appendKeys(dst, p.Keys)
	dst = appendText(dst, p.StoreHost)
	dst = appendInt(dst, int64(p.BodyLength))
	dst = appendInt(dst, p.Cost.Milliseconds())
	dst = appendInt(dst, int64(p.Type))
	dst = appendText(dst, p.OffsetID)
	dst = appendBool(dst, p.Success)
	dst = appendText(dst, p.ClientHost)
	return endRecord(dst)
}

// defaultRegion is the region of brokers that do not name one.
const defaultRegion = "DefaultRegion"

// recordRoom is the size of a Pub without its variable texts.
const recordRoom = 320

// Observe records the end of a send. It is meant for the Config.Observe of a pipeline.
// It keeps no reference to o and never blocks.
func (t *Tracer) Observe(o *send.Outcome) {
	m := o.Message
	if o.NoTrace || t.holdsTraces(m.Topic) {
		return
	}
	keys := send.KeysOf(m)
	keyBytes := 0
	for _, k := range keys {
		keyBytes += len(k) + 1
	}
	p := Pub{
		Time: o.Born, Region: o.Region, Group: t.group, Topic: m.Topic, MessageID: o.ID, Tags: m.Tag, Keys: keys,
		StoreHost: o.Addr, BodyLength: len(m.Body), Cost: o.Took, Type: typeOf(o), OffsetID: o.Result.OffsetID,
		Success: o.Err == nil && (o.Oneway || o.Result.Status == rocketmq.SendOK), ClientHost: t.host,
	}
	if p.Region == "" {
		p.Region = defaultRegion
	}
	b := p.Append(make([]byte, 0, recordRoom+len(t.group)+len(m.Topic)+len(m.Tag)+2*keyBytes))
	t.put(newEntry(b, o.ID, keys))
}

// typeOf returns the type of the message, but never Order: the tools of 4.x fail on types
// they do not know, for all records of the trace message, and Java clients do not write it
// either.
func typeOf(o *send.Outcome) MsgType {
	switch {
	case o.Half:
		return TransHalf
	case !o.Message.Delay.IsZero():
		return Delay
	}
	return Normal
}
