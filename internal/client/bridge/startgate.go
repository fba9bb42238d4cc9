package bridge

import "context"

type startGateKey struct{}

// A StartGate waits until the consumers of a service know where they start, or until ctx ends.
type StartGate func(ctx context.Context) error

// WithStartGate returns the context for the parts of a service. The gate of an enclosing service still applies.
func WithStartGate(ctx context.Context, gate StartGate) context.Context {
	outer := StartGateOf(ctx)
	return context.WithValue(ctx, startGateKey{}, StartGate(func(ctx context.Context) error {
		if err := gate(ctx); err != nil {
			return err
		}
		return outer(ctx)
	}))
}

// StartGateOf returns the gate of the service that has started a part with ctx. Without a service, the gate is open.
func StartGateOf(ctx context.Context) StartGate {
	if gate, ok := ctx.Value(startGateKey{}).(StartGate); ok {
		return gate
	}
	return func(context.Context) error { return nil }
}
