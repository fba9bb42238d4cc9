package testbroker

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// cutGap is the least time between two connections that are cut, so that no send runs out of retries.
	cutGap = time.Second
	// earlyHold is how long a sender waits for the early check at another producer. It is far below the
	// timeout of an attempt.
	earlyHold = 200 * time.Millisecond
	// ownCheckAfter is when a transaction is checked early if only its sender can be asked.
	ownCheckAfter = 100 * time.Millisecond
	// checkLimit is how long a producer may take to answer the check after a fault.
	checkLimit = time.Second
	// checkTries is how often that check is sent. A producer answers Unknown until its own commit has returned.
	checkTries = 8
)

func hasProperty(call *Call, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { _, ok := call.Property(name); return ok })
}

// survivesCut reports whether clients repeat a request soon and by themselves if its connection ends.
func survivesCut(call *Call) bool {
	switch call.Op {
	case SendMessage:
		return !call.Oneway && !hasProperty(call, wire.PropTranMsg, wire.PropCorrelationID)
	case PullMessage, SendBack, QueryOffset, CommitOffset, MaxOffset, Heartbeat, UnregisterClient, ListConsumers, LockQueues, UnlockQueues,
		Op(wire.ReqGetMinOffset), Op(wire.ReqSearchOffsetByTimestamp), Op(wire.ReqCheckClientConfig):
		return true
	}
	return false
}

// send may store a message twice. It spares timer messages, because a recall would miss the copy.
func (x *chaos) send(c *tapConn, call *Call, frame []byte) ([]byte, onAnswer) {
	if call.Oneway || !ofApplication(call.Topic) || hasProperty(call, wire.PropTimerDelayMs, wire.PropTimerDelaySec, wire.PropTimerDeliverMs) {
		return frame, nil
	}
	if half, _ := call.Property(wire.PropTranMsg); half == "true" {
		return x.sendHalf(c, call, frame)
	}
	switch kind, hit := x.strike("send "+call.Topic, 2); {
	case !hit:
		return frame, nil
	case kind%2 == 0 && x.reserveCut(c):
		return frame, func(frame []byte, answer *wire.Frame) []byte {
			if answer.Code != wire.RespSuccess || c.fragile.Load() {
				return frame
			}
			x.note("lost answer: %s is stored, and the connection is closed", describeSend(call))
			c.abort()
			return nil
		}
	}
	return x.storeTwice(c, call, frame, func(*wire.Frame) {}), nil
}

func (x *chaos) reserveCut(c *tapConn) bool {
	if c.fragile.Load() || x.c.faults.interferes() {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.lastCut) < cutGap {
		return false
	}
	x.lastCut = time.Now()
	return true
}

func describeSend(call *Call) string {
	if id, _ := call.Property(wire.PropUniqKey); id != "" && call.Code != wire.ReqSendBatchMessage {
		return "message " + id + " for " + call.Topic
	}
	return "a batch for " + call.Topic
}

// sameFields encodes the header of a frame again. A signature stays valid.
type sameFields struct{ f *wire.Frame }

// EncodeExt implements wire.ExtEncoder.
func (s sameFields) EncodeExt(e *wire.Encoder) {
	for i := range s.f.NumFields() {
		e.Bytes(string(s.f.Field(i).Key), s.f.Field(i).Value)
	}
}

// sendOwn returns a request of the cluster's own for a client's connection. Its answer goes to f instead
// of the client.
func sendOwn(c *tapConn, call *Call, cmd *wire.Command, f func(answer *wire.Frame)) []byte {
	opaque := ^call.frame.Opaque // clients count upwards
	c.addPending(callID{in, opaque}, &pendingCall{chaos: func(_ []byte, answer *wire.Frame) []byte {
		f(answer)
		return nil
	}})
	return cmd.Append(nil, wire.Head{Opaque: opaque, Encoding: call.frame.Encoding})
}

// storeTwice does what a producer does after an attempt without an answer, but without the wait. It
// returns the first attempt, and passes its answer to stored.
func (x *chaos) storeTwice(c *tapConn, call *Call, frame []byte, stored func(answer *wire.Frame)) []byte {
	return sendOwn(c, call, &wire.Command{Code: call.Code, Ext: sameFields{call.frame}, Body: call.Body()}, func(answer *wire.Frame) {
		if answer.Code == wire.RespSuccess {
			x.note("duplicate: %s is stored twice", describeSend(call))
			stored(answer)
		}
		c.inject(in, frame)
	})
}

// transaction is a transaction that gets a fault.
type transaction struct {
	server     string
	loseCommit bool
	orphan     *wire.SendResponse // the first copy of its half message, which the producer does not know
	answers    chan int32         // outcomes that answer checks
}

