// Package remoting implements connections that carry calls in both directions, the
// server that accepts them, and the client's pool that dials them. It knows nothing
// about topics or groups.
//
// # A connection
//
// Client and server use the same type, [Conn]. To send a frame, a caller appends it to
// the connection's output buffer. If no other goroutine is writing, the caller writes
// the buffer, without holding a lock, so frames of concurrent callers share a system
// call. A caller that must not write ([Later]) leaves that to the connection's flusher
// goroutine. If the peer does not read and a caller's write blocks, the flusher takes
// over after about 100 ms.
//
// One goroutine reads. It decodes frames in place, passes responses to their [Exchange] and
// requests to the [Handler], and writes the replies when it has no more complete frames.
//
// Both ends number their requests independently, so check the response flag of a frame
// before you match its number.
//
// Two things make a single synchronous caller fast: it reads its own response (readown.go), and
// both ends poll for a moment before they park (spin.go). Neither uses syscall.RawSyscall:
// it bypasses the scheduler, and the race detector would not see that a socket orders events.
//
// Calls have no timers. Each [Server] or [Pool] has a sweeper that checks every 50 ms for
// overdue calls, writes without progress and silent peers. It also closes idle connections.
// Connections with nothing but long polls are checked once a second. A call that only waits for a
// slow line can have its deadline postponed (transit.go).
//
// # Limits
//
// A server stops reading from a connection that has too much under way. Its [Guard] limits the
// number of connections, their memory and their TLS handshakes, and slows down hosts that keep failing.
//
// # Goroutines
//
// A connection has two (reader and flusher), a server one per listener plus
// the sweeper, a pool the sweeper plus one per dial under way. All belong to
// the server or the pool; its Close waits for them.
//
// # Locks
//
// Only Socket.verifying is held while another lock is taken. None is held across I/O, channel operations, or
// calls of [Exchange.Done], [Handler] and the callbacks. Only [Exchange.AppendFrame]
// and [Responder.AppendResponse] run under the lock of the output buffer: they encode
// and must not block.
package remoting
