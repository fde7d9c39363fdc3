package changefeed

import (
	"context"
	"errors"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
)

// This file keeps proposals that have not been chosen out of the feeds from which a linearizable bucket is backed up.

// needsChosenValue reports whether the value of e must come from a linearizable get. That holds for a feed with
// UntilNow, and for the large values of a listing, whose scan has confirmed only the values that it has returned.
func (c *Consumer) needsChosenValue(e *event) bool {
	isUnconfirmed := c.opts.UntilNow
	if c.listing != nil {
		isUnconfirmed = e.largeBytes > 0
	}
	if !isUnconfirmed || !c.opts.Values || e.isExpiry() {
		return false
	}
	b, _ := c.state.Bucket(c.bucket)
	return b.Linearizable
}

// readChosenValue returns the event e with the key's chosen value. It keeps its time, which is that of a ballot, so
// every proposal that is chosen after the get has that time or a later one.
func (c *Consumer) readChosenValue(ctx context.Context, e *event) (request.Event, error) {
	ctx = admission.WithShare(ctx, nil) // the consumer has reserved the memory
	value, err := c.feed.opts.Cluster.Get(ctx, e.logRecord.Key, request.ReadOptions{Timeout: eventReadTimeout})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		return request.Event{}, err
	}

	// A proposal that the get has not returned may be chosen later, so its further records are no duplicates.
	if isSameVersion(value, e.value) {
		c.noteDelivery(e)
	}
	value.Answers = request.Answers{} // events do not report replica results
	return e.toPublicWithValue(value), nil
}

// isSameVersion reports whether two values of a linearizable key have the same version and TTL renewal.
func isSameVersion(a, b request.Value) bool {
	return a.ETag == b.ETag && (len(a.Siblings) == 0 || a.Siblings[0].Expires.Equal(b.Siblings[0].Expires))
}
