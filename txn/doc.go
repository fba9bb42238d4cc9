// Package txn sends a message if, and only if, a local transaction commits, even if
// processes die in between. It corresponds to TransactionMQProducer of Apache's client.
// With a SQL database, use sqlmq.Producer, which runs the transaction and answers the checks.
//
//	tp, err := txn.NewProducer(client, "order-service", func(ctx context.Context, half *rocketmq.MessageView) (txn.State, error) {
//		// Called if the outcome was lost. The local transaction may still be running, so keep
//		// it from committing before you answer Rollback; see Checks.
//		switch committed, err := db.AbortUnlessCommitted(ctx, half.TransactionID); {
//		case err != nil:
//			return txn.Unknown, err
//		case committed:
//			return txn.Commit, nil
//		}
//		return txn.Rollback, nil
//	})
//	...
//	res, err := tp.Send(ctx, msg, func(ctx context.Context, tx txn.Tx) (txn.State, error) {
//		if order.Empty() {
//			return txn.Rollback, errEmpty // nothing was written
//		}
//		if err := db.InsertOrder(ctx, order, tx.ID); err != nil {
//			return txn.Unknown, err // the order may have been written all the same
//		}
//		return txn.Commit, nil
//	})
//
// # Errors
//
// If Send returns nil, the local transaction has committed, and the message is
// delivered now or after a check. Most errors mean that nothing has happened. There are
// two exceptions. After [ErrUnknown] the transaction may have committed: a check will
// find out. After [ErrLost] it has committed, but the message will not be delivered.
// With [WithBackgroundCommit], a hook reports ErrLost after Send has returned nil.
//
// A database can report an error although it has committed, for example when the
// connection breaks or the context ends. Therefore return [Unknown] with errors of the
// database, and [Rollback] only if your own code decides against the transaction.
//
// # Checks
//
// The broker first stores the message without delivering it. Then the local transaction
// runs, and the producer tells the broker its outcome. If the broker does not learn the
// outcome within 6 s, it sends a check to a producer of the same group, and repeats it
// every 30 s (60 s before 5.0), up to 15 times. These are the defaults of Apache's
// broker.
//
// Any producer of the group may get the check, not only the one that started the
// transaction, and the transaction may still be running. So a missing row does not mean
// that it was rolled back. Keep a table of outcomes with the transaction id as its primary
// key. The local transaction inserts "committed" along with its data. The [Checker] inserts
// "aborted" unless there is a row, and answers with the row that is there then. Only one of
// the two inserts can succeed. Package sqlmq does that for SQL databases.
//
// If transactions may take longer than 6 s, set [WithImmunity], so that checks do not abort them.
//
// As with every send, a message may be delivered more than once.
//
// # Behind Apache's proxy
//
// The remoting port of Apache's proxy drops the outcome that Send reports, and only forwards
// answers to checks. So every transaction is decided by the Checker, and its message arrives
// after the next check. Result.Unconfirmed then matches [rocketmq.ErrUnsupported]. Keep a
// producer of the group running, and lower the broker's transactionCheckInterval. Use
// [WithTopics], or a new producer gets no checks before its first transaction.
//
// Over gRPC outcomes take effect at once; package grpcmq says which transactions use it.
package txn
