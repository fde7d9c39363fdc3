package api

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/feature/indexes"
	"github.com/hengedb/henge/replication/request"
)

// maxRangeDeletes bounds the keys that one request deletes, so that it ends long before a proxy gives up on it.
const maxRangeDeletes = 1000

// handleDeleteRange deletes one page of a range, and responds with the final record of that page's listing.
func (c *call) handleDeleteRange() int {
	if c.r.ContentLength != 0 {
		return c.fail(problem.Field("body", fmt.Errorf("%w: a delete cannot have a body", request.ErrBadValue)))
	}

	p := &c.params
	for param, value := range map[paramSet]string{paramPrefix: p.prefix, paramFrom: p.from, paramBefore: p.before} {
		if p.prefix+p.from+p.before == "" || p.seen&param != 0 && value == "" { // an unset variable must not widen the range
			return c.fail(problem.Field("prefix", fmt.Errorf("%w: a range delete needs prefix, from or before, and none may be empty", request.ErrBadParam)))
		}
	}
	if err := c.requireRights(access.List, access.Write); err != nil {
		return c.fail(err)
	}

	opts := p.scanOptions(&c.r.Header)
	if err := indexes.CheckDeleteBounds(&opts); err != nil { // kv.DeleteRange checks too, but blameScan would name another parameter
		return c.fail(problem.Field("prefix", err))
	}

	opts.Limit = min(cmp.Or(opts.Limit, maxRangeDeletes), maxRangeDeletes)
	n, err := kv.DeleteRange(c.r.Context, callBucket{c}, opts)

	// Some keys have been deleted, so the error must not say that nothing was written.
	if err != nil && n > 0 && !p.dryRun {
		err = partialError{err}
	}
	return c.writeResult(wire.Line{Complete: new(!opts.Page.More), Count: &n, Cursor: opts.Page.Cursor}, p.blameScan(err))
}

// partialError is the failure of a request that has already made some of its writes.
type partialError struct{ error }

// Unwrap returns the cause.
func (e partialError) Unwrap() error { return e.error }

// WriteOutcome implements the method that request.OutcomeOf looks for.
func (partialError) WriteOutcome() request.Outcome { return request.Unknown }

// callBucket is the bucket of a request, with the request's write options.
type callBucket struct{ *call }

// Scan implements kv.ScanDeleter.
func (b callBucket) Scan(ctx context.Context, o request.ScanOptions) iter.Seq2[request.Entry, error] {
	return b.server.keys.Scan(ctx, b.route.bucket, o)
}

// Delete implements kv.ScanDeleter.
func (b callBucket) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	if b.params.dryRun {
		return request.Receipt{}, nil
	}

	o.W = b.params.w
	o.Strict = b.params.strict
	o.Unsynced = b.params.unsynced
	return b.server.keys.Delete(ctx, b.route.bucket, key, o)
}
