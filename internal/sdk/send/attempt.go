package send

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// attempt is one request and its answer. It is pooled. Between Start and Done it
// belongs to the connection, otherwise to the sender.
type attempt struct {
	p    *Pipeline
	op   int32 // request code
	flag int32
	head wire.SendRequest
	body []byte // that of the message, or in buf

	patience patience

	compressible bool     // body is large, and compress has not been called
	earlierIDs   []string // ids that the messages had in another request, or ""

	ids   []byte // message ids; all attempts of a send have the same
	props []byte
	buf   []byte // the compressed body or the batch

	answered chan struct{} // has one slot, and is reused
	err      error
	code     rocketmq.Code
	remark   string
	offsetID []byte // comma-separated for a batch
	txnID    []byte // only if it differs from the message id
	recall   string
	queueID  int32
	offset   int64
	region   []byte
	noTrace  bool // the broker has disabled traces
}

var _ remoting.Exchange = (*attempt)(nil)

func newAttempt(p *Pipeline) *attempt {
	return &attempt{p: p, answered: make(chan struct{}, 1)}
}

// Bounds of the buffers that go back to the pool: of all, and of the one for
// batches.
const (
	maxKept      = 64 << 10
	maxKeptBatch = 512 << 10
)

// idLen is the length of a message id.
const idLen = 32

// IDLen is the length of the ids in [Options].
const IDLen = idLen

// prepare encodes what all attempts of a send have in common, unless that is done.
func (a *attempt) prepare(m *rocketmq.Message, o *Options, t *topic, now time.Time) {
	if len(a.ids) > 0 {
		return
	}
	if a.earlierIDs == nil {
		a.earlierIDs = o.IDs
	}
	a.appendID(now)
	a.props = appendProperties(a.props[:0], m, a.ids, o.Extra)
	a.body, a.compressible = m.Body, a.p.compressor.Wants(m.Body)
	a.header(t, now)
	if m.ReplyTo != nil {
		a.op = wire.ReqSendReplyMessageV2
	}
	a.head.SysFlag = o.SysFlag
}

// appendID gives the next message its id.
func (a *attempt) appendID(now time.Time) {
	if i := len(a.ids) / idLen; i < len(a.earlierIDs) && a.earlierIDs[i] != "" {
		a.ids = append(a.ids, a.earlierIDs[i]...)
		return
	}
	a.ids = a.p.rt.AppendID(a.ids, now)
}

// compress compresses the body of a single message, unless it is small or that was tried.
func (a *attempt) compress() {
	if !a.compressible {
		return
	}
	var smaller bool
	a.compressible = false
	if a.buf, smaller = a.p.compressor.Compress(a.buf[:0], a.body); smaller {
		a.body = a.buf
		a.head.SysFlag |= a.p.compressor.SysFlag()
	}
}

// prepareBatch is prepare for several messages in one request.
func (a *attempt) prepareBatch(ms []*rocketmq.Message, t *topic, key string, now time.Time) {
	size := 0
	for _, m := range ms {
		size += batchedSize(m)
	}
	a.beginBatch(len(ms), size)
	for _, m := range ms {
		n := len(a.ids)
		a.appendID(now)
		a.props = appendProperties(a.props[:0], m, a.ids[n:], nil)
		a.buf = wire.AppendBatchItem(a.buf, 0, m.Body, a.props)
	}
	a.endBatch(t, key, now)
}

// beginBatch makes room for n messages with a total size in bytes.
func (a *attempt) beginBatch(n, size int) {
	a.ids, a.buf = slices.Grow(a.ids[:0], n*idLen), a.buf[:0]
	if cap(a.buf) < size {
		a.buf = make([]byte, 0, max(size, min(2*size, maxKeptBatch))) // slices.Grow could exceed what the pool keeps
	}
}

// endBatch makes a request of the messages in a.buf. key is from [table.batchKey].
func (a *attempt) endBatch(t *topic, key string, now time.Time) {
	a.props = wire.AppendProperty(a.props[:0], wire.PropWait, "true")
	if key != "" {
		a.props = wire.AppendProperty(a.props, wire.PropShardingKey, key)
	}
	a.body = a.buf
	a.header(t, now)
	a.op, a.head.Batch = wire.ReqSendBatchMessage, true
}

func (a *attempt) header(t *topic, now time.Time) {
	a.op, a.flag = wire.ReqSendMessageV2, 0
	a.region, a.noTrace = a.region[:0], false
	a.head = wire.SendRequest{
		Group:              a.p.group,
		Topic:              t.bytes,
		DefaultTopic:       defaultTopic,
		DefaultTopicQueues: a.p.autoQueues,
		BornTime:           now.UnixMilli(),
		Properties:         a.props,
	}
}

var defaultTopic = []byte(wire.TopicDefault)

// release drops all references to the message.
func (a *attempt) release() {
	a.body, a.err, a.remark, a.recall = nil, nil, "", ""
	a.head = wire.SendRequest{}
	a.ids, a.earlierIDs, a.compressible = a.ids[:0], nil, false
	// A send that ends before it is prepared must not be told as the one before.
	a.flag, a.region, a.noTrace = 0, a.region[:0], false
	for _, b := range []*[]byte{&a.ids, &a.props, &a.offsetID} {
		if cap(*b) > maxKept {
			*b = nil
		}
	}
	if cap(a.buf) > maxKeptBatch {
		a.buf = nil
	}
}

