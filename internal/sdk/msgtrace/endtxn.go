package msgtrace

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// EndTransaction is the record of a decision about a half message. Java clients write one
// each time they tell a broker the state of a transaction, also if that is still unknown
// (EndTransactionTraceHookImpl). Its type of message is always TransCommit.
type EndTransaction struct {
	Time      time.Time // when the decision was sent; the record has milliseconds
	Region    string
	Group     string
	Topic     string
	MessageID string // the record has it as the id of the transaction, too
	Tags      string
	Keys      []string // business keys
	StoreHost string   // the broker's host and port
	State     string   // COMMIT_MESSAGE, ROLLBACK_MESSAGE or UNKNOW
	FromCheck bool     // it answers a check of the broker
}

// kindEndTransaction is the first field of the records of decisions.
const kindEndTransaction = "EndTransaction"

// Append appends the record.
func (e *EndTransaction) Append(dst []byte) []byte {
	dst = appendText(dst, kindEndTransaction)
	dst = appendInt(dst, e.Time.UnixMilli())
	dst = appendText(dst, e.Region)
	dst = appendText(dst, e.Group)
	dst = appendText(dst, e.Topic)
	dst = appendText(dst, e.MessageID)
	dst = appendText(dst, e.Tags)
	dst = appendKeys(dst, e.Keys)
	dst = appendText(dst, e.StoreHost)
	dst = appendInt(dst, int64(TransCommit))
	dst = appendText(dst, e.MessageID)
	dst = appendText(dst, e.State)
	dst = appendBool(dst, e.FromCheck)
	return endRecord(dst)
}

// ObserveDecision records a decision about a half message. It is meant for the
// Config.ObserveDecision of a pipeline. It never blocks.
func (t *Tracer) ObserveDecision(d *send.Decision, addr string) {
	if t.holdsTraces(d.Topic) {
		return
	}
	r := EndTransaction{
		Time: time.Now(), Region: d.Region, Group: t.group, Topic: d.Topic, MessageID: d.ID, Tags: d.Tag, Keys: d.Keys,
		StoreHost: addr, State: stateName(d.Outcome), FromCheck: d.FromCheck,
	}
	if r.Region == "" {
		r.Region = defaultRegion
	}
	t.put(newEntry(r.Append(nil), d.ID, d.Keys))
}

// stateName returns the name that LocalTransactionState of Apache's client has for an
// outcome. "UNKNOW" is how Apache spells it.
func stateName(outcome int32) string {
	switch outcome {
	case wire.SysTranCommit:
		return "COMMIT_MESSAGE"
	case wire.SysTranRollback:
		return "ROLLBACK_MESSAGE"
	}
	return "UNKNOW"
}
