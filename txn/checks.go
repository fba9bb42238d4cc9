package txn

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Checker returns the outcome of a local transaction whose broker does not know it,
// possibly one of another process of the group. half is the message. Its TransactionID
// is the Tx.ID that the local transaction got.
//
// If the Checker returns [Unknown] or an error, or panics, the broker asks again later. With an error,
// the State does not count.
//
// Checkers are called concurrently, see [WithCheckConcurrency]. ctx ends after
// [WithCheckTimeout], or when [Producer.Close] runs out of time.
//
// # Writing a Checker
//
// The transaction may still be running in another process, so a missing row does not mean that it was
// rolled back. Return [Rollback] only when it can no longer commit, or its message is lost.
//
// Keep a table of outcomes with the transaction id as its primary key. The local transaction inserts
// "committed" along with its data. The Checker inserts "aborted" unless there is a row, and answers with the row
// that is there then. Only one of the two inserts can succeed. Use the primary database, keep the rows of aborted
// transactions, and delete the others only when no check can come any more. Package sqlmq does all that.
//
// If you cannot add a table, answer [Unknown] for a missing row until half.BornAt is older than any
// transaction can be. That is only safe if the database enforces this limit and the clocks agree.
//
// # When checks come
//
// By default, a broker sends the first check once the half message is 6 s old ([WithImmunity]),
// repeats it every 30 s
// (transactionCheckInterval; 60 s before 5.0), and gives up after 15 rounds (transactionCheckMax). Apache's brokers
// also count rounds in which no producer of the group is connected. So an outage of all producers that lasts longer
// loses the undecided messages; raise transactionCheckMax if that can happen.
//
// A producer logs a warning if it answers Unknown to the tenth check or a later one. A message that the broker gives up on goes to
// the topic TRANS_CHECK_MAX_TIME_TOPIC. "rmq doctor" reports that, and "rmq msg recheck" has it checked again.
//
// A transaction that is running in [Producer.Send] of this producer, or whose outcome it is still sending,
// is answered with Unknown without a call of the Checker.
type Checker func(ctx context.Context, half *rocketmq.MessageView) (State, error)

// maxWaitingBytes limits the checks that wait for their turn. Brokers ask about all undecided
// transactions at once, and repeat a dropped check only half a minute later.
const maxWaitingBytes = 64 << 20

// size returns about how much memory a check takes.
func (x *check) size() int { return len(x.record) + 512 }

// checks answers the brokers' questions about half messages. It starts up to
// WithCheckConcurrency workers when there is something to do, and they end when nothing
// is left.
type checks struct {
	p     *Producer
	check Checker
	tasks *run.Group
	inf   compress.Inflater

	mu      sync.Mutex // guards all below; nothing that blocks is called under it
	closed  bool
	workers int
	waiting []*check
	bytes   int               // of the waiting ones
	byID    map[string]*check // waiting and running
	dropped int
}

// check is a question about a half message. If the broker repeats it before it is
// answered, there is one answer.
type check struct {
	id     string
	record []byte
	broker string
	answer send.Decision // goes to the latest question; guarded by checks.mu
}

func newChecks(p *Producer, f Checker) *checks {
	return &checks{p: p, check: f, tasks: run.NewGroup(context.Background()), byID: map[string]*check{}}
}

// receive takes a question. It is called on the reader of a connection and does not block.
func (c *checks) receive(addr string, f *wire.Frame) {
	var h wire.CheckTransactionRequest
	var r wire.Record
	if err := h.DecodeExt(f); err != nil {
		c.p.log.Warn("ignoring a malformed transaction check", "addr", addr, "err", err)
		return
	}
	if _, err := wire.DecodeRecord(f.Body, &r); err != nil {
		c.p.log.Warn("ignoring a transaction check with a malformed message", "addr", addr, "err", err)
		return
	}
	if c.p.foreign(string(r.Topic)) {
		c.p.log.Warn("ignoring a transaction check about another namespace; services in different namespaces need different names for their unprefixed groups", "topic", string(r.Topic))
		return
	}
	id := r.Properties.Text(wire.PropUniqKey)
	if id == "" {
		id = h.OffsetMsgID
	}
	answer := send.Decision{
		ID: id, ProxyID: h.TransactionID, Topic: c.p.rt.Unwrap(string(r.Topic)), Broker: h.BrokerName, Addr: addr,
		HalfOffset: h.TranStateOffset, LogOffset: h.CommitLogOffset, FromCheck: true,
	}
	c.p.unconfirmed.noteCheck(id, r.StoreHost.String(), h.TranStateOffset)
	if waiting, full := c.add(&check{id: id, record: f.Body, broker: h.BrokerName, answer: answer}); full {
		c.p.log.Warn("too many transaction checks are waiting, dropping some; the brokers will repeat them", "waiting", waiting)
	}
}

