package request

import (
	"context"

	"github.com/hengedb/henge/replication/internal/clientconn"
)

// WithConnection returns a context for requests that arrive on one client connection. hungUp must report, without
// consuming input, whether the client has closed the connection. The coordinator calls it just before it applies a
// write, so that it can drop writes that their clients have abandoned. Only servers need this function.
func WithConnection(ctx context.Context, hungUp func() bool) context.Context {
	return clientconn.With(ctx, hungUp)
}

// HungUp reports whether the client of the request in ctx has closed its connection. It returns false if ctx does not
// come from WithConnection.
func HungUp(ctx context.Context) bool { return clientconn.Of(ctx).HasHungUp() }

// HasConnection reports whether ctx comes from WithConnection. Such a request may have waited in a socket buffer for an
// unknown time before it was read.
func HasConnection(ctx context.Context) bool { return clientconn.Of(ctx) != nil }
