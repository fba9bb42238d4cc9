// Package chaos injects faults into elected groups under load, and checks what the clients saw
// against what the members have stored. Run it with "make chaos" and "make failover-times".
//
// A round starts a new group (cluster.go), either in virtual time (virtual.go, network.go) or as
// rmqbroker processes (process.go). Clients (load.go, probes.go) record a history (history.go) while
// the faults of a plan occur (plan.go, faults.go). The checker (check.go) judges it afterwards.
//
// The seed of a round chooses the size of the group, its flush mode and the faults. Every tenth seed
// uses processes. The others run in virtual time, which adds partitions, power failures, disk faults
// and clock jumps. At most a minority loses data at a time, and the group must recover without help.
//
// # Findings
//
// Each finding of the checker is the violation of a rule:
//
//   - lost: an acknowledged message is stored, at the returned queue and offset unless it is delayed
//     or transactional.
//   - invented: a stored message was sent, and not rolled back or recalled. A delivered one is stored.
//   - reordered: the messages of a key are stored in the order of their sends. Ordered consumers skip
//     nothing of a queue, or with ByKey of a key.
//   - overlapping calls: with ByKey, a key has one call at a time, and a queue one member.
//   - not handled: each consumer group gets each acknowledged message.
//   - offsets behind: the leader has the last confirmed offset, or that of a commit without an answer.
//   - unequal logs: committed logs are equal byte for byte, and the queues have the same messages.
//   - lock violations: locking and unlocking are linearizable.
//
// Duplicates are legal. Recalls are not checked after a clock jump. No log file is removed during a
// round, and no lock expires.
package chaos
