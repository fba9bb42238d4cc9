// Package store stores the messages of a broker. One commit log of memory-mapped
// files holds all records in order of arrival. Each topic queue has a consume
// queue, whose 20-byte units point into the log. The files are byte for byte those
// of Apache RocketMQ 4.9 and 5.3. FORMAT.md describes them, and what happens after
// a crash.
//
// One lock orders the log ([Store.Put]). A dispatcher reads the log and updates
// everything derived from it: consume queues, the key index, and the notification
// that wakes waiting pulls. The same code runs after a restart for records that
// have not been dispatched yet.
//
// The first record of a queue creates a directory and a file. Short benchmarks with
// many queues mostly measure that.
//
// In tests, [mfile.Crash] simulates a disk that fails or loses power. With the build
// tag invariants, the store checks itself after each step.
package store
