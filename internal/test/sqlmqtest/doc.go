// Package sqlmqtest tests package sqlmq on PostgreSQL, MariaDB and SQLite, and has its benchmark.
package sqlmqtest
