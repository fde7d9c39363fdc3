package changefeed

import (
	"context"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// keyListing is the state of the phase in which a feed lists all keys of the bucket. That happens if the consumer
// requests it with SinceStart, or if changes that it missed are no longer logged.
type keyListing struct {
	after        string      // the scan cursor of the last listed key that the consumer has received
	resetPending bool        // the Reset event has not been returned yet
	deferred     []listedKey // a listed key whose large value could not be read yet, kept for the retry
}

// Limits on the events that one call to Consumer.Next returns.
const (
	maxListKeys   = 256
	maxBatchBytes = 1 << 20
)

// nextListingBatch returns the next events while the feed is listing all keys of the bucket. retry reports that a
// transient error interrupted the batch.
func (c *Consumer) nextListingBatch(ctx context.Context) (changes []request.Event, retry bool, err error) {
	if c.listing.resetPending {
		c.listing.resetPending = false
		return []request.Event{{Reset: true, Cursor: c.Cursor()}}, false, nil
	}

	entries := c.listing.deferred
	done := c.opts.Expiries // such a feed lists no keys
	if entries == nil && !done {
		entries, done, err = c.scanKeys(ctx)
	}

	size := 0
	for _, entry := range entries {
		size += entry.size
		change, err := c.materializeEvent(ctx, &entry.event, size)
		if err != nil {
			// Remember a listed key whose large value could not be read, so that the retry need not scan the bucket for
			// it again. Such a key is always alone in its batch.
			if entry.largeBytes > 0 {
				c.listing.deferred = entries
			}
			return changes, true, nil // the value could not be read; the consumer's next poll retries it
		}
		c.listing.after = entry.cursor
		c.listing.deferred = nil
		change.Cursor = c.Cursor()
		changes = append(changes, change)
	}
	if err != nil {
		return changes, true, nil //nolint:nilerr // the listing resumes here once the replicas respond
	}

	if done {
		c.listing = nil
		changes = append(changes, request.Event{Current: true, Cursor: c.Cursor()})
	}
	return changes, false, nil
}

// listedKey is the event for one key while a feed lists all keys, with the cursor that resumes the scan after that key.
type listedKey struct {
	event
	cursor string
}

// scanKeys scans the next batch of keys. A key with a large value gets a batch of its own. done reports that the scan
// has reached its end.
func (c *Consumer) scanKeys(ctx context.Context) (entries []listedKey, done bool, err error) {
	reservation := c.feed.readBudget.Share()
	reservation.SetWait(nil, c.feed.opts.Clock, eventReadTimeout)
	defer reservation.Leave()
	if err := reservation.Await(ctx, readBudgetBytes/4); err != nil {
		return nil, false, err
	}

	size := 0
	for entry, err := range c.feed.opts.Cluster.Scan(ctx, c.bucket, request.ScanOptions{Prefix: c.opts.Prefix, Cursor: c.listing.after, Limit: maxListKeys, Values: c.opts.Values}) {
		if err != nil {
			return entries, false, err
		}

		// A listed key has no log record, so make up one with which a large value can be read later.
		next := listedKey{event{key: entry.Key, value: entry.Value, logNode: c.feed.opts.Self}, entry.Cursor}
		for _, s := range entry.Value.Siblings {
			next.size += len(s.Data) + len(s.FieldExpiry)
			if s.Modified.After(next.at) {
				next.at = s.Modified
			}
		}
		next.logRecord = storage.Change{Key: storage.Key{Bucket: c.bucket, Key: entry.Key}, At: causal.StampOf(next.at)}
		if c.opts.Values {
			next.stripLargeValue()
		}

		// End the batch before and after a large value.
		size += next.size
		if len(entries) > 0 && (next.largeBytes > 0 || size > maxBatchBytes) {
			return entries, false, nil
		}
		entries = append(entries, next)
		if next.largeBytes > 0 || len(entries) == maxListKeys {
			return entries, false, nil
		}
	}
	return entries, true, nil
}
