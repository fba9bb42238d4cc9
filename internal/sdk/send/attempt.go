package send

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// encoder has what all requests of a pipeline have in common.
type encoder struct {
	rt          *client.Runtime
	log         *slog.Logger
	group       []byte
	head        wire.Head
	autoQueues  int32
	compressor  compress.Compressor
	bodies      sync.Pool // *[]byte, for batches of up to maxUsualBatch bytes
	largeBodies sync.Pool // for larger batches, so that small ones do not keep their buffers alive
}

// maxUsualBatch is the size of the largest automatic batch.
const maxUsualBatch = maxKeyBatch

// bodyPool returns the pool for buffers of a size.
func (e *encoder) bodyPool(size int) *sync.Pool {
	if size > maxUsualBatch {
		return &e.largeBodies
	}
	return &e.bodies
}

// attempt is one request and its answer in the remoting protocol. It knows nothing of orders, buffers
// and retries: an operation gives it records and a queue (encode), has it sent (do, start or oneway), and
// reads err, code and the results. Between Start and Done it belongs to the connection.
type attempt struct {
	enc *encoder
	to  *queue

	op          int32 // request code
	flag        int32
	head        wire.SendRequest
	body        []byte  // that of the record, or in batch
	batch       *[]byte // nil for a single message
	scratch     []byte
	maxDeadline maxDeadline
	onWritten   []func() // of the records that have one
	supervision

	answered chan struct{} // for do; has one slot, and is reused
	then     func()        // for start
	started  bool          // by start
	// partsDone counts the two events after which then is called: the request was sent, and the answer or an
	// error has arrived. The second may come first, because a call can time out while its frame is being encoded.
	partsDone atomic.Int32

	err       error // nil if there is an answer, whatever its code
	code      rocketmq.Code
	remark    string
	offsetIDs []byte // separated by commas
	txnID     []byte
	recall    string
	queueID   int32
	offset    int64
	origin    *origin
}

var (
	_ remoting.Exchange = (*attempt)(nil)
	_ remoting.Sized    = (*attempt)(nil)
)

func newAttempt(enc *encoder, then func()) *attempt {
	return &attempt{enc: enc, then: then, answered: make(chan struct{}, 1)}
}

var defaultTopic = []byte(wire.TopicDefault)

// encode makes the request for some records. A single one is not sent as a batch.
func (a *attempt) encode(rs []*record, to *queue, p maxDeadline) {
	first := rs[0]
	a.to, a.maxDeadline, a.flag, a.started = to, p, 0, false
	a.onWritten = nil
	for _, r := range rs {
		if r.opts.OnWritten != nil {
			a.onWritten = append(a.onWritten, r.writeNotice(a.enc.log))
		}
	}
	a.head = wire.SendRequest{
		Group:              a.enc.group,
		Topic:              to.tb.topic.bytes,
		DefaultTopic:       defaultTopic,
		DefaultTopicQueues: a.enc.autoQueues,
		QueueID:            int32(to.ID),
		BrokerName:         to.name,
		SysFlag:            first.sysFlag,
		BornTime:           first.start.UnixMilli(),
	}
	if len(rs) == 1 {
		if a.op, a.body, a.head.Properties = wire.ReqSendMessageV2, first.body, first.props; len(first.props) == 0 {
			a.head.Properties = a.properties(first)
		}
		if d := first.m.Delay.Duration(); d > 0 && to.tb.route.Proxied && !to.isLink() {
			// This tells the type to a proxy without release.ProxyRelativeTimers. Brokers prefer the duration.
			due := strconv.FormatInt(first.start.Add(d).UnixMilli(), 10)
			a.scratch = wire.AppendProperty(a.properties(first), wire.PropTimerDeliverMs, due)
			a.head.Properties = a.scratch
		}
		if a.head.Flag = first.flag; first.m.ReplyTo != nil {
			a.op = wire.ReqSendReplyMessageV2
		}
		return
	}
	a.beginBatch(rs)
	a.head.LongBrokerName = to.tb.route.Proxied // for a proxy without release.ProxyShortBatchHeader
	origin := to.broker.origin.Load()
	for _, r := range rs {
		a.scratch = append(a.properties(r), origin.props...)
		a.body = wire.AppendBatchItem(a.body, r.flag, r.body, a.scratch)
	}
	a.scratch = wire.AppendProperty(a.scratch[:0], wire.PropWait, "true")
	if key := to.tb.batchKey(first.m); key != "" {
		a.scratch = wire.AppendProperty(a.scratch, wire.PropShardingKey, key)
	}
	a.op, a.head.Properties, a.head.Batch, a.head.AutoBatch = wire.ReqSendBatchMessage, a.scratch, true, first.way == automatic
}

