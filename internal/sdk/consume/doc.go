// Package consume is the pipeline behind package consumer. It decides which sources a consumer has, fills
// their caches and commits offsets. Package dispatch calls the handlers, package offset knows where a group is,
// and package lease whether this member may use a queue.
//
//	popped topic (pop_receive.go) --> cache.Page --> handlers (package dispatch)
//	pulled queue (queue.go) --------> cache.Page --> handlers, or polls (poll.go)
//
// # Where to look
//
//	source.go      what a source is, and the table of sources
//	queue.go       the life of a pulled queue; its pulls are in pull.go
//	pop_receipt.go the life of a popped message
//	protocol.go    what a consumer is made of with each protocol
//	pull_check.go  what a queue checks after a lost connection
//	close_early.go how a consumer that closes hands over its idle queues
//	finished.go    how the next owner of a queue learns what is finished after the committed offset
//	overflow.go    how the messages of slow keys are moved to another topic, and read from there
//	snapshot.go    why a source waits
//	failed.go      how the decision of package retrypolicy about a failed message is carried out
//	retrywait.go   how a retry waits for its due time
//	streak.go      whether all messages fail, for admin tools
//	rebalance.go   how sources come and go
//
// # Modes
//
// Each mode has a file with its constructor, which gives the core an implementation of each interface in modes.go:
//
//	                   [ownership]          [offsets]       [delivery]
//	[NewPush]          balanced             brokerOffsets   HandlerConsumer
//	[NewPop]           popped               brokerOffsets   HandlerConsumer
//	[NewStreams]       popped               none            HandlerConsumer
//	[NewBroadcast]     everyQueue           storedOffsets   HandlerConsumer
//	[NewLitePull]      balanced             brokerOffsets   PollConsumer
//	[NewAssignedPull]  assignedQueues       brokerOffsets   PollConsumer
//
// All but NewStreams and NewAssignedPull join their group. [Puller] shares only the requests.
//
// A message is finished when its handler has succeeded, when a broker has taken a copy for the
// retry topic, or when a poll has returned it. The committed offset is that of the first message
// that is not done, so no message is ever skipped.
//
// # Goroutines and locks
//
// Each source has a goroutine, and so has each loop: rebalances, commits, heartbeats, leases and periodic
// checks. Short-lived ones make requests and call the listener. All belong to one run.Group.
//
// HandlerConsumer.tuning and AssignedPull.assignMu are taken first, then queue.mu, then any other.
// None is held across a request or a call of the application.
package consume
