// Package sqlmq connects messages to the transactions of a SQL database, so that a change is
// announced if and only if it commits, and a message takes effect once. It supports PostgreSQL,
// MySQL 8, MariaDB and SQLite through database/sql, and imports no driver. The module contrib/pgxmq
// has the same for the native interface of pgx.
//
// A [Store] has the tables. There are two ways to send, and one to receive:
//
//   - [Store.Add] writes messages to the outbox in your transaction, and a [Relay] sends them.
//   - [Producer.Send] sends one transactional message, and runs your transaction.
//   - An [Inbox] makes handlers that get a transaction, and skip messages that have taken effect.
//
// # What "once" covers
//
// Messages are still delivered at least once, and a function may be called several times for
// one message. But at most one of its transactions commits. So "once" covers what the function
// writes through its [*sql.Tx], including messages for the outbox. It does not cover anything
// else, such as HTTP requests or direct sends.
//
// Functions that get a transaction must return every error of its statements, and must neither
// commit it nor roll it back. After a deadlock, MySQL runs further statements outside of it.
//
// docs/DATABASE.md is the guide, and docs/reference/DATABASE.md has privileges, poolers and repairs.
package sqlmq