// properties returns those of a record, in a.scratch.
func (a *attempt) properties(r *record) []byte {
	if a.scratch = append(a.scratch[:0], r.props...); len(r.props) == 0 {
		a.scratch = appendProperties(a.scratch, r.m, r.id[:], nil)
	}
	return a.scratch
}

// beginBatch makes room for some records in a.body.
func (a *attempt) beginBatch(rs []*record) {
	size := 0
	for _, r := range rs {
		size += r.size
	}
	if a.batch, _ = a.enc.bodyPool(size).Get().(*[]byte); a.batch == nil {
		a.batch = new([]byte)
	}
	if cap(*a.batch) < size {
		*a.batch = make([]byte, 0, max(size, min(2*size, maxUsualBatch))) // slices.Grow could exceed the size for its pool
	}
	a.body = *a.batch
}

// release drops the answer and all references to the messages.
func (a *attempt) release() {
	if a.batch != nil {
		a.enc.bodyPool(cap(*a.batch)).Put(a.batch)
	}
	a.to, a.body, a.batch, a.head.Properties = nil, nil, nil, nil
	a.supervision = supervision{}
	a.onWritten = nil
	a.err, a.code, a.remark, a.recall = nil, 0, "", ""
	a.scratch, a.offsetIDs = kept(a.scratch), kept(a.offsetIDs)
}

// do sends the request and waits for the answer.
func (a *attempt) do(ctx context.Context, c *remoting.Conn, deadline time.Time) {
	token, err := c.StartContext(ctx, a, deadline, remoting.ReadOwn)
	if err != nil {
		if a.err = err; ctx.Err() != nil {
			a.err = unanswered(ctx)
		}
		return
	}
	a.announceWrite(c)
	ended := ctx.Done()
	if ended == nil {
		<-a.answered
		return
	}
	select {
	case <-a.answered:
	case <-ended:
		if c.Cancel(token) {
			a.err = unanswered(ctx)
			return
		}
		<-a.answered // the answer is just arriving
	}
}

// start sends the request, and a.then is called when it has ended. It returns false, and does nothing, if
// the mode is Try and the connection has no room.
func (a *attempt) start(c *remoting.Conn, deadline time.Time, mode remoting.Mode) bool {
	a.started = true
	a.partsDone.Store(0)
	if _, err := c.Start(a, deadline, mode); mode == remoting.Try && errors.Is(err, remoting.ErrBusy) {
		return false
	} else if err != nil {
		a.Done(nil, err)
	} else {
		a.announceWrite(c)
	}
	a.partDone()
	return true
}

func (a *attempt) partDone() {
	if a.partsDone.Add(1) == 2 {
		a.then()
	}
}

// oneway passes the request to a connection, and asks for no answer.
func (a *attempt) oneway(ctx context.Context, c *remoting.Conn, deadline time.Time) {
	a.flag = wire.FlagOneway
	if a.err = c.OnewayContext(ctx, a, deadline, remoting.Later); a.err != nil && ctx.Err() != nil {
		a.err = contextError(ctx)
	}
	if a.err == nil {
		a.announceWrite(c)
	}
}

// announceWrite is called when c has taken the request. A write to a link does not leave the process,
// so there only the response counts.
func (a *attempt) announceWrite(c *remoting.Conn) {
	if a.to.isLink() {
		return
	}
	for _, f := range a.onWritten {
		c.AfterWritten(f)
	}
}

