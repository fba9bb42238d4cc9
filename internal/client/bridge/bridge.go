// Package bridge lets the packages of this module reach what is inside a
// rocketmq.Client without an exported method on it, which every reader of the
// public documentation would have to look past.
package bridge

import (
	"context"
	"log/slog"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// Handle is the inside of a rocketmq.Client.
type Handle struct {
	Runtime *client.Runtime
	Logger  *slog.Logger
	Hooks   []any  // rocketmq.Hook
	Trace   string // the topic of rocketmq.WithTrace; "": none
	Relaxed bool   // see rocketmq.WithRelaxedValidation
	// Middleware has the rocketmq.Middleware of the client, the outermost first.
	Middleware []any
	// Adopt registers a producer or consumer to be closed with the client, in reverse order
	// of adoption; release unregisters it. grace is its time limit if the client is closed
	// with a context that has already ended. Adopt fails if the client is closed.
	Adopt func(close func(ctx context.Context) error, grace time.Duration) (release func(), err error)
	// AfterClose makes the client's Close call wait when it has closed the connections.
	AfterClose func(wait func())
	// ReserveGroup makes a consumer the only one of its group in the client until free is
	// called. It is an error if there is another one, or if the client is closed.
	ReserveGroup func(group string) (free func(), err error)
}

// These are set once, while package rocketmq is initialized.
var (
	of              func(c any) *Handle
	defaultInstance func(next func() string) any
	withManualClock func(now func() time.Time) any
	withGRPC        func(g *client.GRPC) any
	withServers     func(addrs []string, forGRPC ChooseServers) any
)

// Register is called by package rocketmq as a part of its initialization.
func Register(inside func(c any) *Handle) struct{} {
	of = inside
	return struct{}{}
}

// Of returns the inside of a *rocketmq.Client, nil for anything else and for
// a nil client.
func Of(c any) *Handle { return of(c) }

// RegisterDefaultInstance is like [Register], for [DefaultInstance].
func RegisterDefaultInstance(option func(next func() string) any) struct{} {
	defaultInstance = option
	return struct{}{}
}

// RegisterGRPC is like [Register], for [WithGRPC].
func RegisterGRPC(option func(g *client.GRPC) any) struct{} {
	withGRPC = option
	return struct{}{}
}

// RegisterManualClock is like [Register], for [WithManualClock].
func RegisterManualClock(option func(now func() time.Time) any) struct{} {
	withManualClock = option
	return struct{}{}
}

// WithManualClock returns the rocketmq.Option that tells a client the time of brokers with a manual clock.
func WithManualClock(now func() time.Time) any { return withManualClock(now) }

// WithGRPC returns the rocketmq.Option that lets a client speak gRPC.
func WithGRPC(g *client.GRPC) any { return withGRPC(g) }

// DefaultInstance returns a rocketmq.Option that calls next for the instance name of each client
// that has none.
func DefaultInstance(next func() string) any { return defaultInstance(next) }

// ChooseServers returns the addresses for a client that may speak gRPC. given has the addresses of all its options.
type ChooseServers func(given []string, onlyGRPC bool) ([]string, error)

// RegisterServers is like [Register], for [WithServers].
func RegisterServers(option func(addrs []string, forGRPC ChooseServers) any) struct{} {
	withServers = option
	return struct{}{}
}

// WithServers returns a rocketmq.Option that is like WithNameServers. If the client has an option of package
// grpcmq and no resolver, NewClient calls forGRPC after all options, so their order does not matter.
func WithServers(addrs []string, forGRPC ChooseServers) any { return withServers(addrs, forGRPC) }
