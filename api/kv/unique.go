package kv

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// A claim is a key that names the only record that may have a value. A record gets a value in three writes:
//
//  1. It stores a random intent for the value in its metadata.
//  2. It swaps the value's claim, after clearing the intent of the record that the claim named.
//  3. It stores the value, if it still has that intent.
//
// The third write and a rival's clearing of the intent race on one linearizable key, so exactly one of them wins, and
// nobody has to find out whether a writer has crashed. docs/protocol.md specifies the format for other languages.

const (
	intentMeta = "unique-intent"
	// placeholder is the data of a key that has an intent, but no record yet.
	placeholder = "null"

	// Rivals can clear each other's intents, so they back off. With this many attempts, a call gives up only if its
	// function returns another value each time.
	maxClaimAttempts = 40
	claimBackoffStep = 20 * time.Millisecond
)

// ErrTaken means that another record has the unique value. The record was not changed.
var ErrTaken error = takenError{}

type takenError struct{}

func (takenError) Error() string { return "another record has the same unique value" }

// WriteOutcome implements the interface of request.ExplicitOutcome.
func (takenError) WriteOutcome() request.Outcome { return request.None }

// Unique stores records of type T as JSON, each with a value that no other record has, such as an email address. A
// caller that crashes or stalls blocks no value.
//
// The guarantee covers only writes through Unique. After an import or a restore, call [Unique.Repair]. Other readers of
// Records must skip the value null, which a key has while its record is being created, or if that was interrupted.
type Unique[T any] struct {
	// Records and Claims must be two linearizable buckets, which [OpenUnique] ensures. Do not share them with a Unique
	// that has another Value function, or read them through a near cache.
	Records, Claims Bucket
	// Value returns a record's unique value, or "" if it has none. Values are compared by their bytes.
	Value func(T) string
}

// BucketOpener is an embedded node or the HTTP client.
type BucketOpener[B any] interface {
	// OpenBucket creates a bucket unless it exists with the same settings, and returns it.
	OpenBucket(ctx context.Context, name string, s wire.BucketSettings) (B, error)
}

// OpenUnique returns a [Unique] on the two named buckets, which it creates if necessary. It returns
// [request.ErrBucketExists] if one of them is not linearizable.
func OpenUnique[T any, B Bucket](ctx context.Context, store BucketOpener[B], records, claims string, value func(T) string) (Unique[T], error) {
	if records == claims || value == nil {
		return Unique[T]{}, fmt.Errorf("open %q: %w: unique values need a second bucket for their claims, and a function", records, request.ErrBadParam)
	}

	settings := wire.BucketSettings{Linearizable: true}
	recordBucket, err := store.OpenBucket(ctx, records, settings)
	if err != nil {
		return Unique[T]{}, err
	}
	claimBucket, err := store.OpenBucket(ctx, claims, settings)
	if err != nil {
		return Unique[T]{}, err
	}
	return Unique[T]{Records: recordBucket, Claims: claimBucket, Value: value}, nil
}

// Read returns the record with a key, or [request.ErrNotFound].
func (u Unique[T]) Read(ctx context.Context, key string) (Entry[T], error) {
	entry, err := JSON[*T]{Bucket: u.Records}.Read(ctx, key)
	if err == nil && entry.Value == nil {
		err = fmt.Errorf("get %q: %w", key, request.ErrNotFound)
	}
	return dereference(entry), err
}

// Find returns the record with a unique value, or [request.ErrNotFound]. It takes two gets, and is linearizable.
func (u Unique[T]) Find(ctx context.Context, value string) (Entry[T], error) {
	claim, err := u.Claims.Get(ctx, claimKey(value), request.ReadOptions{})
	if err != nil {
		return Entry[T]{}, err
	}

	entry, err := u.Read(ctx, string(claim.Latest()))
	if request.IsAbsent(err) || err == nil && u.Value(entry.Value) != value {
		return Entry[T]{}, request.ErrNotFound // without the key of the former owner
	}
	return entry, err
}

// Scan is [JSON.Scan] for the records. The keys of unfinished creations count towards o.Limit, but are not listed.
func (u Unique[T]) Scan(ctx context.Context, o request.ScanOptions) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		for entry, err := range (JSON[*T]{Bucket: u.Records}).Scan(ctx, o) {
			isPlaceholder := err == nil && entry.Value == nil
			if !isPlaceholder && !yield(dereference(entry), err) {
				return
			}
		}
	}
}

