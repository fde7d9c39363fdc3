package request

import (
	"context"
	"errors"
	"iter"
	"time"
)

// Special values of ChangeOptions.Since, which otherwise holds a time or a cursor.
const (
	SinceNow   = "now"   // start with the next change
	SinceStart = "start" // list all keys of the bucket first, then follow the changes
)

// ChangeOptions configure a change feed.
type ChangeOptions struct {
	// Since is where the feed starts: SinceNow (the default), SinceStart, an RFC 3339 time, or the Cursor of an Event,
	// which resumes after that event on any node. To allow for clock skew, a feed that starts now or at a time may
	// include slightly earlier changes.
	Since  string
	Prefix string // report only keys with this prefix
	Values bool   // include each changed key's data in its event, not only the metadata
	// UntilNow ends the feed once it has caught up, with a final Event that has Current set. If too few nodes respond
	// to establish that it has caught up, or to read a changed key from a majority, the feed waits for them.
	UntilNow bool
	// NoRenewals omits the event that a feed otherwise has each time that a value's TTL is renewed. Such an event has
	// the new expiry but the timestamp (Event.At) of the original write, so among events with equal timestamps the last
	// to arrive is current. A feed that resumes from a cursor omits renewals if the cursor's feed did.
	NoRenewals bool
	// Renewals includes renewals even if Since is the cursor of a feed without them. The feed then begins with a Reset
	// event, because it may have missed one.
	Renewals bool
	// Expiries selects the bucket's second feed, which has an Event with Expired set for each key that expires, and no
	// other changes. It requires the bucket setting Expiries, and cannot be combined with Renewals or SinceStart. After a
	// Reset event it lists no keys.
	Expiries bool
	// Progress adds an Event with Progress set while the feed is idle: after a few seconds, and then every 15. A
	// consumer that stores cursors needs it, because the cursor of the last change becomes too old to resume from once
	// the bucket or prefix has been quiet for the retention of the change logs.
	Progress bool
}

// progressInterval is the time between two progress events of an idle feed.
const progressInterval = 15 * time.Second

// SettleTime is how long a feed with ChangeOptions.UntilNow waits for its first change before it concludes that there
// is none. It exceeds the time needed to detect a node that has just failed.
const SettleTime = 2 * time.Second

// Event is one message of a change feed: either a change of a key, or a control event with Reset, Current or Progress
// set and no Key. Package henge calls it Change.
type Event struct {
	Key     string    // the key that changed
	Deleted bool      // the key has no value
	Expired bool      // the key's last value has expired; only with ChangeOptions.Expiries, and implies Deleted
	At      time.Time // orders the changes of one key: the later time is the newer change
	// Value is the key's value when the event was produced, so it reflects this change or a later one. Its siblings
	// have Data only with ChangeOptions.Values.
	Value Value
	// Cursor resumes the feed after this event, on any node, when passed as ChangeOptions.Since. Delivery is at least
	// once: a resumed feed may repeat a few changes.
	Cursor string
	// Reset means that changes were missed, for example because the change logs no longer retain them. Discard any
	// state derived from the bucket. An event for each existing key follows, and then one with Current set.
	Reset bool
	// Current marks the point at which the feed has listed all existing keys, which it does after SinceStart or a Reset
	// event. With ChangeOptions.UntilNow, it also marks the end of the feed.
	Current bool
	// Progress means that the event has only a Cursor, which is more recent than that of the last change. It is sent
	// only with ChangeOptions.Progress.
	Progress bool
}

// Feed is one consumer's subscription to the changes of a bucket. It is not safe for concurrent use.
type Feed interface {
	// Next returns the next events, or none if nothing changes within the given duration. It returns an error if the
	// feed cannot continue, and context.Cause(ctx) if ctx is done.
	Next(ctx context.Context, wait time.Duration) ([]Event, error)
	// Cursor returns a cursor that resumes the feed after all events that Next has returned.
	Cursor() string
	// Close releases the feed. It is idempotent.
	Close()
}

// Follow opens a change feed with the given function, and returns an iterator over its events. The iteration ends after
// the first error, and closes the feed when it ends.
func Follow(ctx context.Context, open func() (Feed, error)) iter.Seq2[Event, error] {
	return FollowFor(ctx, ChangeOptions{}, open)
}

// FollowFor is like Follow, but implements o.Progress and o.UntilNow. With the latter, it ends with a Current event once
// the feed has caught up.
func FollowFor(ctx context.Context, o ChangeOptions, open func() (Feed, error)) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		feed, err := open()
		if err != nil {
			yield(Event{}, err)
			return
		}
		defer feed.Close()

		wait := time.Minute
		if o.UntilNow || o.Progress {
			wait = SettleTime
		}

		for {
			changes, err := feed.Next(ctx, wait)
			for _, change := range changes {
				if !yield(change, nil) {
					return
				}
			}

			// A lack of quorum leaves it unknown whether the feed has caught up, so keep waiting.
			if o.UntilNow && errors.Is(err, ErrQuorum) {
				continue
			}
			if err != nil {
				yield(Event{}, err)
				return
			}

			switch isIdle := len(changes) == 0; {
			case o.UntilNow && isIdle:
				yield(Event{Current: true, Cursor: feed.Cursor()}, nil)
				return
			case o.UntilNow:
				// Stop waiting: an empty result now means that the feed has caught up with every node's change log.
				wait = 0
			case o.Progress && isIdle:
				if !yield(Event{Progress: true, Cursor: feed.Cursor()}, nil) {
					return
				}
				wait = progressInterval
			}
		}
	}
}
