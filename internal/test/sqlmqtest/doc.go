// Package sqlmqtest tests package sqlmq on PostgreSQL, MariaDB and SQLite, and has its benchmark.
//
// # The kill test
//
// TestKill ("make sql-kill") runs on each database, with a broker that flushes synchronously. It also
// runs behind PgBouncer. Two processes place orders, and two receive them through an inbox. Even orders
// send three events in two transactions through the outbox, to an Ordered consumer with ByKey. Odd ones
// send a transactional message to a Push consumer. Every seventh order rolls back after it has sent.
//
// Services, broker and database server are killed with SIGKILL in turn. The seed fixes the victims and
// the orders at which they die, but not the timing. A run fails if some kind of process was never
// killed under load.
//
// The audit begins when the outbox is empty, the broker has checked its transactions, and the groups
// have no lag. Each event of a committed transaction must have one effect, in the order of its key,
// and no other event may have any. To keep logs and stores, pass -artifacts to go test.
//
// TestKillTimers uses the same processes for timers. It aims new times and cancellations at the moment in which a relay
// moves the timer, and each transaction records its own result for the audit.
package sqlmqtest