// sendHalf chooses the fault of a transaction.
func (x *chaos) sendHalf(c *tapConn, call *Call, frame []byte) ([]byte, onAnswer) {
	id, _ := call.Property(wire.PropUniqKey)
	kind, hit := x.strike("transaction "+call.Topic, 2)
	if !hit || id == "" {
		return frame, nil
	}
	early := kind%3 == 0 && !hasProperty(call, wire.PropCheckImmunitySeconds)
	twice := kind%3 == 1
	t := &transaction{server: call.Server, loseCommit: !early && !twice, answers: make(chan int32, checkTries)}
	x.mu.Lock()
	x.transactions[id] = t
	x.mu.Unlock()
	switch {
	case twice:
		return x.storeTwice(c, call, frame, func(answer *wire.Frame) {
			if stored := new(wire.SendResponse); stored.DecodeExt(answer) == nil {
				x.mu.Lock()
				defer x.mu.Unlock()
				t.orphan = stored
			}
		}), nil
	case early:
		return frame, func(frame []byte, answer *wire.Frame) []byte {
			var stored wire.SendResponse
			if answer.Code != wire.RespSuccess || stored.DecodeExt(answer) != nil {
				return frame
			}
			x.start(func(ctx context.Context) {
				asked := x.checkEarly(ctx, id, t, stored.QueueOffset, call.Client)
				c.inject(out, frame)
				if !asked {
					c.afterFunc(ownCheckAfter, func() { x.checkEarly(ctx, id, t, stored.QueueOffset, "") })
				}
			})
			return nil
		}
	}
	return frame, nil
}

// checkEarly asks a producer that does not have the address except, and waits briefly for its answer. It
// reports whether one was asked.
func (x *chaos) checkEarly(ctx context.Context, id string, t *transaction, halfOffset int64, except string) bool {
	ctx, cancel := context.WithTimeout(ctx, earlyHold)
	defer cancel()
	if b := x.brokerAt(t.server); b == nil || !b.CheckOnce(ctx, halfOffset, except) {
		return false
	}
	x.note("early check: transaction %s is checked before its outcome has arrived", id)
	select {
	case <-t.answers:
	case <-ctx.Done():
	}
	return true
}

// endTransaction may lose a commit. It also has the orphan of a transaction checked, once the outcome is known.
func (x *chaos) endTransaction(c *tapConn, call *Call, frame []byte) []byte {
	var req wire.EndTransactionRequest
	if req.DecodeExt(call.frame) != nil {
		return frame
	}
	x.mu.Lock()
	t := x.transactions[req.MsgID]
	if t == nil {
		x.mu.Unlock()
		return frame
	}
	lose, orphan := t.loseCommit, t.orphan
	if req.CommitOrRollback != 0 { // if a check has decided, the producer must hear the broker's real answer
		t.loseCommit, t.orphan = false, nil
	}
	x.mu.Unlock()
	switch {
	case req.FromCheck:
		select {
		case t.answers <- req.CommitOrRollback:
		default:
		}
	case lose && req.CommitOrRollback == wire.SysTranCommit:
		x.note("lost commit: transaction %s is left to a check", req.MsgID)
		x.start(func(ctx context.Context) { x.settle(ctx, t, &req) })
		return c.reply(in, call.frame, rocketmq.Code(wire.RespSuccess), "")
	case orphan != nil && req.CommitOrRollback != 0:
		if _, logOffset, err := wire.ParseOffsetMsgID(string(orphan.OffsetMsgID)); err == nil {
			req.TranStateOffset, req.CommitLogOffset = orphan.QueueOffset, logOffset
			x.start(func(ctx context.Context) { x.settle(ctx, t, &req) })
		}
	}
	return frame
}

// settle sends the check that the broker would send seconds later. If no producer is left to answer, it
// applies the known outcome, as another instance of the service would. If the answer remains Unknown, the
// transaction is left to the broker's own checks.
func (x *chaos) settle(ctx context.Context, t *transaction, outcome *wire.EndTransactionRequest) {
	for try := range checkTries {
		b := x.brokerAt(t.server)
		if b == nil || !clock.Sleep(ctx, clock.Real(), time.Millisecond<<try) {
			return
		}
		decided, answered := false, false
		limited, cancel := context.WithTimeout(ctx, checkLimit)
		if b.CheckOnce(limited, outcome.TranStateOffset, "") {
			select {
			case answer := <-t.answers:
				decided, answered = answer != 0, true
			case <-limited.Done():
			}
		}
		cancel()
		if !answered {
			outcome.FromCheck = true // the immunity may have passed
			b.EndTransaction(ctx, outcome)
		}
		if decided || !answered {
			// The answer was seen on its way to the broker.
			pollFor(ctx, checkLimit, func() bool { return !b.IsUndecided(outcome.TranStateOffset) })
			return
		}
	}
}

// pollFor waits until done returns true, but at most for limit.
func pollFor(ctx context.Context, limit time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_ = repeat(ctx, func(bool) (bool, error) { return done(), nil })
}
