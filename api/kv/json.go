package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/hengedb/henge/replication/request"
)

// JSON stores values of type T in a [Bucket], encoded as JSON:
//
//	carts := kv.JSON[Cart]{Bucket: node.Bucket("carts"), Merge: mergeCarts}
//	_, err := carts.Update(ctx, "alice", func(c Cart) (Cart, error) {
//		c.Items = append(c.Items, "apple")
//		return c, nil
//	})
//
// If a sibling cannot be decoded or merged, methods return an error and change nothing. Stored fields that T does not
// have, such as those written by a newer version of your program, are dropped by the next Update.
type JSON[T any] struct {
	Bucket Bucket
	// Merge reduces siblings, which were written concurrently (for example on both sides of a network partition), to
	// one value. It receives two or more, oldest first. Siblings usually share earlier content, so concatenating lists
	// would double them on every merge; use Union instead. If Merge is nil, reading a key with siblings fails with
	// ErrSiblings.
	Merge func(values []T) (T, error)
}

// ErrSiblings is returned for a key with several siblings if JSON.Merge is nil.
var ErrSiblings = errors.New("key has siblings, but no Merge function is set")

const contentType = "application/json"

// Get returns a key's value, merging any siblings, and the causal context with which [JSON.Put] replaces them. If the
// key has no value, Get returns [request.ErrNotFound] and a context for the first Put. If the error also matches
// [request.ErrNoReplica], the key may in fact exist.
func (j JSON[T]) Get(ctx context.Context, key string) (T, request.Context, error) {
	var zero T
	stored, err := j.Bucket.Get(ctx, key, request.ReadOptions{})
	if err != nil {
		return zero, stored.Context, err
	}
	value, err := j.mergeSiblings(stored.Siblings)
	if err != nil {
		// Return no causal context, because a put with that context would replace values that the caller has never
		// seen.
		return zero, "", fmt.Errorf("get %q: %w", key, err)
	}
	return value, stored.Context, nil
}

// Put stores a value, replacing the versions seen by the Get that returned the given causal context. Values written
// since then are kept as siblings until the next merge. With an empty causal context, Put only creates the key, and
// returns [request.ErrPrecondition] if it already has a value.
func (j JSON[T]) Put(ctx context.Context, key string, value T, read request.Context) (request.Receipt, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return request.Receipt{}, fmt.Errorf("put %q: %w", key, err)
	}
	o := request.WriteOptions{Context: read, ContentType: contentType}
	if read == "" {
		o.IfNoneMatch = "*"
	}
	return j.Bucket.Put(ctx, key, data, o)
}

// Update performs an optimistic read-modify-write: it reads the key, merges its siblings, passes the result to change
// and stores what change returns. change receives the zero value if the key has no value or none of its primary
// replicas responds. If the key was written in the meantime, nothing is stored and Update retries, so change can safely
// increment or append.
//
// In a strict or lww bucket, one of two concurrent updates wins, and both need a majority of the key's primaries. In
// other buckets, both sides of a network partition accept updates, which become siblings for the next merge. For
// counters that stay exact in that case too, use [request.Inc] in a bucket with the "merge" policy.
//
// change can return [request.ErrDelete] to delete the key or [request.ErrUnchanged] to skip the write. If Update fails
// and [request.OutcomeOf] returns Unknown, the update may have been stored.
func (j JSON[T]) Update(ctx context.Context, key string, change func(T) (T, error)) (request.Receipt, error) {
	return request.UpdateWith(ctx, j.Bucket, key, func(siblings []request.Sibling) (request.Merged, error) {
		value, err := j.mergeSiblings(siblings)
		if err == nil {
			value, err = change(value)
		}
		if err != nil {
			return request.Merged{}, err
		}
		data, err := json.Marshal(value)
		return request.Merged{Data: data, ContentType: contentType}, err
	})
}

// Union is a merge function for lists. It returns the distinct members of all values, in order of first appearance. A
// member removed from only some of the siblings is therefore kept.
func Union[T comparable](values [][]T) ([]T, error) {
	var all []T
	seen := make(map[T]bool)
	for _, member := range slices.Concat(values...) {
		if !seen[member] {
			seen[member], all = true, append(all, member)
		}
	}
	return all, nil
}

// mergeSiblings decodes and merges siblings. It fails if any of them cannot be decoded.
func (j JSON[T]) mergeSiblings(siblings []request.Sibling) (value T, err error) {
	siblings = slices.SortedFunc(slices.Values(siblings), request.Sibling.Compare)
	values := make([]T, len(siblings))
	for i, s := range siblings {
		if err := json.Unmarshal(s.Data, &values[i]); err != nil {
			return value, fmt.Errorf("cannot decode the sibling written at %s: %w", s.Modified, err)
		}
	}
	switch {
	case len(values) == 0:
		return value, nil
	case len(values) == 1:
		return values[0], nil
	case j.Merge == nil:
		return value, fmt.Errorf("%w: %d", ErrSiblings, len(values))
	}
	return j.Merge(values)
}