// setQueue sets the queue of the next request and clears the previous answer.
func (a *attempt) setQueue(r *ref, p patience) {
	a.head.QueueID, a.head.BrokerName, a.patience = r.id, r.name, p
	a.err, a.code, a.remark, a.recall = nil, 0, "", ""
}

// do sends the request and waits for the answer. It returns nil if there is one,
// whatever its code.
func (a *attempt) do(ctx context.Context, c *remoting.Conn, deadline time.Time) error {
	token, err := c.Start(a, deadline, remoting.ReadOwn)
	if err != nil {
		return err
	}
	ended := ctx.Done()
	if ended == nil {
		<-a.answered
		return a.err
	}
	select {
	case <-a.answered:
	case <-ended:
		if c.Cancel(token) {
			return unanswered(ctx)
		}
		<-a.answered // the answer is just arriving
	}
	return a.err
}

// Latest implements [remoting.Patient].
func (a *attempt) Latest() time.Time {
	if p := &a.patience; p.unlessDown != "" && a.p.rt.Down(p.unlessDown) {
		return time.Unix(1, 0)
	}
	return a.patience.until
}

// opName returns the name of the request, for errors.
func (a *attempt) opName() string { return wire.RequestName(a.op) }

// AppendFrame implements [remoting.Appender].
func (a *attempt) AppendFrame(dst []byte, opaque int32) []byte {
	h := a.p.head
	h.Code, h.Flag, h.Opaque = a.op, a.flag, opaque
	e := wire.Begin(dst, h)
	a.head.EncodeExt(&e)
	return e.Finish(a.body)
}

// Done implements [remoting.Exchange].
func (a *attempt) Done(f *wire.Frame, err error) {
	a.receive(f, err)
	a.answered <- struct{}{}
}

// receive copies what is needed of the answer. The frame is only valid during the call.
func (a *attempt) receive(f *wire.Frame, err error) {
	if err == nil {
		err = a.read(f)
	}
	a.err = err
}

// read decodes an answer. It returns an error if the message is stored, but the answer
// is malformed.
func (a *attempt) read(f *wire.Frame) error {
	a.code = rocketmq.Code(f.Code)
	if len(f.Remark) > 0 {
		a.remark = string(f.Remark)
	}
	if !a.stored() {
		return nil
	}
	var h wire.SendResponse
	if err := h.DecodeExt(f); err != nil {
		return fmt.Errorf("stored, but the broker's answer cannot be read: %w", err)
	}
	a.offsetID = append(a.offsetID[:0], h.OffsetMsgID...)
	a.queueID, a.offset = h.QueueID, h.QueueOffset
	a.txnID = a.txnID[:0]
	if string(h.TransactionID) != string(a.ids) {
		a.txnID = append(a.txnID, h.TransactionID...)
	}
	if len(h.RecallHandle) > 0 {
		a.recall = string(h.RecallHandle)
	}
	a.region, a.noTrace = append(a.region[:0], h.Region...), !h.TraceOn
	return nil
}

// adopt takes over the outcome of a request that the message was part of.
func (a *attempt) adopt(from *attempt) {
	a.err, a.code, a.remark = from.err, from.code, from.remark
	a.region, a.noTrace = append(a.region[:0], from.region...), from.noTrace
}

// setPlace notes where a request that the message was part of has stored it.
func (a *attempt) setPlace(queueID int32, offset int64, offsetID []byte) {
	a.queueID, a.offset, a.offsetID, a.txnID = queueID, offset, append(a.offsetID[:0], offsetID...), a.txnID[:0]
}

// stored reports whether the broker has stored the message.
func (a *attempt) stored() bool { return statusOf(a.code) != rocketmq.SendUnknown }

// result returns the result of a single message. Its ids share one allocation.
func (a *attempt) result(q rocketmq.Queue) rocketmq.SendResult {
	n := len(a.ids)
	k := n + len(a.offsetID)
	var room [128]byte
	b := append(room[:0], a.ids...)
	b = append(b, a.offsetID...)
	b = append(b, a.txnID...)
	ids := string(b)
	r := rocketmq.SendResult{
		MessageID: ids[:n], OffsetID: ids[n:k], TransactionID: ids[k:],
		Queue: q, Offset: a.offset, Status: statusOf(a.code), RecallHandle: a.recall,
	}
	if r.TransactionID == "" {
		r.TransactionID = r.MessageID
	}
	r.Queue.ID = int(a.queueID) // the broker may have chosen another one
	return r
}

// results calls put with the result of each of the n messages of a batch. If the broker
// answers with a single offset id for the batch, it is that of the first message.
func (a *attempt) results(q rocketmq.Queue, n int, put func(i int, r rocketmq.SendResult)) {
	ids, offsetIDs := string(a.ids), string(a.offsetID)
	q.ID = int(a.queueID)
	for i := range n {
		id := ids[i*idLen : (i+1)*idLen]
		var offsetID string
		offsetID, offsetIDs, _ = strings.Cut(offsetIDs, ",")
		put(i, rocketmq.SendResult{
			MessageID: id, TransactionID: id, OffsetID: offsetID,
			Queue: q, Offset: a.offset + int64(i), Status: statusOf(a.code),
		})
	}
}
