package primitive

import (
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
)

// SendStatus says how safely a message is stored.
type SendStatus int

// With all but SendUnknownError, the master has the message.
const (
	SendOK SendStatus = iota
	SendFlushDiskTimeout
	SendFlushSlaveTimeout
	SendSlaveNotAvailable
	SendUnknownError
)

// SendResult says where a message was stored. For several messages it has the place of the first, and
// the ids of all, separated by commas.
type SendResult struct {
	Status        SendStatus
	MsgID         string
	MessageQueue  *MessageQueue
	QueueOffset   int64
	TransactionID string
	OffsetMsgID   string
	RegionID      string
	TraceOn       bool
}

// NewSendResult returns the result of a message that is not stored.
func NewSendResult() *SendResult { return &SendResult{Status: SendUnknownError} }

// String describes the result.
func (r *SendResult) String() string {
	return fmt.Sprintf("SendResult [sendStatus=%d, msgIds=%s, offsetMsgId=%s, queueOffset=%d, messageQueue=%s]", r.Status, r.MsgID, r.OffsetMsgID, r.QueueOffset, r.MessageQueue)
}

// TransactionSendResult has the place of a half message and the outcome of its transaction.
type TransactionSendResult struct {
	*SendResult
	State LocalTransactionState
}

// PullStatus says what the broker found.
type PullStatus int

// The answers of a broker. A timeout is an error, so PullBrokerTimeout does not occur.
const (
	PullFound PullStatus = iota
	PullNoNewMsg
	PullNoMsgMatched
	PullOffsetIllegal
	PullBrokerTimeout
)

// PullResult is the answer to one pull.
type PullResult struct {
	NextBeginOffset      int64
	MinOffset            int64
	MaxOffset            int64
	Status               PullStatus
	SuggestWhichBrokerId int64 // always 0: the engine chooses the replica

	messages []*MessageExt
	body     []byte
}

// GetMessageExts returns the messages.
func (r *PullResult) GetMessageExts() []*MessageExt { return r.messages }

// SetMessageExts replaces the messages.
func (r *PullResult) SetMessageExts(msgExts []*MessageExt) { r.messages = msgExts }

// GetMessages returns the Message of each of the messages.
func (r *PullResult) GetMessages() []*Message {
	msgs := make([]*Message, len(r.messages))
	for i, m := range r.messages {
		msgs[i] = &m.Message
	}
	return msgs
}

// SetBody sets what GetBody returns.
func (r *PullResult) SetBody(data []byte) { r.body = data }

// GetBody returns the messages as records for [DecodeMessage].
func (r *PullResult) GetBody() (body []byte) {
	if r.body != nil {
		return r.body
	}
	for _, m := range r.messages {
		body = append(body, m.record()...)
	}
	return body
}

// String describes the result.
func (r *PullResult) String() string {
	return fmt.Sprintf("PullResult [status=%d, messages=%d, nextBeginOffset=%d]", r.Status, len(r.messages), r.NextBeginOffset)
}

// IsRemotingErr reports whether a server could not be reached, or has not answered in time.
func IsRemotingErr(err error) bool {
	return errors.Is(err, rocketmq.ErrConnection) || errors.Is(err, rocketmq.ErrTimeout) || errors.Is(err, rocketmq.ErrNameServer)
}

// MQBrokerErr is the refusal of a broker. Errors that wrap one also wrap the engine's rocketmq.BrokerError.
type MQBrokerErr struct {
	ResponseCode int16
	ErrorMessage string
}

// Error implements error.
func (e MQBrokerErr) Error() string {
	return fmt.Sprintf("CODE: %d  DESC: %s", e.ResponseCode, e.ErrorMessage)
}
