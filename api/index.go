package api

import (
	"context"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/indexes"
	"github.com/hengedb/henge/replication/request"
)

// indexer is an optional interface of an Admin. Without it, the routes of indexes respond with 404.
type indexer interface {
	indexes.Admin
	Indexes(ctx context.Context, bucket string) ([]request.Index, error)
	DropIndex(ctx context.Context, bucket, name string, generation uint64) error
}

func (c *call) handleListIndexes(node indexer) int {
	all, err := node.Indexes(c.r.Context, c.route.bucket)
	for i := range all {
		all[i] = c.visibleIndex(all[i])
	}
	return c.writeResult(wire.Indexes{Indexes: all}, err)
}

func (c *call) handleGetIndex(node indexer) int {
	index, err := node.Index(c.r.Context, c.route.bucket, c.route.key)
	return c.writeResult(c.visibleIndex(index), err)
}

func (c *call) handlePutIndex(node indexer, body wire.IndexDefinition) int {
	index, err := node.CreateIndex(c.r.Context, c.route.bucket, c.route.key, body.Fields...)
	return c.writeResult(c.visibleIndex(index), err)
}

func (c *call) handleDropIndex(node indexer) int {
	return c.writeNoContent(node.DropIndex(c.r.Context, c.route.bucket, c.route.key, c.params.generation))
}

// visibleIndex removes the warning, which describes values, unless the caller may read them. Its example also reveals a
// key, so it needs the same rights as a query.
func (c *call) visibleIndex(index request.Index) request.Index {
	if c.caller.Need(access.Read, c.route.bucket) != nil {
		index.Warning = ""
	}
	if index.Warning == "" || c.caller.Need(access.List, c.route.bucket) != nil {
		index.Example = ""
	}
	return index
}
