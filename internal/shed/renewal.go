package shed

import "context"

type renewalKey struct{}

// WithRenewal marks the calls that renew a lock, which a client must not queue behind its other calls.
func WithRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

// IsRenewal reports whether ctx derives from the result of WithRenewal.
func IsRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }
