package wire

import (
	"encoding/json"
	"fmt"
)

// InfoQueueReports is the key in RunningInfo.Properties under which our consumers with handlers list
// their [QueueReport]s. The list may be empty. Other members lack the key.
const InfoQueueReports = "queueReports"

// RemarkSkipped is the ConsumeDirectlyResult.Remark of a member that has carried out ConsumeDirectlyRequest.Skip.
const RemarkSkipped = "skipped"

// QueueReport says what a queue is waiting for. Queues that wait for nothing have none. A busy queue has
// one, too, so readers must judge it by its age. Durations are in ms, because clocks differ.
type QueueReport struct {
	Topic   string `json:"topic"` // with the namespace
	Broker  string `json:"broker"`
	QueueID int32  `json:"queueId"` // AnyQueue: a popped topic as a whole, at all brokers unless Broker is set

	Reason  string `json:"reason"`          // a rocketmq.StuckReason, or ReasonPaused
	For     int64  `json:"for"`             // how long it has been waiting; 0 for ReasonPaused
	Stuck   bool   `json:"stuck,omitempty"` // the member itself reports the queue as stuck
	Error   string `json:"error,omitempty"` // of the last attempt, pull or request for the lock
	Waiting int64  `json:"waiting"`         // unfinished messages that the member knows of

	// The message that holds up the queue. Without an OffsetID there is none.
	OffsetID string `json:"offsetId,omitempty"`
	Offset   int64  `json:"offset,omitempty"`
	ID       string `json:"id,omitempty"`
	Key      string `json:"key,omitempty"`      // its sharding key, or the derived one
	Failures int    `json:"failures,omitempty"` // attempts that have failed
	RetryIn  int64  `json:"retryIn,omitempty"`
	BusyFor  int64  `json:"busyFor,omitempty"` // of the call that has it
	Stack    string `json:"stack,omitempty"`   // of that call, if the request has asked for stacks

	// Ordered members say what limits the queue.
	Width  int64  `json:"width,omitempty"`  // how many of its cached messages can be in calls at once
	Turn   int64  `json:"turn,omitempty"`   // how many get a handler in a row while other queues may wait for one
	HotKey string `json:"hotKey,omitempty"` // with order by key: it has most of them, and other keys have passed it
}

// ReasonPaused is the QueueReport.Reason of a topic that the application has paused.
const ReasonPaused = "paused"

// EncodeQueueReports returns the value for [InfoQueueReports].
func EncodeQueueReports(all []QueueReport) string {
	if len(all) == 0 {
		return "[]"
	}
	text, _ := json.Marshal(all) // strings and numbers cannot fail
	return string(text)
}

// DecodeQueueReports reads that value.
func DecodeQueueReports(text string) (all []QueueReport, err error) {
	if err := Unmarshal([]byte(text), &all); err != nil {
		return nil, fmt.Errorf("reports about queues: %w", err)
	}
	return all, nil
}
