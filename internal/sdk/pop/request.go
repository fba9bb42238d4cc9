package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// remarkOversized begins what rmqbroker sends in place of an answer above its own frame limit.
const remarkOversized = "answer is larger than the frame limit"

// repetition is a queue that an ordered POP without an answer may have blocked. Brokers let a POP with the same
// attempt id pass. The lost one is repeated queue by queue, because a second POP for any queue could leave
// some out, and a third would return again what the second has returned.
type repetition struct {
	attempt []byte
	queue   int32
	until   time.Time // the queue is blocked
}

// popRequest returns a POP for all queues of a topic, which the broker answers at once.
func (c *receiver) popRequest(t *topic, limit int, invisible time.Duration) wire.PopRequest {
	return wire.PopRequest{
		Group: c.groupWire, Topic: t.wireBytes, QueueID: wire.AnyQueue, MaxMsgs: int32(limit), InvisibleMillis: invisible.Milliseconds(),
		InitMode: wire.PopFromMin, ExprType: t.exprType, Expr: t.expr, BornTime: wire.PopNeverLate, Order: c.ordered,
	}
}

// pop takes up to limit messages from a target, and updates the target.
func (c *receiver) pop(ctx context.Context, x *target, addr string, limit int, invisible time.Duration) []*Delivery {
	room := c.memory.answerRoom(c.maxFrame / 4 * 3)
	c.mu.Lock()
	req := c.popRequest(x.topic, x.sizes.fit(limit, room), invisible)
	reserved := x.sizes.reservation(int(req.MaxMsgs), room)
	c.mu.Unlock()
	if c.memory.reserve(ctx, reserved) != nil {
		return nil
	}
	if err := c.checkFilter(ctx, x.topic); err != nil {
		c.memory.admit(reserved, 0)
		if ctx.Err() == nil {
			c.backOff(x, addr, err)
		}
		return nil
	}
	if c.ordered {
		c.chooseAttempt(x, &req)
	}
	ctx, cancel := c.withGrace(ctx)
	defer cancel()
	sent := time.Now()
	h, body, err := c.exchange(ctx, x, addr, &req)
	if err != nil {
		c.memory.admit(reserved, 0)
		c.backOff(x, addr, c.noteLost(x, &req, err))
		return nil
	}
	got, err := c.decode(x, &h, body, sent)
	if err != nil {
		c.log.Error("cannot decode received messages, they will be delivered again", "topic", x.topic.name, "broker", x.broker, "err", err)
	}
	var charge, largest int64
	if len(got) > 0 {
		charge, largest = got[0].response.charge, got[0].response.largest
	}
	c.memory.admit(reserved, charge)
	c.notePop(x, largest, h.Rest, req.QueueID != wire.AnyQueue)
	return got
}

// chooseAttempt makes req a repetition if one is due, and else a new attempt.
func (c *receiver) chooseAttempt(x *target, req *wire.PopRequest) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	x.repeat = slices.DeleteFunc(x.repeat, func(r repetition) bool { return now.After(r.until) || !slices.Contains(x.queues, r.queue) })
	if len(x.repeat) == 0 {
		req.AttemptID = c.cfg.Runtime.AppendID(nil, now)
		return
	}
	req.AttemptID, req.QueueID, x.repeat = x.repeat[0].attempt, x.repeat[0].queue, x.repeat[1:]
}

// noteLost prepares for the messages that a broker may have returned for a POP that has failed. It returns the error to report.
func (c *receiver) noteLost(x *target, req *wire.PopRequest, err error) error {
	invisible := millis(req.InvisibleMillis)
	be, refused := errors.AsType[*rocketmq.BrokerError](err)
	oversized := errors.Is(err, wire.ErrFrame) || refused && strings.HasPrefix(be.Remark, remarkOversized)
	broken, _ := errors.AsType[*remoting.ConnError](err)
	unsent := refused && !oversized || errors.Is(err, remoting.ErrGoAway) || broken != nil && broken.Op == "dial"
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range x.queues {
		if c.ordered && (id == req.QueueID || req.QueueID == wire.AnyQueue && !unsent) {
			x.repeat = append(x.repeat, repetition{req.AttemptID, id, time.Now().Add(invisible)})
		}
	}
	if !oversized {
		return err
	}
	x.sizes.noteOversized(int(req.MaxMsgs), c.maxFrame, invisible)
	if req.MaxMsgs == 1 {
		return fmt.Errorf("a message may be larger than rocketmq.WithMaxFrame allows: %w", err)
	}
	return fmt.Errorf("the answer for %d messages may have been too large, asking for fewer: %w", req.MaxMsgs, err)
}

// exchange sends a POP. body is nil if there are no messages.
func (c *receiver) exchange(ctx context.Context, x *target, addr string, req *wire.PopRequest) (h wire.PopResponse, body []byte, err error) {
	dialing, stop := c.cfg.Runtime.Limited(ctx)
	defer stop()
	by, _ := dialing.Deadline()
	conn, err := c.cfg.Runtime.Conn(dialing, addr)
	if err != nil {
		return h, nil, err
	}
	f, err := c.cfg.Runtime.CallOn(ctx, conn, by, &wire.Command{Code: wire.ReqPopMessage, Ext: req})
	switch {
	case err != nil:
		return h, nil, err
	case f.Code == wire.RespPollingFull:
		return h, nil, nil
	case f.Code != wire.RespSuccess && f.Code != wire.RespPollingTimeout:
		return h, nil, refusal(wire.ReqPopMessage, addr, f)
	}
	if err := h.DecodeExt(f); err != nil {
		return h, nil, fmt.Errorf("answer to a POP: %w", err)
	}
	if h.PopTime > 0 {
		x.clockAhead.Store(h.PopTime - time.Now().UnixMilli())
	}
	if f.Code == wire.RespSuccess {
		body = f.Body
	}
	return h, body, nil
}
