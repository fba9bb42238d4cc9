// Package proxy serves the gRPC clients of RocketMQ 5. It is a remoting client, so it works with our
// brokers and with those of Apache. Package gateway puts it on a port.
//
// # Sessions
//
// Each gRPC client has a session with its own client.Runtime, so brokers list each consumer as a
// member. Any call creates a session. Only Heartbeat needs the client's settings; its error makes
// clients send them again after a restart of the proxy. The end of a telemetry stream does not
// prove that its client is gone, because Python clients in one process cancel each other's streams.
//
// Sessions are never evicted. Instead, quota.go limits the memory of each host. It checks before a
// session grows, so concurrent calls can each exceed the quota by one step.
//
// # Receiving
//
// ReceiveMessage is one POP. The messages of push consumers get a lease, with which the proxy keeps
// them invisible (leases.go). If a caller or a session is gone, its messages are given back in a
// way that costs no attempt. This has limits:
//
//   - Leases are only in memory. After a crash of the proxy, a message whose lease was renewed is
//     delivered again.
//   - A message that a waiting POP finds just as its session closes returns after its invisible
//     time, and costs an attempt.
//   - A lost response is only noticed if the client's next poll repeats the attempt id or comes
//     over another connection. Otherwise its leases are renewed until maxRenewal is over.
//
// # Imitating Apache
//
// [Config.Apache] gives the same code the faults of Apache's proxy, for testbroker. The differences
// are in apache.go and apache_send.go; the other files only branch to them.
package proxy