func dereference[T any](e Entry[*T]) Entry[T] {
	if e.Value == nil {
		return Entry[T]{Key: e.Key}
	}
	return Entry[T]{Key: e.Key, Value: *e.Value, ETag: e.ETag, Context: e.Context}
}

// Create stores a new record. It returns [request.ErrPrecondition] if the key has one, and [ErrTaken] if another record
// has its unique value.
func (u Unique[T]) Create(ctx context.Context, key string, record T) error {
	return u.Update(ctx, key, func(_ T, exists bool) (T, error) {
		if exists {
			return record, fmt.Errorf("%w: the record exists", request.ErrPrecondition)
		}
		return record, nil
	})
}

// Delete removes a record, which need not exist, and frees its unique value.
func (u Unique[T]) Delete(ctx context.Context, key string) error {
	return u.Update(ctx, key, func(record T, _ bool) (T, error) { return record, request.ErrDelete })
}

// Update is like [JSON.UpdateWith], but returns [ErrTaken] if another record has the new unique value. change runs at
// least twice if it changes that value, and must choose the same one each time. Any other update costs no more than usual.
func (u Unique[T]) Update(ctx context.Context, key string, change func(record T, exists bool) (T, error)) error {
	var claimedIntent string
	for attempt := range maxClaimAttempts {
		result, err := u.updateRecord(ctx, key, claimedIntent, change)
		if err != nil {
			return err
		}
		if result.intent == "" {
			u.release(ctx, result.freed)
			return nil
		}

		// The first attempt does not wait. A later one has lost to a rival, which needs time to finish.
		if err := clock.Sleep(ctx, clock.System{}, rand.N(1+time.Duration(attempt)*claimBackoffStep)); err != nil {
			return fmt.Errorf("update %q: %w", key, err)
		}

		switch err := u.claim(ctx, key, result.wanted); {
		case err == nil:
			claimedIntent = result.intent
		case errors.Is(err, ErrTaken):
			_ = u.clearIntent(ctx, key, result.wanted) // an intent that remains blocks nothing, as after a crash
			return fmt.Errorf("update %q: %w", key, err)
		case !errors.Is(err, request.ErrPrecondition):
			return fmt.Errorf("claim the unique value of %q: %w", key, err)
		}
	}
	return fmt.Errorf("update %q: %w: cannot claim its unique value in %d attempts; the function must choose the same value each time", key, request.ErrContended, maxClaimAttempts)
}

// Repair claims the value of a record that was not written through Unique, so that [Unique.Find] finds it and no other
// record can take it. It returns [ErrTaken] if another record has the value too; change or delete one of them.
func (u Unique[T]) Repair(ctx context.Context, key string) error {
	entry, err := u.Read(ctx, key)
	if err != nil || u.Value(entry.Value) == "" {
		return err
	}
	return u.claim(ctx, key, u.Value(entry.Value))
}

// recordUpdate is the result of updateRecord.
type recordUpdate struct {
	wanted, intent string // set if only an intent was stored, because the value must be claimed first
	freed          string // the value that the record no longer has, if any
}

// updateRecord stores the result of change, or only an intent if that has a new value which claimedIntent does not cover.
func (u Unique[T]) updateRecord(ctx context.Context, key, claimedIntent string, change func(T, bool) (T, error)) (result recordUpdate, err error) {
	err = u.mergeRecord(ctx, key, func(old storedRecord[T]) (request.Merged, error) {
		result = recordUpdate{}
		record, err := change(old.record, old.exists)
		if errors.Is(err, request.ErrDelete) {
			result.freed = old.value
		}
		if err != nil {
			return request.Merged{}, err
		}

		next, err := u.encodeRecord(record)
		if err != nil {
			return request.Merged{}, err
		}

		isClaimed := old.intends(next.value) && old.meta[intentMeta] == claimedIntent
		switch {
		case next.value == old.value: // keep the intent of a concurrent call
		case next.value == "" || isClaimed:
			result.freed = old.value
			delete(old.meta, intentMeta)
		default:
			result.wanted = next.value
			result.intent = claimKey(next.value) + ":" + cryptorand.Text()
			old.meta[intentMeta] = result.intent
			next = old
		}
		return request.Merged{Data: next.data, ContentType: contentType, Meta: old.meta}, nil
	})
	return result, err
}

// claimKey hashes a value, so that it can have any length, and does not remain readable in the key of a tombstone.
func claimKey(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}

