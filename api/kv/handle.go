package kv

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/replication/request"
)

// Handle wraps a [Bucket] with defaults for options that a request leaves unset:
//
//	views := kv.Handle{Bucket: node.Bucket("views"), R: 1, W: 1, Timeout: 5 * time.Second}
//
// Zero fields use the bucket's or cluster's defaults.
type Handle struct {
	Bucket  Bucket
	R       request.Count
	W       request.Count
	Timeout time.Duration // per request, and per page of a Scan

	// DisableSharing gives each update a read and a write of its own, which lowers the rate of a busy key. Its function
	// then sees only stored values, and never runs again once it has returned an error or ErrUnchanged.
	DisableSharing bool
}

var _ Bucket = Handle{}

// Get reads a key, using the handle's R and Timeout as defaults.
func (h Handle) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	o.R, o.Timeout = cmp.Or(o.R, h.R), cmp.Or(o.Timeout, h.Timeout)
	return h.Bucket.Get(ctx, key, o)
}

// Put stores a value, using the handle's W and Timeout as defaults.
func (h Handle) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return h.Bucket.Put(ctx, key, value, h.writeDefaults(o))
}

// Delete removes a key, using the handle's W and Timeout as defaults.
func (h Handle) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	return h.Bucket.Delete(ctx, key, h.writeDefaults(o))
}

// Scan iterates over keys, using the handle's Timeout as the default.
func (h Handle) Scan(ctx context.Context, o request.ScanOptions) iter.Seq2[request.Entry, error] {
	o.Timeout = cmp.Or(o.Timeout, h.Timeout)
	return h.Bucket.Scan(ctx, o)
}

// Update replaces a key's siblings with the result of merge. Its reads and writes use the handle's defaults. It is not a
// transaction, and merge may run several times, so it must have no side effects and must not write to any key.
func (h Handle) Update(ctx context.Context, key string, merge func([]request.Sibling) ([]byte, error)) (request.Receipt, error) {
	return request.Update(ctx, withQueues(h, updater{canMerge: true}), key, merge)
}

// UpdateWith is like [Handle.Update], but merge also sets the content type, metadata and expiry of the new value. It too
// must have no side effects and must not write to any key.
func (h Handle) UpdateWith(ctx context.Context, key string, merge func([]request.Sibling) (request.Merged, error)) (request.Receipt, error) {
	return request.UpdateWith(ctx, withQueues(h, updater{canMerge: true}), key, merge)
}

// updater describes the caller of an update.
type updater struct {
	canMerge bool // otherwise its writes set request.WriteOptions.OneWinner
}

// withQueues returns b with the update queues of the bucket that its handles wrap.
func withQueues(b Bucket, u updater) Bucket {
	h := Handle{Bucket: b}.flatten()
	scope := keyqueue.ScopeOf(h.Bucket)
	if keyqueue.CanShare(h.Bucket) {
		scope = keyqueue.Shared[queuedBucket](scope, keyqueue.Options{
			R: int(h.R), W: int(h.W), Timeout: h.Timeout, IsAlone: h.DisableSharing, OneWinner: !u.canMerge,
		})
	}
	return queuedBucket{h, scope, u}
}

func unwrapHandles(b Bucket) Bucket { return Handle{Bucket: b}.flatten().Bucket }

// flatten returns an equivalent handle whose bucket is not another handle.
func (h Handle) flatten() Handle {
	var inner Handle
	switch b := h.Bucket.(type) {
	case Handle:
		inner = b
	case *Handle:
		inner = *b
	default:
		return h
	}
	return Handle{
		Bucket: inner.Bucket, R: cmp.Or(h.R, inner.R), W: cmp.Or(h.W, inner.W), Timeout: cmp.Or(h.Timeout, inner.Timeout),
		DisableSharing: h.DisableSharing || inner.DisableSharing,
	}.flatten()
}

type queuedBucket struct {
	Handle
	keyqueue.Scope
	updater
}

// Put implements request.Keys.
func (q queuedBucket) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	o.OneWinner = !q.canMerge
	return q.Handle.Put(ctx, key, value, o)
}

// Delete is like Put.
func (q queuedBucket) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	o.OneWinner = !q.canMerge
	return q.Handle.Delete(ctx, key, o)
}

// Policy returns the bucket's conflict policy, or "" if the bucket has no such method.
func (h Handle) Policy(ctx context.Context) (string, error) {
	if b, ok := h.Bucket.(interface {
		Policy(context.Context) (string, error)
	}); ok {
		return b.Policy(ctx)
	}
	return "", nil
}

func (h Handle) writeDefaults(o request.WriteOptions) request.WriteOptions {
	o.W, o.Timeout = cmp.Or(o.W, h.W), cmp.Or(o.Timeout, h.Timeout)
	return o
}