// add queues a check and starts a worker if one is free. full is true if it is the first one
// for which there is no room.
func (c *checks) add(x *check) (waiting int, full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, false
	}
	if pending := c.byID[x.id]; pending != nil {
		pending.answer = x.answer
		return 0, false
	}
	if c.bytes+x.size() > maxWaitingBytes && len(c.waiting) > 0 {
		c.dropped++
		return len(c.waiting), c.dropped == 1
	}
	c.waiting = append(c.waiting, x)
	c.bytes += x.size()
	c.byID[x.id] = x
	if c.workers < c.p.cfg.concurrency && c.tasks.Go(c.work) {
		c.workers++
	}
	return 0, false
}

// work answers checks until none is left.
func (c *checks) work(ctx context.Context) {
	for {
		x, dropped := c.next()
		if dropped > 0 {
			c.p.log.Info("no transaction checks are waiting any more", "dropped", dropped)
		}
		if x == nil {
			return
		}
		c.handle(ctx, x)
	}
}

// next removes the oldest waiting check. If there is none it returns nil, and the number of
// checks that were dropped since that was last so; the worker must then end.
func (c *checks) next() (x *check, dropped int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		c.workers--
		dropped, c.dropped = c.dropped, 0
		return nil, dropped
	}
	x = c.waiting[0]
	c.waiting[0] = nil
	c.waiting = c.waiting[1:]
	c.bytes -= x.size()
	return x, 0
}

// lateCheck is the number of checks from which a broker with default settings will soon give up.
const lateCheck = 10

// handle finds out the outcome of a transaction and tells the broker.
func (c *checks) handle(ctx context.Context, x *check) {
	half, err := c.view(x)
	s := Unknown
	switch {
	case err != nil:
		c.p.log.Error("a transaction check has a message that cannot be read", "id", x.id, "err", err)
	case c.p.running.has(x.id):
		c.p.log.Debug("the broker asks about a transaction that is still running", "id", x.id, "topic", half.Topic)
	default:
		s = c.ask(ctx, half)
	}

	c.mu.Lock()
	answer := x.answer
	delete(c.byID, x.id) // from now on a question gets an answer of its own
	c.mu.Unlock()
	answer.Outcome = s.flag()
	if half != nil {
		answer.Tag, answer.Keys, answer.Region = half.Tag, half.Keys, half.Properties.Get(wire.PropMsgRegion)
		if n, _ := strconv.Atoi(half.Properties.Get(wire.PropTranCheckTimes)); s == Unknown && n >= lateCheck {
			c.p.log.Warn("a transaction is still undecided; the broker discards its message after transactionCheckMax checks, 15 by default", "id", x.id, "topic", half.Topic, "checks", n)
		}
	}
	err = c.p.pipe.Decide(context.WithoutCancel(ctx), &answer)
	switch {
	case err == nil:
		if s == Commit {
			c.p.unconfirmed.confirm(x.id)
		}
	case rejection(s, err) != nil:
		c.p.log.Warn("the answer to a transaction check came too late", "id", x.id, "state", s, "err", err)
	default:
		c.p.log.Warn("the answer to a transaction check failed; the broker will ask again", "id", x.id, "state", s, "err", err)
	}
}

// ask calls the checker and logs its errors.
func (c *checks) ask(ctx context.Context, half *rocketmq.MessageView) State {
	s, err := c.call(ctx, half)
	var panicked *rocketmq.PanicError
	switch {
	case err == nil:
		return s
	case errors.As(err, &panicked):
		c.p.log.Error("panic in a transaction check; the broker will ask again", "id", half.ID, "topic", half.Topic, "panic", fmt.Sprint(panicked.Value), "stack", string(panicked.Stack))
		return Unknown
	}
	c.p.log.Error("a transaction check failed; the broker will ask again", "id", half.ID, "topic", half.Topic, "err", err)
	return Unknown
}

// call calls the checker. A panic is returned as an error.
func (c *checks) call(ctx context.Context, half *rocketmq.MessageView) (s State, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.p.cfg.checkTimeout)
	defer cancel()
	s = Unknown
	err = guard.Call[rocketmq.PanicError](func() error {
		state, err := outcome(c.check(ctx, half))
		s = state
		return err
	})
	return s, err
}

// view decodes the half message for the application.
func (c *checks) view(x *check) (*rocketmq.MessageView, error) {
	var r wire.Record
	if _, err := wire.DecodeRecord(x.record, &r); err != nil {
		return nil, err
	}
	body, err := c.inf.Inflate(r.Body, r.SysFlag)
	if err != nil {
		return nil, err
	}
	r.Body = body
	topic := c.p.rt.Unwrap(string(r.Topic))
	v := &rocketmq.MessageView{Topic: topic, Queue: rocketmq.Queue{Topic: topic, Broker: x.broker, ID: int(r.QueueID)}, Offset: r.QueueOffset}
	var ids []byte
	var keys []string
	view.Message(v, &r, &ids, &keys)
	v.TransactionID = v.ID
	return v, nil
}

// close drops the waiting checks and waits for the running ones. If ctx ends first, it
// cancels them.
func (c *checks) close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.waiting, c.bytes = nil, 0
	running := c.workers > 0
	c.mu.Unlock()
	err := c.tasks.WaitContext(ctx)
	c.tasks.Cancel(rocketmq.ErrClosed)
	if err != nil && running {
		return fmt.Errorf("txn: checks are still running: %w", err)
	}
	return nil
}