func callEach(functions []func()) {
	for _, f := range functions {
		f()
	}
}

// Broker implements [remoting.Forwarded].
func (a *attempt) Broker() string { return a.to.Broker }

// Latest implements [remoting.Extendable].
func (a *attempt) Latest() time.Time {
	if p := &a.maxDeadline; p.unlessDown != "" && a.enc.rt.Down(p.unlessDown) {
		return time.Unix(1, 0)
	}
	return a.maxDeadline.until
}

// AppendFrame implements [remoting.Appender].
func (a *attempt) AppendFrame(dst []byte, opaque int32) []byte {
	h := a.enc.head
	h.Code, h.Flag, h.Opaque = a.op, a.flag, opaque
	e := wire.Begin(dst, h)
	a.head.EncodeExt(&e)
	return e.Finish(a.body)
}

// BodySize implements [remoting.Sized].
func (a *attempt) BodySize() int { return len(a.body) }

// Done implements [remoting.Exchange].
func (a *attempt) Done(f *wire.Frame, err error) {
	if a.err = err; err == nil {
		a.err = a.read(f)
		callEach(a.onWritten)
	}
	if a.started {
		a.partDone()
	} else {
		a.answered <- struct{}{}
	}
}

// read copies what is needed of an answer, because the frame is only valid during the call. It returns
// an error if the message is stored, but the answer is malformed.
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
	a.offsetIDs, a.txnID = append(a.offsetIDs[:0], h.OffsetMsgID...), append(a.txnID[:0], h.TransactionID...)
	a.queueID, a.offset = h.QueueID, h.QueueOffset
	if len(h.RecallHandle) > 0 {
		a.recall = string(h.RecallHandle)
	}
	a.origin = a.to.broker.noteOrigin(h.Region, h.TraceOn)
	return nil
}

// stored reports whether the broker has stored the messages.
func (a *attempt) stored() bool { return statusOf(a.code) != rocketmq.SendUnknown }

// results sets the results of the records of the request. Their ids share one allocation. If the broker
// answers with a single offset id for a batch, it is that of the first message.
func (a *attempt) results(rs []*record) {
	var text strings.Builder
	text.Grow(len(rs)*idLen + len(a.offsetIDs))
	for _, r := range rs {
		text.Write(r.id[:])
	}
	text.Write(a.offsetIDs)
	ids, offsetIDs := text.String(), text.String()[len(rs)*idLen:]
	q, status := a.to.Queue, statusOf(a.code)
	q.ID = int(a.queueID) // the broker may have chosen another one
	for i, r := range rs {
		id := cmp.Or(r.givenID, ids[i*idLen:(i+1)*idLen])
		*r.res = rocketmq.SendResult{MessageID: id, TransactionID: id, Queue: q, Offset: a.offset + int64(i), Status: status, RecallHandle: a.recall}
		r.res.OffsetID, offsetIDs, _ = strings.Cut(offsetIDs, ",")
		if r.res.NoTrace = !a.origin.traceOn; a.origin.region != defaultRegion {
			r.res.Region = a.origin.region
		}
		r.origin = a.origin
	}
	if res := rs[0].res; len(rs) == 1 && len(a.txnID) > 0 && string(a.txnID) != res.MessageID {
		res.TransactionID = string(a.txnID)
	}
}

// statusOf returns the status for a response code, SendUnknown if the message was
// rejected.
func statusOf(c rocketmq.Code) rocketmq.SendStatus {
	switch c {
	case rocketmq.CodeSuccess:
		return rocketmq.SendOK
	case rocketmq.CodeFlushDiskTimeout:
		return rocketmq.SendFlushTimeout
	case rocketmq.CodeFlushSlaveTimeout:
		return rocketmq.SendReplicaTimeout
	case rocketmq.CodeSlaveNotAvailable:
		return rocketmq.SendNoReplica
	}
	return rocketmq.SendUnknown
}
