package request

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Keys is the part of a bucket's interface that Update and UpdateWith need. If a merge function returns ErrDelete to
// delete the key, the implementation must also have the bucket's Delete method.
type Keys interface {
	// Get reads a key. With ErrNotFound, it must still return the causal context.
	Get(ctx context.Context, key string, o ReadOptions) (Value, error)
	// Put stores a value.
	Put(ctx context.Context, key string, value []byte, o WriteOptions) (Receipt, error)
}

// A merge function returns one of these errors instead of a new value. They are instructions to Update and UpdateWith,
// not failures.
var (
	ErrDelete    = errors.New("the merge deletes the key") // delete the key
	ErrUnchanged = errors.New("the merge changes nothing") // leave the key unchanged
)

// DefaultContentType is the content type of a value that was written without one.
const DefaultContentType = "application/octet-stream"

// Merged is the new value that a merge function returns to UpdateWith. Zero fields other than Data are inherited from
// the siblings. If the key had no value, the defaults of WriteOptions apply.
type Merged struct {
	Data        []byte            // the data to write as the key's new value
	ContentType string            // if empty, the newest sibling's content type is kept
	Meta        map[string]string // if nil, the newest sibling's metadata is kept; an empty map removes it
	// TTL and ExpiresAt set the merged value's expiry, as a duration or an absolute time. If both are zero, the value
	// inherits the latest expiry of the siblings, and never expires if one of them has no expiry.
	TTL       time.Duration
	ExpiresAt time.Time
}

const (
	// maxUpdateAttempts bounds the read-modify-write cycles of an update. Each conflict means that another client's
	// write succeeded, so the limit allows hundreds of clients to update one key concurrently.
	maxUpdateAttempts = 1000
	// maxUpdateSends bounds how often UpdateWith sends the same write while it is unknown whether that write was
	// stored.
	maxUpdateSends = 4
)

// Update performs an optimistic read-modify-write like UpdateWith, but the merge function returns only the data. The
// content type, metadata and expiry are inherited from the key's current versions.
func Update(ctx context.Context, keys Keys, key string, merge func([]Sibling) ([]byte, error)) (Receipt, error) {
	return UpdateWith(ctx, keys, key, func(siblings []Sibling) (Merged, error) {
		data, err := merge(siblings)
		return Merged{Data: data}, err
	})
}

// Change is an older name for UpdateWith.
func Change(ctx context.Context, keys Keys, key string, merge func([]Sibling) (Merged, error)) (Receipt, error) {
	return UpdateWith(ctx, keys, key, merge)
}

// UpdateWith performs an optimistic read-modify-write. It reads the key, calls merge with its siblings (none if it has
// no value), and writes the result on condition that the key has not changed since. After a conflicting write or TTL
// renewal, it starts over, so merge may be called several times and need not be idempotent: it can count or append.
// merge may return ErrDelete to delete the siblings that it was given, or ErrUnchanged to skip the write.
//
// In a strict or lww bucket, one of two concurrent updates wins, and both need a majority of the key's primaries. In
// other buckets, both sides of a network partition accept updates, which become siblings for the next merge. An update
// that may have lost a race after it was stored fails with ErrWriteConflict, and is not repeated because it may also
// have taken effect. In a linearizable bucket, UpdateWith finds out whether it has, as long as a majority is reachable.
func UpdateWith(ctx context.Context, keys Keys, key string, merge func([]Sibling) (Merged, error)) (receipt Receipt, err error) {
	for range maxUpdateAttempts {
		var retry bool
		receipt, retry, err = updateOnce(ctx, keys, key, merge)
		if !retry || ctx.Err() != nil {
			return receipt, err
		}
	}
	return receipt, err
}

