// Package explore implements testbroker.Explore.
//
// A [Run] is one execution of the user's test. It is a hook of the test's clients, and records their steps: calls of handlers,
// sends and database transactions. The first run has no fault. A plan derives the faults from its record, and each later run
// injects one of them.
//
// Message ids and the order of goroutines differ between runs, so a step is identified by its key: the path of causes from a send
// of the test, through the calls that handled it, to the step. Keys stay the same up to the fault.
package explore