// claim makes key the owner of a value's claim. It returns ErrPrecondition if a rival has swapped the claim meanwhile.
func (u Unique[T]) claim(ctx context.Context, key, value string) error {
	claim, err := u.Claims.Get(ctx, claimKey(value), request.ReadOptions{})
	if err != nil && !request.IsAbsent(err) {
		return err
	}
	if owner := string(claim.Latest()); owner != "" && owner != key {
		if err := u.clearIntent(ctx, owner, value); err != nil {
			return err
		}
	}

	// An owner swaps even its own claim, because a rival may have examined its record before it had the intent. That
	// rival's swap then fails, because it uses the ETag that it read first.
	_, err = CompareAndSwapWith(ctx, u.Claims, claimKey(value), claim.ETag, []byte(key), request.WriteOptions{TTL: request.NoTTL})
	return err
}

// release deletes the claim of a value that no record has, with the steps of a rival. It only saves space, because anyone
// can take over such a claim, so its errors do not fail the update that has freed the value.
func (u Unique[T]) release(ctx context.Context, value string) {
	if value == "" {
		return
	}
	claim, err := u.Claims.Get(ctx, claimKey(value), request.ReadOptions{})
	if err == nil {
		err = u.clearIntent(ctx, string(claim.Latest()), value)
	}
	if err == nil {
		_, _ = u.Claims.Delete(ctx, claimKey(value), request.WriteOptions{IfMatch: claim.ETag})
	}
}

// clearIntent ensures that a record cannot get a value without claiming it again. It returns ErrTaken if the record has
// the value already.
func (u Unique[T]) clearIntent(ctx context.Context, key, value string) error {
	err := u.mergeRecord(ctx, key, func(stored storedRecord[T]) (request.Merged, error) {
		switch {
		case stored.value == value:
			return request.Merged{}, ErrTaken
		case !stored.intends(value):
			return request.Merged{}, request.ErrUnchanged
		case !stored.exists:
			return request.Merged{}, request.ErrDelete
		}
		delete(stored.meta, intentMeta)
		return request.Merged{Data: stored.data, Meta: stored.meta}, nil
	})
	if errors.Is(err, ErrTaken) {
		return ErrTaken // without the owner's key, because programs show this error to their users
	}
	return err
}

// storedRecord is the state of a key in Unique.Records.
type storedRecord[T any] struct {
	data   []byte
	meta   map[string]string // a copy, which is never nil
	exists bool
	record T
	value  string
}

func (r storedRecord[T]) intends(value string) bool {
	return strings.HasPrefix(r.meta[intentMeta], claimKey(value))
}

// mergeRecord performs an optimistic update of a key in Records.
func (u Unique[T]) mergeRecord(ctx context.Context, key string, merge func(storedRecord[T]) (request.Merged, error)) error {
	_, err := Handle{Bucket: u.Records}.UpdateWith(ctx, key, func(siblings []request.Sibling) (request.Merged, error) {
		if len(siblings) > 1 {
			return request.Merged{}, fmt.Errorf("%w; unique values need linearizable buckets", ErrSiblings)
		}
		if len(siblings) == 0 {
			siblings = []request.Sibling{{Data: []byte(placeholder)}}
		}

		stored, err := u.decodeRecord(siblings[0].Data)
		if err != nil {
			return request.Merged{}, err
		}
		maps.Copy(stored.meta, siblings[0].Meta)
		return merge(stored)
	})
	return err
}

func (u Unique[T]) decodeRecord(data []byte) (storedRecord[T], error) {
	stored := storedRecord[T]{data: data, meta: make(map[string]string)}
	var record *T
	if err := json.Unmarshal(data, &record); err != nil {
		return stored, fmt.Errorf("cannot decode the record: %w", err)
	}
	if record != nil {
		stored.exists = true
		stored.record = *record
		stored.value = u.Value(*record)
	}
	return stored, nil
}

// encodeRecord rejects a record whose value would be different once it is read, because JSON omits the field or replaces
// invalid UTF-8.
func (u Unique[T]) encodeRecord(record T) (storedRecord[T], error) {
	data, err := json.Marshal(record)
	if err != nil {
		return storedRecord[T]{}, fmt.Errorf("%w: %w", request.ErrBadValue, err)
	}
	stored, err := u.decodeRecord(data)
	if err == nil && (!stored.exists || stored.value != u.Value(record)) {
		err = fmt.Errorf("%w: the record is null, or JSON does not preserve its unique value; use valid UTF-8 in an exported field", request.ErrBadValue)
	}
	return stored, err
}
