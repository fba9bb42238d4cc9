package link

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// toMessage converts a message of a send. Its body is not compressed, because no encoding is read by all
// clients of both protocols. The exception is an empty body, which proxies refuse.
func (l *link) toMessage(h *wire.SendRequest, topic *pb.Resource, item wire.BatchItem) (*pb.Message, error) {
	if item.Flag != 0 {
		return nil, l.unsupported("a message has no flag over gRPC; " + client.UseRemoting)
	}
	body, err := l.inflater.Inflate(item.Body, h.SysFlag)
	if err != nil {
		return nil, err
	}
	born := time.UnixMilli(h.BornTime)
	sys := &pb.SystemProperties{BodyEncoding: pb.Encoding_IDENTITY, BornTimestamp: timestamppb.New(born)}
	m := &pb.Message{Topic: topic, SystemProperties: sys, Body: body}
	if len(body) == 0 {
		// Apache's proxy stores the bytes as they are, and remoting clients read zlib but not gzip.
		m.Body, _ = compress.Sendable(body, 0)
		sys.BodyEncoding = pb.Encoding_GZIP
	}
	// The protocol has only times of delivery, so a delay has to start from the time of the brokers.
	delayStart := born.Add(time.Millisecond) // born is rounded down
	if l.cfg.ManualClock != nil {
		delayStart = l.cfg.ManualClock()
	}
	item.Properties.Each(func(key, value []byte) bool {
		setProperty(m, delayStart, key, value)
		return true
	})
	switch {
	case h.SysFlag&wire.SysTranPrepared != 0:
		sys.MessageType = pb.MessageType_TRANSACTION
		setUserProperty(m, wire.PropTransactionGroup, string(h.Group))
	case sys.DeliveryTimestamp != nil:
		sys.MessageType = pb.MessageType_DELAY
	case sys.MessageGroup != nil:
		sys.MessageType = pb.MessageType_FIFO
	case sys.Priority != nil:
		sys.MessageType = pb.MessageType_PRIORITY
	case sys.LiteTopic != nil:
		sys.MessageType = pb.MessageType_LITE
	default:
		sys.MessageType = pb.MessageType_NORMAL
	}
	return m, nil
}

// setProperty puts a property into its field. The proxy refuses reserved ones that have none.
func setProperty(m *pb.Message, delayStart time.Time, key, value []byte) {
	number := func() int64 { n, _ := wire.ParseInt(value); return n }
	switch sys := m.SystemProperties; string(key) {
	case wire.PropWait, wire.PropMsgRegion, wire.PropTraceOn, wire.PropTranMsg, wire.PropProducerGroup: // the proxy's business
	case wire.PropUniqKey:
		sys.MessageId = string(value)
	case wire.PropTags:
		sys.Tag = new(string(value))
	case wire.PropKeys:
		sys.Keys = strings.FieldsFunc(string(value), func(r rune) bool { return r == ' ' })
	case wire.PropShardingKey:
		sys.MessageGroup = new(string(value))
	case wire.PropLiteTopic:
		sys.LiteTopic = new(string(value))
	case wire.PropTraceContext:
		sys.TraceContext = new(string(value))
	case wire.PropPriority:
		sys.Priority = new(int32(number()))
	case wire.PropCheckImmunitySeconds:
		sys.OrphanedTransactionRecoveryDuration = &durationpb.Duration{Seconds: number()}
	case wire.PropTimerDeliverMs:
		sys.DeliveryTimestamp = timestamppb.New(time.UnixMilli(number()))
	case wire.PropTimerDelayMs:
		sys.DeliveryTimestamp = timestamppb.New(time.UnixMilli(delayStart.UnixMilli() + number()))
	case wire.PropDelay:
		sys.DeliveryTimestamp = timestamppb.New(delayStart.Add(wire.DelayLevels[min(max(number(), 1), int64(len(wire.DelayLevels)))-1]))
	default:
		setUserProperty(m, string(key), string(value))
	}
}

func setUserProperty(m *pb.Message, key, value string) {
	if m.UserProperties == nil {
		m.UserProperties = make(map[string]string)
	}
	m.UserProperties[key] = value
}

// toRecord converts a received message into what a broker would have sent. It refers to the body.
func toRecord(m *pb.Message, topic string) wire.Record {
	sys := m.GetSystemProperties()
	r := wire.Record{
		Topic: []byte(topic), Body: m.GetBody(), QueueID: sys.GetQueueId(), QueueOffset: sys.GetQueueOffset(),
		BornTime: sys.GetBornTimestamp().AsTime().UnixMilli(), StoreTime: sys.GetStoreTimestamp().AsTime().UnixMilli(),
		BornHost: hostOf(sys.GetBornHost()), StoreHost: hostOf(sys.GetStoreHost()), ReconsumeTimes: max(sys.GetDeliveryAttempt(), 1) - 1,
		Properties: make([]byte, 0, 256),
	}
	add := func(key, value string) {
		if key != "" && value != "" && !strings.ContainsAny(key, separators) && !strings.ContainsAny(value, separators) {
			r.Properties = wire.AppendProperty(r.Properties, key, value)
		}
	}
	for key, value := range m.GetUserProperties() {
		add(key, value)
	}
	add(wire.PropUniqKey, sys.GetMessageId())
	add(wire.PropTags, sys.GetTag())
	add(wire.PropKeys, strings.Join(sys.GetKeys(), " "))
	add(wire.PropShardingKey, sys.GetMessageGroup())
	add(wire.PropLiteTopic, sys.GetLiteTopic())
	add(wire.PropTraceContext, sys.GetTraceContext())
	add(wire.PropBornHost, sys.GetBornHost())
	add(wire.PropDLQOriginTopic, sys.GetDeadLetterQueue().GetTopic())
	add(wire.PropDLQOriginMessageID, sys.GetDeadLetterQueue().GetMessageId())
	if sys.GetMessageType() == pb.MessageType_TRANSACTION {
		add(wire.PropTranMsg, "true")
	}
	if at := sys.GetDeliveryTimestamp(); at != nil {
		add(wire.PropTimerDeliverMs, strconv.FormatInt(at.AsTime().UnixMilli(), 10))
	}
	if sys != nil && sys.Priority != nil {
		add(wire.PropPriority, strconv.Itoa(int(*sys.Priority)))
	}
	if sys.GetBodyEncoding() == pb.Encoding_GZIP { // Apache's proxy calls every compression that
		r.SysFlag = compress.Flags(r.Body)
	}
	if m.GetUserProperties()[wire.PropInnerNum] != "" { // Apache's proxy passes a packed batch on as it is
		r.SysFlag |= wire.SysNeedUnwrap | wire.SysInnerBatch
	}
	r.Size = int32(len(r.Body) + len(r.Properties))
	return r
}

// separators are those of properties. No broker has stored them in a name or value.
const separators = "\x01\x02"

// hostOf returns the zero value for a host name.
func hostOf(s string) netip.AddrPort {
	a, _ := netip.ParseAddrPort(strings.TrimPrefix(s, "/"))
	return a
}

// parseReceipt looks for the broker's handle in that of the proxy, and returns where the message is in the commit
// log. Apache's proxy appends that offset. The gateway of this module puts it first, with a time.
func parseReceipt(id, handle string) (r client.Receipt, logOffset int64) {
	r = client.Receipt{MessageID: id, Handle: handle}
	var offset, inner string
	if parts := strings.SplitN(handle, ":", 3); len(parts) == 3 {
		offset, inner = parts[0], parts[2]
	} else {
		inner, offset, _ = strings.CutLast(handle, " ")
	}
	logOffset, badOffset := strconv.ParseInt(offset, 10, 64)
	if pop, err := wire.ParsePopHandle(inner); err == nil && badOffset == nil {
		r.Pop, r.Transparent = pop, true
	}
	return r, logOffset
}

// repaired corrects the handle that Apache's proxy in local mode returns for a change. It names the old checkpoint, so
// that an acknowledgement would miss the new one, and has a 0 before the offset in the commit log.
func repaired(handle string) string {
	const start, offset, extra = 0, 7, 8
	f := strings.Split(handle, " ")
	if len(f) != 10 {
		return handle
	}
	f[start] = f[offset]
	return strings.Join(slices.Delete(f, extra, extra+1), " ")
}
