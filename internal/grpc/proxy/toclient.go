package proxy

import (
	"cmp"
	"crypto/md5"
	"encoding/hex"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// decodeMessage converts a record for a Telemetry command. Its content must not exceed maxBody.
//
// So larger messages are not passed on in transaction checks, or when a tool asks a client to consume one directly.
func (p *Proxy) decodeMessage(record []byte) (*pb.Message, error) {
	var r wire.Record
	if _, err := wire.DecodeRecord(record, &r); err != nil {
		return nil, err
	}
	body, err := p.content(&r)
	if err != nil {
		return nil, err
	}
	return p.labelBody(toMessage(&r, body, &pb.Resource{Name: validText(r.Topic)}), &r), nil
}

// toMessage converts a stored message, whose body is already decompressed.
//
// The clients for Go, Python and Node.js each expect CRC32 in another format, and take other messages for corrupted.
func toMessage(r *wire.Record, body []byte, topic *pb.Resource) *pb.Message {
	sum := md5.Sum(body) // the only digest that all clients print alike
	sys := &pb.SystemProperties{
		BodyDigest: &pb.Digest{Type: pb.DigestType_MD5, Checksum: strings.ToUpper(hex.EncodeToString(sum[:]))}, BodyEncoding: pb.Encoding_IDENTITY,
		BornTimestamp: timestamp(r.BornTime), StoreTimestamp: timestamp(r.StoreTime), StoreHost: r.StoreHost.String(),
		QueueId: r.QueueID, QueueOffset: new(r.QueueOffset), DeliveryAttempt: new(r.ReconsumeTimes + 1),
	}
	m := &pb.Message{Topic: topic, SystemProperties: sys, Body: body}
	r.Properties.Each(func(key, value []byte) bool {
		setProperty(m, key, value)
		return true
	})
	if r.SysFlag&wire.SysTranMask != 0 {
		sys.MessageType = pb.MessageType_TRANSACTION
	}
	sys.MessageType = kindOf(sys)
	if sys.MessageId == "" {
		sys.MessageId = string(wire.AppendOffsetMsgID(nil, r.StoreHost, r.PhyOffset))
	}
	if sys.BornHost == "" {
		sys.BornHost = r.BornHost.String()
	}
	if group, dead := strings.CutPrefix(topic.Name, wire.DLQPrefix); dead {
		origin := cmp.Or(r.Properties.Text(wire.PropDLQOriginTopic), r.Properties.Text(wire.PropRetryTopic), r.Properties.Text(wire.PropDeadLetterTopic))
		sys.DeadLetterQueue = &pb.DeadLetterQueue{Topic: validText(wire.PopNormalTopic(group, origin)), MessageId: sys.MessageId}
	}
	return m
}

// content decompresses a body up to maxBody.
func (p *Proxy) content(r *wire.Record) ([]byte, error) {
	if r.SysFlag&wire.SysCompressed == 0 || p.likeApache() {
		return r.Body, nil
	}
	p.inflating <- struct{}{}
	defer func() { <-p.inflating }()
	return p.inflater.Inflate(r.Body, r.SysFlag)
}

func setProperty(m *pb.Message, key, value []byte) {
	switch sys := m.SystemProperties; string(key) {
	case wire.PropUniqKey:
		sys.MessageId = validText(value)
	case wire.PropTags:
		sys.Tag = new(validText(value))
	case wire.PropKeys:
		sys.Keys = strings.FieldsFunc(validText(value), func(r rune) bool { return r == ' ' })
	case wire.PropShardingKey:
		sys.MessageGroup = new(validText(value))
	case wire.PropLiteTopic:
		sys.LiteTopic = new(validText(value))
	case wire.PropBornHost:
		sys.BornHost = validText(value)
	case wire.PropTraceContext:
		sys.TraceContext = new(validText(value))
	case wire.PropTranMsg:
		if wire.ParseBool(value) {
			sys.MessageType = pb.MessageType_TRANSACTION
		}
	case wire.PropTimerDeliverMs:
		if ms, ok := wire.ParseInt(value); ok {
			sys.DeliveryTimestamp = timestamp(ms)
		}
	case wire.PropPriority:
		if n, ok := wire.ParseInt(value); ok {
			sys.Priority = new(int32(n))
		}
	default:
		if reserved(string(key)) {
			return
		}
		if m.UserProperties == nil {
			m.UserProperties = map[string]string{}
		}
		m.UserProperties[validText(key)] = validText(value)
	}
}

// timestamp stays within the years that clients can decode.
func timestamp(ms int64) *timestamppb.Timestamp {
	const endOf9999 = 253402300799999
	return timestamppb.New(time.UnixMilli(min(max(ms, 0), endOf9999)))
}
