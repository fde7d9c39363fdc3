package kv_test

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// releasedUnique has the write path of kv.Unique in release 0.9.0, with which the current code shares its buckets during
// a rollout. Do not update this copy.
type releasedUnique[T any] kv.Unique[T]

const (
	intentMeta       = "unique-intent"
	placeholder      = "null"
	maxClaimAttempts = 40
	claimBackoffStep = 20 * time.Millisecond
)

func (u releasedUnique[T]) Update(ctx context.Context, key string, change func(record T, exists bool) (T, error)) error {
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
		if err := clock.Sleep(ctx, clock.System{}, rand.N(1+time.Duration(attempt)*claimBackoffStep)); err != nil {
			return fmt.Errorf("update %q: %w", key, err)
		}

		switch err := u.claim(ctx, key, result.wanted); {
		case err == nil:
			claimedIntent = result.intent
		case errors.Is(err, kv.ErrTaken):
			_ = u.clearIntent(ctx, key, result.wanted) // an intent that remains blocks nothing, as after a crash
			return fmt.Errorf("update %q: %w", key, err)
		case !errors.Is(err, request.ErrPrecondition):
			return fmt.Errorf("claim the unique value of %q: %w", key, err)
		}
	}
	return fmt.Errorf("update %q: %w: cannot claim its unique value in %d attempts; the function must choose the same value each time", key, request.ErrContended, maxClaimAttempts)
}

type recordUpdate struct {
	wanted, intent string // set if only an intent was stored, because the value must be claimed first
	freed          string // the value that the record no longer has, if any
}

func (u releasedUnique[T]) updateRecord(ctx context.Context, key, claimedIntent string, change func(T, bool) (T, error)) (result recordUpdate, err error) {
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
		return request.Merged{Data: next.data, ContentType: "application/json", Meta: old.meta}, nil
	})
	return result, err
}

func claimKey(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}

func (u releasedUnique[T]) claim(ctx context.Context, key, value string) error {
	claim, err := u.Claims.Get(ctx, claimKey(value), request.ReadOptions{})
	if err != nil && !request.IsAbsent(err) {
		return err
	}
	if owner := string(claim.Latest()); owner != "" && owner != key {
		if err := u.clearIntent(ctx, owner, value); err != nil {
			return err
		}
	}
	_, err = kv.CompareAndSwapWith(ctx, u.Claims, claimKey(value), claim.ETag, []byte(key), request.WriteOptions{TTL: request.NoTTL})
	return err
}

func (u releasedUnique[T]) release(ctx context.Context, value string) {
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

func (u releasedUnique[T]) clearIntent(ctx context.Context, key, value string) error {
	err := u.mergeRecord(ctx, key, func(stored storedRecord[T]) (request.Merged, error) {
		switch {
		case stored.value == value:
			return request.Merged{}, kv.ErrTaken
		case !stored.intends(value):
			return request.Merged{}, request.ErrUnchanged
		case !stored.exists:
			return request.Merged{}, request.ErrDelete
		}
		delete(stored.meta, intentMeta)
		return request.Merged{Data: stored.data, Meta: stored.meta}, nil
	})
	if errors.Is(err, kv.ErrTaken) {
		return kv.ErrTaken // without the owner's key, because programs show this error to their users
	}
	return err
}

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

func (u releasedUnique[T]) mergeRecord(ctx context.Context, key string, merge func(storedRecord[T]) (request.Merged, error)) error {
	_, err := kv.Handle{Bucket: u.Records}.UpdateWith(ctx, key, func(siblings []request.Sibling) (request.Merged, error) {
		if len(siblings) > 1 {
			return request.Merged{}, fmt.Errorf("%w; unique values need linearizable buckets", kv.ErrSiblings)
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

func (u releasedUnique[T]) decodeRecord(data []byte) (storedRecord[T], error) {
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

func (u releasedUnique[T]) encodeRecord(record T) (storedRecord[T], error) {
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
