package rocketmq

import "context"

// Resolver finds the addresses of the name servers. The client calls it before the
// first request, then every two minutes, and whenever no name server answers. If it
// returns an error or no address, or panics, the client keeps the servers it knows.
// An address with https:// counts as an error unless the client uses TLS; see [WithTLS].
type Resolver interface {
	Resolve(ctx context.Context) ([]string, error)
}

// ResolverFunc is a function that implements [Resolver].
type ResolverFunc func(ctx context.Context) ([]string, error)

// Resolve calls f.
func (f ResolverFunc) Resolve(ctx context.Context) ([]string, error) { return f(ctx) }
