package embedded

import "context"

type commandLineKey struct{}

// WithCommandLine returns the context with which "henge serve" opens its node, whose messages then name flags instead of
// the fields of henge.Options.
func WithCommandLine(ctx context.Context) context.Context {
	return context.WithValue(ctx, commandLineKey{}, true)
}

// IsCommandLine reports whether ctx comes from WithCommandLine.
func IsCommandLine(ctx context.Context) bool { return ctx.Value(commandLineKey{}) != nil }
