package rocketmq

import "log/slog"

// SendResult says where the broker stored a message. It is also complete if the send
// returned [ErrNotDurable]. Over gRPC the queue is unknown: it has no broker and the ID -1.
type SendResult struct {
	MessageID     string // assigned by the producer; consumers see it as MessageView.ID
	OffsetID      string // assigned by the broker
	TransactionID string
	Queue         Queue
	Offset        int64 // in Queue; meaningless for a message with a Delay, which gets its offset when it is due
	Status        SendStatus
	RecallHandle  string // cancels a timer message, see producer.Producer.Recall; needs a 5.x broker
	Region        string // the broker's regionId; "" if it has the default, DefaultRegion
	NoTrace       bool   // the broker has turned message traces off (traceOn=false)
}

// LogValue implements [slog.LogValuer].
func (r SendResult) LogValue() slog.Value {
	return slog.GroupValue(
		slog.String("id", r.MessageID),
		slog.Any("queue", r.Queue),
		slog.Int64("offset", r.Offset),
		slog.String("status", r.Status.String()),
	)
}

// SendStatus says how safely a message is stored. Unless the producer was created with
// producer.WithWeakAck, anything but [SendOK] comes with an error.
type SendStatus uint8

// The values of SendStatus.
const (
	SendUnknown        SendStatus = iota // not stored, or not known to be
	SendOK                               // stored, flushed and replicated as configured at the broker
	SendFlushTimeout                     // stored, but not flushed to disk in time
	SendReplicaTimeout                   // stored, but not replicated in time
	SendNoReplica                        // stored, but no replica is available
)

// String returns the name that SendStatus of Apache RocketMQ uses.
func (s SendStatus) String() string {
	switch s {
	case SendOK:
		return "SEND_OK"
	case SendFlushTimeout:
		return "FLUSH_DISK_TIMEOUT"
	case SendReplicaTimeout:
		return "FLUSH_SLAVE_TIMEOUT"
	case SendNoReplica:
		return "SLAVE_NOT_AVAILABLE"
	}
	return "UNKNOWN"
}
