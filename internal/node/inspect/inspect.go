// Package inspect shows a simulation the parts of a node that have no public API.
package inspect

import (
	"context"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Node is the inside of one process. An observer must only read it.
type Node struct {
	Name         string
	Store        *storage.Store
	ClusterState func() *ring.State // returns nil until the node has one
}

type observerKey struct{}

// WithObserver returns a context under which henge.Open passes its node to observe.
func WithObserver(ctx context.Context, observe func(Node)) context.Context {
	return context.WithValue(ctx, observerKey{}, observe)
}

// Publish passes a node to the observer of ctx, if it has one.
func Publish(ctx context.Context, n Node) {
	if observe, ok := ctx.Value(observerKey{}).(func(Node)); ok {
		observe(n)
	}
}
