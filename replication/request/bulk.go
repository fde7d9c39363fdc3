package request

import "context"

type bulkKey struct{}

// WithBulk returns a context that marks a node's requests as bulk work, such as an import. The node delays them while
// they would slow down other requests. A client of the HTTP API marks its requests with client.Options.Bulk instead.
func WithBulk(ctx context.Context) context.Context { return context.WithValue(ctx, bulkKey{}, true) }

// IsBulk reports whether ctx comes from WithBulk.
func IsBulk(ctx context.Context) bool { return ctx.Value(bulkKey{}) != nil }
