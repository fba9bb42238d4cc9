package broker

import (
	"context"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/trans"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Transactions: END_TRANSACTION (37), RESUME_CHECK_HALF_MESSAGE (323). The broker sends
// CHECK_TRANSACTION_STATE (39). Package trans does the work.
//
// Fields read: 37 all of wire.EndTransactionRequest but names and ids; 323 msgId, an
// offset id.
//
// Answers: 37: 0 once the message and the op record are in the log, with synchronous
// flush on disk; no answer if commitOrRollback is 0; 1 malformed, no such half message,
// another group's, or not stored; 13 and 14 not stored; 200 already committed, 201
// already rolled back; 604 too late for a message with CHECK_IMMUNITY_TIME_IN_SECONDS.
// 323: 0; 1 no message there, not one that was given up, or not stored.
//
// Unlike Apache: a request for a transaction that is already decided changes nothing. The
// answer is 0 if the decision is the same, otherwise 200 or 201. Apache answers 0 and
// delivers the message, if need be a second time.
//
// A half message without PGROUP is refused with 13, because no producer could be asked about it. So is one with an
// invalid delay; delays count from the commit. config/transactionMetrics is not written.

func (b *Broker) handleEndTransaction(r *remoting.Request) {
	var req wire.EndTransactionRequest
	if malformed(r, req.DecodeExt(r.Frame())) || b.deniedMessage(r, acl.Pub, req.CommitLogOffset) {
		return
	}
	if req.CommitOrRollback == 0 {
		b.trans.End(&req, nil)
		r.Drop()
		return
	}
	replier, oneway := r.Replier(), r.Frame().IsOneway()
	b.trans.End(&req, func(code int32, remark string) {
		if code != wire.RespSuccess {
			// Most clients do not wait for the answer.
			b.log.Warn("transaction not ended", "group", req.Group, "id", req.MsgID, "code", code, "why", remark)
		}
		if b.journal != nil && !oneway { // the next leader may not have the decision yet
			b.replyCommitted(replier, code, remark, nil, nil)
			return
		}
		replier.Reply(code, remark, nil, nil)
	})
}

func newTrans(b *core, delays *delay.Levels, timers *delay.Timers) *trans.Service {
	cfg := &b.cfg
	return trans.New(trans.Config{
		Clock: b.clock, Log: b.log, Store: b.store, Host: b.host, Offsets: b.offsets,
		Timeout: cfg.TransactionTimeout, Interval: cfg.TransactionCheckEvery, Max: cfg.TransactionCheckMax,
		OpInterval: cfg.TransactionOpEvery, OpSize: cfg.TransactionOpBytes,
		Reserved: cfg.Store.FileReserved,
		Put:      b.putTransactional,
		Ended:    b.countTransaction,
		Park: func(m *store.Message) {
			switch s := scan(m.Properties); {
			case s.level > 0:
				delays.Park(nil, m, s.level)
			case s.timer.IsSet() && !s.timed:
				if _, _, code, why := timers.Park(nil, m, &s.timer); code != 0 {
					b.log.Error("delivering a committed message at once, its delivery time is invalid", "topic", string(m.Topic), "why", why)
				}
			}
		},
		Producers: b.producersOf,
		Ask:       b.askProducer,
		GiveUp: func() {
			b.createTopic(wire.TopicTranCheckMax, 1, wire.PermRead|wire.PermWrite, 0)
		},
	})
}

// producersOf returns the connections of a group's producers that may send to a topic. Every user
// can join any group of producers, and a question contains the message.
func (b *core) producersOf(group string, topic []byte) (conns []any) {
	for _, c := range b.clients.Producers(group) {
		if conn := c.Conn.(*remoting.Conn); conn.Err() == nil && b.maySend(c, topic) {
			conns = append(conns, conn)
		}
	}
	return conns
}

// askProducer sends a question to a producer.
func (b *core) askProducer(producer any, q *trans.Question) bool {
	conn := producer.(*remoting.Conn)
	q.Header.BrokerName = b.cfg.Name
	err := conn.CallOneway(&wire.Command{Code: wire.ReqCheckTransactionState, Ext: &q.Header, Body: q.Body})
	if err != nil {
		b.log.Debug("producer not asked about a transaction", "addr", conn.Remote(), "err", err)
	}
	return err == nil
}

// handleResumeCheck makes the broker ask again about a transaction that was given up.
func (b *Broker) handleResumeCheck(r *remoting.Request) {
	id := r.Frame().Text("msgId")
	_, phy, err := wire.ParseOffsetMsgID(id)
	if malformed(r, err) || b.deniedMessage(r, acl.Update, phy) {
		return
	}
	buf, ok := b.store.ViewMessage(nil, phy)
	var rec wire.Record
	if ok {
		_, err := wire.DecodeRecord(buf, &rec)
		ok = err == nil && string(rec.Topic) == wire.TopicTranCheckMax
	}
	if !ok {
		r.Reply(wire.RespSystemError, "no message of "+wire.TopicTranCheckMax+" at the offset, "+strconv.FormatInt(phy, 10), nil, nil)
		return
	}
	m := trans.Resumed(&rec)
	if res, _ := b.store.Put(&m, nil); !res.Status.Stored() {
		r.Reply(wire.RespSystemError, "Put message back to "+wire.TopicHalf+" failed: "+res.Status.String(), nil, nil)
		return
	}
	b.confirm(r, nil, nil)
}

// SettleChecks blocks until everything that was stored before the call has been read, and
// producers have been asked about all transactions that are due.
func (b *Broker) SettleChecks(ctx context.Context) error {
	if err := b.store.WaitDispatched(ctx); err != nil {
		return err
	}
	return b.trans.Settle(ctx)
}

// NextCheck returns when a producer is next asked about a transaction; false if none is
// undecided. It is exact after [Broker.SettleChecks].
func (b *Broker) NextCheck() (time.Time, bool) { return b.trans.NextCheck() }

// AwaitAnswers blocks until the producers have answered all questions.
func (b *Broker) AwaitAnswers(ctx context.Context) error { return b.trans.AwaitAnswers(ctx) }

// CheckTransactions asks producers about all undecided transactions now, and returns how
// many questions were sent. If a group has no producer, the next one that joins is asked.
func (b *Broker) CheckTransactions(ctx context.Context) (int, error) {
	if err := b.store.WaitDispatched(ctx); err != nil {
		return 0, err
	}
	return b.trans.CheckNow(ctx)
}

// Undecided returns how many transactions are neither committed nor rolled back. It is
// exact after [Broker.SettleChecks].
func (b *Broker) Undecided() int { return b.trans.Undecided() }

// Checkable is like [Broker.Undecided], for the transactions that have a producer to check them.
func (b *Broker) Checkable() int { return b.trans.Checkable() }
