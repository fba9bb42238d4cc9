package bridge

import "context"

type dryRunKey struct{}

// DryRun returns a context with which ResetOffset, SkipBacklog, CloneOffset, SkipMessage, Resend,
// ResendSelected and Discard of package admin make their checks and return their result, but change
// nothing. Other methods ignore it, so it is not public.
func DryRun(ctx context.Context) context.Context { return context.WithValue(ctx, dryRunKey{}, true) }

// IsDryRun reports whether ctx comes from [DryRun].
func IsDryRun(ctx context.Context) bool { return ctx.Value(dryRunKey{}) != nil }
