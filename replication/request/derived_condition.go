package request

import "context"

type derivedConditionKey struct{}

// WithDerivedCondition returns a context for a write whose IfMatch a server has derived from a read, for example to
// evaluate a list of ETags. A second copy of the client's request can derive another ETag, so a linearizable bucket
// must record the write's rejection to make it final.
func WithDerivedCondition(ctx context.Context) context.Context {
	return context.WithValue(ctx, derivedConditionKey{}, true)
}

// HasDerivedCondition reports whether ctx comes from WithDerivedCondition.
func HasDerivedCondition(ctx context.Context) bool { return ctx.Value(derivedConditionKey{}) != nil }
