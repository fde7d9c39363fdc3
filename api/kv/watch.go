package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// minExpiryDelay limits how often a watch checks a value that has expired by the local clock, but not by the cluster's.
const minExpiryDelay = time.Second

// errExpiryDue ends the change feed of a watch whose value may have expired.
var errExpiryDue = errors.New("the value's expiry is due")

// Watch yields a key's current entry, and then an entry after each change. If the key has no value, also because it has
// expired, the entry's [Entry.Exists] is false. No entry repeats the one before it, but rapid changes can be coalesced.
//
// For a value that cannot be decoded or merged, Watch yields an error, after which the caller may continue. Any other
// error, such as that of ctx, ends the iteration.
//
// The bucket needs the setting Changes, and j.Bucket must be an [ExtendedBucket] or a [Handle] of one. The watch also
// receives, and discards, the values of all keys that begin with key.
//
// Each watch is a change feed, of which a node serves at most 1,000. To follow many keys, use one feed with a prefix.
func (j JSON[T]) Watch(ctx context.Context, key string) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		var last *string // the ETag of the last entry
		err := watchKey(ctx, unwrapHandles(j.Bucket), key, func(value request.Value) bool {
			if last != nil && *last == value.ETag {
				return true
			}
			last = &value.ETag
			return yield(j.decodeEntry(key, value))
		})
		if err != nil {
			yield(Entry[T]{}, err)
		}
	}
}

// watchKey calls report with the key's values, of which some are repeated, until report returns false. The zero Value
// stands for an absent key.
func watchKey(ctx context.Context, b Bucket, key string, report func(request.Value) bool) error {
	if err := request.CheckKey(key); err != nil {
		return err
	}
	feeds, ok := b.(changeSource)
	if !ok {
		return fmt.Errorf("watch %q: %w: a %T has no change feed", key, request.ErrBadParam, b)
	}

	// The feed does not report expiry, so we read the key again by starting a new one.
	for {
		if err := followUntilExpiry(ctx, feeds, key, report); !errors.Is(err, errExpiryDue) {
			return err
		}
	}
}

type changeSource interface {
	Changes(ctx context.Context, o request.ChangeOptions) iter.Seq2[request.Event, error]
}

// followUntilExpiry is watchKey for one change feed. It returns errExpiryDue once a sibling is due to expire.
func followUntilExpiry(ctx context.Context, feeds changeSource, key string, report func(request.Value) bool) error {
	feedCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	expiry := time.AfterFunc(time.Hour, func() { cancel(errExpiryDue) })
	expiry.Stop()
	defer expiry.Stop()

	var latest request.Event // of the key, since the last listing began
	options := request.ChangeOptions{Since: request.SinceStart, Prefix: key, Values: true, Renewals: true}
	for event, err := range feeds.Changes(feedCtx, options) {
		switch {
		case err != nil && ctx.Err() == nil && feedCtx.Err() != nil:
			return errExpiryDue
		case err != nil:
			return err
		case event.Reset:
			latest = request.Event{}
			continue
		case event.Current && latest.Key == "": // the listing did not have the key
		case event.Key == key && !event.At.Before(latest.At):
			latest = event
		default:
			continue
		}

		value := latest.Value
		if latest.Deleted || len(value.Siblings) == 0 {
			value = request.Value{}
		}
		expiry.Stop()
		if at := earliestExpiry(value.Siblings); !at.IsZero() {
			expiry.Reset(max(time.Until(at), minExpiryDelay))
		}
		if !report(value) {
			break
		}
	}
	return nil
}

func earliestExpiry(siblings []request.Sibling) (earliest time.Time) {
	for _, s := range siblings {
		if !s.Expires.IsZero() && (earliest.IsZero() || s.Expires.Before(earliest)) {
			earliest = s.Expires
		}
	}
	return earliest
}
