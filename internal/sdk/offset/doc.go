// Package offset knows where a group is in a queue, and where it starts. It makes all requests of the SDK about
// committed offsets, and all searches by time.
//
//	queue.go    the requests about one queue
//	search.go   the offset of a position
//	start.go    the rules for a queue in which the group has no offset, without I/O
//	topic.go    the facts for these rules
//	pulled.go   the offset at which a member begins to pull a queue
//	commits.go  what a broker has been told of a reader's offset
//	mark.go     whether an offset still stands for the same message
//	finished.go which messages after the committed offset are finished
//	lastcall.go whether a popped message has ended its process
//
// It starts no goroutine that outlives a call.
package offset
