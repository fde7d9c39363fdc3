package request

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/keyqueue"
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
	// maxUpdateAttempts bounds the read-modify-write cycles of an update without a deadline, which would otherwise never
	// end if its merge function overwrites the key. Waiting for other updates takes no attempts.
	maxUpdateAttempts = 1000
	// maxUpdateSends bounds how often UpdateWith sends the same write while it is unknown whether that write was
	// stored.
	maxUpdateSends = 4
	// maxUpdateBackoffStep is the most that one conflict adds to the backoff of an update whose function is slow.
	maxUpdateBackoffStep = time.Second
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
//
// Concurrent updates of a key wait for each other, oldest first, and only ctx limits that wait. If ctx has no deadline,
// UpdateWith returns ErrPrecondition after 1,000 conflicts.
func UpdateWith(ctx context.Context, keys Keys, key string, merge func([]Sibling) (Merged, error)) (receipt Receipt, err error) {
	u := optimisticUpdate{keys: keys, key: key, merge: merge, began: time.Now()}
	u.place, err = keyqueue.Join(ctx, keyqueue.ScopeOf(keys), key)
	if err != nil {
		return Receipt{}, u.waitError(ctx)
	}
	defer u.place.Leave()

	_, hasDeadline := ctx.Deadline()
	for attempts := 1; ; attempts++ {
		started := time.Now()
		receipt, retry, err := u.attempt(ctx)
		if !retry || !hasDeadline && attempts == maxUpdateAttempts {
			return receipt, err
		}

		// Slow functions run concurrently, and those that update each other's keys would fail each other forever.
		if attempts > 1 && u.place.HasLeft() {
			step := min(time.Since(started), maxUpdateBackoffStep)
			sleep(ctx, rand.N(1+time.Duration(attempts)*step))
		}
		if ctx.Err() != nil {
			return receipt, fmt.Errorf("%w; stopped retrying: %w", err, ctx.Err())
		}
	}
}

// optimisticUpdate is a call of UpdateWith.
type optimisticUpdate struct {
	keys  Keys
	key   string
	merge func([]Sibling) (Merged, error)
	began time.Time
	place *keyqueue.Place // among this process's updates of the key
}

// read reads the key once it is the update's turn among those of all processes.
func (u *optimisticUpdate) read(ctx context.Context) (Value, error) {
	for {
		value, err := u.keys.Get(ctx, u.key, ReadOptions{ForUpdate: true, UpdateAge: max(time.Since(u.began), time.Millisecond)})
		if !errors.Is(err, ErrContended) {
			return value, err
		}
		if ctx.Err() != nil {
			return Value{}, u.waitError(ctx)
		}
	}
}

// waitError returns the error of an update whose context has ended while it was waiting for others.
func (u *optimisticUpdate) waitError(ctx context.Context) error {
	cause := ctx.Err()
	if errors.Is(cause, context.DeadlineExceeded) {
		cause = fmt.Errorf("%w: %w", ErrTimeout, cause)
	}
	return notStoredError{fmt.Errorf("update %q: waiting for other updates of the key: %w", u.key, cause)}
}

// notStoredError is an error with the outcome None.
type notStoredError struct{ error }

func (e notStoredError) Unwrap() error { return e.error }

// WriteOutcome implements the interface of ExplicitOutcome.
func (notStoredError) WriteOutcome() Outcome { return None }

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// write sends the update's put or delete.
func (u *optimisticUpdate) write(ctx context.Context, o WriteOptions, send func(WriteOptions) (Receipt, error)) (Receipt, error) {
	receipt, err := writeUntilKnown(ctx, o, send)
	if err == nil {
		u.place.LeaveAfterWrite()
	}
	return receipt, err
}

// attempt runs one read-modify-write cycle. retry reports that nothing was stored because the key has changed.
func (u *optimisticUpdate) attempt(ctx context.Context) (receipt Receipt, retry bool, err error) {
	keys, key := u.keys, u.key
	value, readErr := u.read(ctx)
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

	var merged Merged
	u.place.Run(func() { merged, err = u.merge(value.Siblings) })
	del, canDelete := keys.(deleter)
	switch {
	case errors.Is(err, ErrDelete) && errors.Is(readErr, ErrNoReplica):
		return Receipt{}, false, fmt.Errorf("delete %q: %w", key, ErrNoReplica) // the key may exist
	case errors.Is(err, ErrUnchanged), errors.Is(err, ErrDelete) && len(value.Siblings) == 0:
		return Receipt{Context: value.Context, ETag: value.ETag, Siblings: len(value.Siblings)}, false, nil
	case errors.Is(err, ErrDelete) && canDelete:
		receipt, err = u.write(ctx, WriteOptions{Context: value.Context, IfMatch: value.ETag, IfExpires: ifExpires}, func(o WriteOptions) (Receipt, error) {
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

	receipt, err = u.write(ctx, o, func(o WriteOptions) (Receipt, error) { return keys.Put(ctx, key, merged.Data, o) })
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
