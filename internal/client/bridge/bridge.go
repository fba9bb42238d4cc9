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

// Inside is embedded in a rocketmq.Client. It exports nothing, so the client gains no public name.
type Inside struct{ h *Handle }

// Hide returns the Inside from which [Of] takes h.
func Hide(h *Handle) Inside { return Inside{h} }

func (i Inside) handle() *Handle { return i.h }

// clientPointer is *rocketmq.Client, which this package cannot import.
type clientPointer[C any] interface {
	*C
	handle() *Handle
}

// Of returns the inside of a *rocketmq.Client, nil for a nil client.
func Of[C any, P clientPointer[C]](c P) *Handle {
	if c == nil {
		return nil
	}
	return c.handle()
}

// config has the methods of the unexported type that a rocketmq.Option changes.
type config interface {
	SetGRPC(g *client.GRPC)
	SetTestCluster(c TestCluster)
}

// WithGRPC returns the option that lets a client speak gRPC. O is rocketmq.Option.
func WithGRPC[O ~func(C), C config](g *client.GRPC) O {
	return func(c C) { c.SetGRPC(g) }
}

// TestCluster is what a cluster of package testbroker sets in its clients. Each field may be zero.
type TestCluster struct {
	// GRPCServers returns the addresses for a client that has an option of package grpcmq and no resolver. given has the
	// addresses of all its options, so their order does not matter.
	GRPCServers  func(given []string, onlyGRPC bool) ([]string, error)
	NextInstance func() string    // names a client that has no instance name
	ManualClock  func() time.Time // the time of the brokers
	VirtualTime  bool             // the cluster runs in a bubble of testing/synctest
	Created      func(rt *client.Runtime)
}

// InTestCluster returns the option for a client of a test cluster. O is rocketmq.Option.
func InTestCluster[O ~func(C), C config](cluster TestCluster) O {
	return func(c C) { c.SetTestCluster(cluster) }
}
