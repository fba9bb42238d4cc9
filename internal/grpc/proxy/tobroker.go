package proxy

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Limits of a message.
const (
	maxBody           = 4 << 20
	maxUserProperties = 128
	maxPropertyBytes  = 16 << 10
	maxMessageGroup   = 63
)

// outgoing is a message in the form that brokers store.
type outgoing struct {
	system     *pb.SystemProperties
	kind       pb.MessageType
	sysFlag    int32
	body       []byte
	properties wire.Properties
}

// newOutgoing checks and converts a message. inflated says that [session.decompress] has replaced its body, which may
// then be empty.
func newOutgoing(m *pb.Message, inflated bool) (o outgoing, err error) {
	if err := cmp.Or(checkSystem(m.SystemProperties), checkUser(m)); err != nil {
		return o, err
	}
	o = outgoing{system: m.SystemProperties, kind: kindOf(m.SystemProperties), body: m.Body, properties: encodeProperties(m)}
	if o.kind == pb.MessageType_TRANSACTION {
		o.sysFlag = wire.SysTranPrepared
	}
	if inflated && len(o.body) == 0 {
		o.body, o.sysFlag = compress.Sendable(o.body, o.sysFlag)
	}
	switch {
	case len(o.body) == 0:
		return o, failf(pb.Code_MESSAGE_BODY_EMPTY, "the body is empty")
	case len(o.body) > maxBody:
		return o, failf(pb.Code_MESSAGE_BODY_TOO_LARGE, "the body has more than %d bytes", maxBody)
	case len(o.properties) > wire.MaxProperties:
		return o, failf(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE, "all properties together have more than %d bytes", wire.MaxProperties)
	}
	return o, nil
}

// decompress replaces compressed bodies, because remoting clients cannot read gzip. It adds their size to the
// session's share and returns it, even after an error. The caller must subtract it.
func (s *session) decompress(messages []*pb.Message) (size int, err error) {
	for _, m := range messages {
		if m.GetSystemProperties().GetBodyEncoding() != pb.Encoding_GZIP {
			continue
		}
		if m.Body, err = s.unzipCharged(m.Body); err != nil {
			return size, err
		}
		if size += len(m.Body); size > maxBody {
			return size, failf(pb.Code_MESSAGE_BODY_TOO_LARGE, "the decompressed bodies have more than %d bytes", maxBody)
		}
	}
	return size, nil
}

// unzipCharged checks the quota once it has its turn, so that waiting calls cannot all pass the check.
func (s *session) unzipCharged(body []byte) ([]byte, error) {
	s.p.inflating <- struct{}{}
	defer func() { <-s.p.inflating }()
	if s.share.exhausted() {
		return nil, errQuota
	}
	content, err := s.p.inflater.Inflate(body, compress.Flags(body)) // some clients call zlib GZIP
	if errors.Is(err, compress.ErrTooLarge) {
		return nil, failf(pb.Code_MESSAGE_BODY_TOO_LARGE, "the decompressed body has more than %d bytes", maxBody)
	} else if err != nil {
		return nil, failf(pb.Code_MESSAGE_CORRUPTED, "cannot decompress the body: %v", err)
	}
	s.share.add(len(content))
	return content, nil
}

// kindOf returns how brokers treat a message, whatever type it claims.
func kindOf(sys *pb.SystemProperties) pb.MessageType {
	switch {
	case sys.MessageType == pb.MessageType_TRANSACTION:
		return pb.MessageType_TRANSACTION
	case sys.DeliveryTimestamp != nil:
		return pb.MessageType_DELAY
	case sys.GetMessageGroup() != "":
		return pb.MessageType_FIFO
	case sys.Priority != nil:
		return pb.MessageType_PRIORITY
	case sys.GetLiteTopic() != "":
		return pb.MessageType_LITE
	}
	return pb.MessageType_NORMAL
}

func hasControl(s string) bool { return strings.ContainsFunc(s, unicode.IsControl) }

func blankOrControl(s string) bool { return strings.TrimSpace(s) == "" || hasControl(s) }

