// Package pairs tests that every pair of options of consumer, event and sqlmq works as its comments say, or is
// refused at construction.
//
// For each pair, TestPairs builds a small service in virtual time, sends a backlog through its outbox, and checks the
// invariants and the promises of both features. To add an option, add a row to the table of its package, such as
// consumerFeatures. TestEveryOptionIsCovered fails until you do. The options of LitePull and Simple are in polled_test.go.
//
// A pair runs with one of the consumers that accept it. To run it with each of them, also in batches:
//
//	go test ./pairs -exhaustive
package pairs
