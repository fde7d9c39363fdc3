// Package embedded marks the requests that a program makes to its own node. Such a caller blocks in its own goroutine and
// still owns its value, so it costs the node no memory until it is admitted, and it has no other node to try.
package embedded

import "context"

type callKey struct{}

// WithCall returns a context for an embedded call. The node copies the value of a put once it has admitted it.
func WithCall(ctx context.Context) context.Context { return context.WithValue(ctx, callKey{}, true) }

// IsCall reports whether ctx comes from WithCall.
func IsCall(ctx context.Context) bool { return ctx.Value(callKey{}) != nil }