func checkSystem(sys *pb.SystemProperties) error {
	const rule = "must not be blank or contain control characters"
	switch tag, group := sys.GetTag(), sys.GetMessageGroup(); {
	case blankOrControl(sys.GetMessageId()):
		return failf(pb.Code_ILLEGAL_MESSAGE_ID, "the message id "+rule)
	case tag != "" && (blankOrControl(tag) || strings.Contains(tag, "|")):
		return failf(pb.Code_ILLEGAL_MESSAGE_TAG, `the tag must not be blank, and must not contain "|" or control characters`)
	case slices.ContainsFunc(sys.Keys, blankOrControl):
		return failf(pb.Code_ILLEGAL_MESSAGE_KEY, "keys "+rule)
	case group != "" && (blankOrControl(group) || len(group) > maxMessageGroup):
		return failf(pb.Code_ILLEGAL_MESSAGE_GROUP, "the message group "+rule+", and has at most %d bytes", maxMessageGroup)
	case hasControl(sys.BornHost) || hasControl(sys.GetTraceContext()):
		return failf(pb.Code_BAD_REQUEST, "born host and trace context must not contain control characters")
	case sys.GetPriority() < 0:
		return failf(pb.Code_BAD_REQUEST, "the priority must not be negative")
	case sys.DeliveryTimestamp != nil && !sys.DeliveryTimestamp.IsValid():
		return failf(pb.Code_ILLEGAL_DELIVERY_TIME, "the delivery time is out of range")
	case sys.DeliveryTimestamp != nil && sys.MessageType == pb.MessageType_TRANSACTION:
		return failf(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "a transactional message cannot be delayed")
	case sys.GetLiteTopic() != "" && (group != "" || sys.Priority != nil):
		return failf(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "a message of a lite topic cannot have a message group or a priority")
	case sys.GetLiteTopic() != "" && wire.ValidateLiteTopic(sys.GetLiteTopic()) != nil:
		return failf(pb.Code_ILLEGAL_LITE_TOPIC, "%v", wire.ValidateLiteTopic(sys.GetLiteTopic()))
	}
	return nil
}

func checkUser(m *pb.Message) error {
	size := len(m.SystemProperties.GetTag())
	for _, k := range m.SystemProperties.GetKeys() {
		size += len(k)
	}
	for k, v := range m.UserProperties {
		if k == "" || reserved(k) || hasControl(k) || hasControl(v) {
			return failf(pb.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, "property %.64q is reserved or contains control characters", k)
		}
		size += len(k) + len(v)
	}
	if len(m.UserProperties) > maxUserProperties || size > maxPropertyBytes {
		return failf(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE, "the limit is %d properties, and %d bytes with tag and keys", maxUserProperties, maxPropertyBytes)
	}
	return nil
}

// reserved reports whether a property does not belong to the user.
func reserved(name string) bool {
	switch name {
	case wire.PropShardingKey, wire.PropPriority, wire.PropTransactionID, wire.PropTranCheckTimes, wire.PropOriginGroup:
		return true
	}
	return wire.IsReservedProperty(name)
}

func encodeProperties(m *pb.Message) wire.Properties {
	sys, p := m.SystemProperties, make([]byte, 0, 256)
	add := func(key, value string) {
		if value != "" {
			p = wire.AppendProperty(p, key, value)
		}
	}
	for k, v := range m.UserProperties {
		add(k, v)
	}
	add(wire.PropUniqKey, sys.MessageId)
	add(wire.PropTags, sys.GetTag())
	add(wire.PropKeys, strings.Join(sys.Keys, wire.KeySeparator))
	add(wire.PropShardingKey, sys.GetMessageGroup())
	add(wire.PropLiteTopic, sys.GetLiteTopic())
	add(wire.PropBornHost, sys.BornHost)
	add(wire.PropTraceContext, sys.GetTraceContext())
	if t := sys.DeliveryTimestamp; t != nil {
		add(wire.PropTimerDeliverMs, strconv.FormatInt(t.AsTime().UnixMilli(), 10))
	}
	if sys.Priority != nil {
		add(wire.PropPriority, strconv.Itoa(int(*sys.Priority)))
	}
	if sys.MessageType == pb.MessageType_TRANSACTION {
		add(wire.PropTranMsg, "true")
		add(wire.PropProducerGroup, m.Topic.GetName())
		if d := sys.OrphanedTransactionRecoveryDuration; d != nil {
			add(wire.PropCheckImmunitySeconds, strconv.FormatInt(d.Seconds, 10))
		}
	}
	return p
}
