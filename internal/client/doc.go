// Package client is the runtime behind rocketmq.Client. It keeps the routes of topics, the
// connections to name servers and brokers, and the groups that this client is a member of.
// It does not import the root package. Names of topics and groups are those on the wire,
// with the prefix of the namespace (see [Runtime.Wrap]).
//
// The life of a server is in server.go, and the wait for a master in master.go.
//
// A [Runtime] starts with its first use. Then one goroutine refreshes routes, one compares those
// of several name servers, one sends heartbeats, one probes each broker that does not answer, and
// short-lived ones send requests to name servers and brokers. Close ends them all.
//
// # Locks
//
// No lock is held while another is taken, across I/O or channel operations, or while a
// registered group is called. Using a cached route or a live connection takes no lock.
package client
