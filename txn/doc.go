// Package txn sends a message if, and only if, a transaction of your database commits, even if
// the process dies in between. With a SQL database, use package
// [github.com/gorocketmq/rocketmq/sqlmq], which does the work below for you.
//
// The broker first stores the message without delivering it. Then your transaction runs, and the
// producer tells the broker its outcome:
//
//	p, err := txn.NewProducer(client, "shop", check)
//	if err != nil {
//		return err
//	}
//	_, err = p.Send(ctx, msg, func(ctx context.Context, tx txn.Tx) (txn.State, error) {
//		if err := db.InsertOrder(ctx, order, tx.ID); err != nil {
//			return txn.Unknown, err // the order may have been written all the same
//		}
//		return txn.Commit, nil
//	})
//
// If the outcome is unknown or does not arrive, the broker asks a producer of the group, which calls
// its function check. Read [Checker] before you write one, because the obvious check loses messages.
// [Producer.Send] lists the errors.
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
//
// # Where to go next
//
// [Producer.Begin] is for a transaction that does not fit into one function, and [NewListenerProducer]
// for code from Java's TransactionMQProducer. [WithBackgroundCommit] saves a round trip.
//
// docs/TRANSACTIONS.md is the guide.
package txn