// updateOnce runs one read-modify-write cycle. retry reports that nothing was stored because the key has changed.
func updateOnce(ctx context.Context, keys Keys, key string, merge func([]Sibling) (Merged, error)) (receipt Receipt, retry bool, err error) {
	value, readErr := keys.Get(ctx, key, ReadOptions{ForUpdate: true})
	if readErr != nil && !errors.Is(readErr, ErrNotFound) {
		return Receipt{}, false, readErr
	}

	inherited := inheritedAttributes(value.Siblings)
	// Make the write conditional on the expiry that was read, because a concurrent TTL renewal does not change the ETag.
	// Only a key with a single version can be renewed.
	var ifExpires *time.Time
	if len(value.Siblings) == 1 && value.ETag != "" {
		ifExpires = new(value.Siblings[0].Expires)
	}

	merged, err := merge(value.Siblings)
	del, canDelete := keys.(deleter)
	switch {
	case errors.Is(err, ErrDelete) && errors.Is(readErr, ErrNoReplica):
		return Receipt{}, false, fmt.Errorf("delete %q: %w", key, ErrNoReplica) // the key may exist
	case errors.Is(err, ErrUnchanged), errors.Is(err, ErrDelete) && len(value.Siblings) == 0:
		return Receipt{Context: value.Context, ETag: value.ETag, Siblings: len(value.Siblings)}, false, nil
	case errors.Is(err, ErrDelete) && canDelete:
		receipt, err = writeUntilKnown(ctx, WriteOptions{Context: value.Context, IfMatch: value.ETag, IfExpires: ifExpires}, func(o WriteOptions) (Receipt, error) {
			return del.Delete(ctx, key, o)
		})
		return receipt, errors.Is(err, ErrPrecondition) && OutcomeOf(err) == None, err
	case err != nil:
		return Receipt{}, false, fmt.Errorf("merge %q: %w", key, err)
	}

	o := merged.writeOptions(inherited)
	o.Context = value.Context
	o.IfMatch = value.ETag
	o.IfExpires = ifExpires
	if err := CheckWrite(o); err != nil {
		return Receipt{}, false, err
	}
	if len(value.Siblings) == 0 {
		o.IfNoneMatch = "*" // if two clients create the key, the second must merge with the first
	}

	receipt, err = writeUntilKnown(ctx, o, func(o WriteOptions) (Receipt, error) { return keys.Put(ctx, key, merged.Data, o) })
	if err == nil || OutcomeOf(err) != None { // the write may have been stored, so merging again could apply the update twice
		return receipt, false, err
	}
	// The write was rejected because the expiry that it inherited from the old value has passed.
	expired := errors.Is(err, ErrBadValue) && merged.ExpiresAt.IsZero() && !o.ExpiresAt.IsZero()
	return receipt, expired || errors.Is(err, ErrPrecondition), err
}

// writeUntilKnown performs a write, and repeats it with the same operation ID while its outcome is unknown. If no
// repetition succeeds or is rejected with a FinalError, it returns the first error, because any other rejection does
// not prove that the first attempt was not stored.
func writeUntilKnown(ctx context.Context, o WriteOptions, write func(WriteOptions) (Receipt, error)) (Receipt, error) {
	began := time.Now()
	receipt, err := write(o)
	for range maxUpdateSends - 1 {
		if err == nil || OutcomeOf(err) != Unknown || errors.Is(err, ErrWriteConflict) || receipt.OpID == "" || ctx.Err() != nil {
			break
		}

		o.OpID = receipt.OpID
		o.RetryAge = max(time.Since(began), time.Since(began.Round(0)), time.Millisecond) // the monotonic clock omits a suspend
		retried, retryErr := write(o)
		if retryErr == nil || IsFinal(retryErr) {
			return retried, retryErr
		}
		if errors.Is(retryErr, ErrWriteConflict) {
			return receipt, retryErr
		}
	}
	return receipt, err
}

// deleter is the optional Delete method of Keys.
type deleter interface {
	Delete(ctx context.Context, key string, o WriteOptions) (Receipt, error)
}

// inheritedAttributes returns the content type and metadata of the newest sibling, and the latest expiry of any.
func inheritedAttributes(siblings []Sibling) (inherited Merged) {
	if len(siblings) == 0 {
		return Merged{}
	}
	newest := slices.MaxFunc(siblings, Sibling.Compare)
	inherited.Meta = newest.Meta
	if newest.ContentType != DefaultContentType { // storing the default would only take space
		inherited.ContentType = newest.ContentType
	}
	for _, s := range siblings {
		if s.Expires.IsZero() {
			inherited.TTL = NoTTL
			inherited.ExpiresAt = time.Time{}
			return inherited
		}
		if s.Expires.After(inherited.ExpiresAt) {
			inherited.ExpiresAt = s.Expires
		}
	}
	return inherited
}

// writeOptions returns the options for writing the merged value. If m sets no content type, metadata or expiry, that
// attribute is inherited from the key's current versions.
func (m Merged) writeOptions(inherited Merged) WriteOptions {
	o := WriteOptions{ContentType: cmp.Or(m.ContentType, inherited.ContentType), Meta: m.Meta, TTL: m.TTL, ExpiresAt: m.ExpiresAt}
	if o.Meta == nil {
		o.Meta = inherited.Meta
	}
	if o.TTL == 0 && o.ExpiresAt.IsZero() {
		o.TTL = inherited.TTL
		o.ExpiresAt = inherited.ExpiresAt
	}
	return o
}
