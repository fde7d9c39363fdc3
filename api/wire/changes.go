package wire

import (
	"time"

	"github.com/hengedb/henge/replication/request"
)

// EventStream is the media type of server-sent events.
const EventStream = "text/event-stream"

// Event types of a change feed.
const (
	EventChange  = "change"
	EventReset   = "reset"   // changes were missed; a full listing follows
	EventCurrent = "current" // the full listing is complete
	EventCursor  = "cursor"  // the feed is idle, and its cursor has advanced
)

// ChangesPulse is the time between two EventCursor events of an idle feed. In between, an NDJSON feed sends a blank line
// every Pulse.
const ChangesPulse = 15 * time.Second

// FeedProgress is the request header with which an NDJSON feed, given the value "true", includes EventCursor.
const FeedProgress = "Feed-Progress"

// ValueSlots is a parameter of NDJSON in the Accept header of a feed, with which a TTL renewal need not repeat its value.
// If an event has a Change.Slot and a value, the client keeps that value in the slot until the response ends. An event with
// a slot but no value has the value in that slot.
const ValueSlots = "slots=true"

// LastEventID is the header that a browser's EventSource sends to resume a feed.
const LastEventID = "Last-Event-Id"

// StartCursor is the response header with the cursor at which a feed with since=now starts.
const StartCursor = "Henge-Cursor"

// ChangesPath returns the path of a bucket's change feed, unescaped and escaped.
func ChangesPath(bucket string) (path, raw string) { return bucketSubpath(bucket, "/changes", "") }

// Change is the JSON form of a change feed event.
type Change struct {
	Event string `json:"event,omitempty"` // server-sent events carry Event and Cursor outside the JSON
	Key
	At       time.Time `json:"at,omitzero"`
	Deleted  bool      `json:"deleted,omitempty"`
	Expired  bool      `json:"expired,omitempty"`
	Count    int       `json:"siblings,omitempty"`
	ETag     string    `json:"etag,omitempty"`
	Context  string    `json:"context,omitempty"`
	*Sibling           // set if the key has exactly one value
	Values   []Sibling `json:"values,omitempty"` // set if the key has siblings
	Slot     int       `json:"slot,omitempty"`   // see ValueSlots
	Cursor   string    `json:"cursor,omitempty"`
	More     bool      `json:"more,omitempty"` // on the final line: more changes are available
}

// ChangeOf converts a change feed event to its JSON form, with or without the bytes of the values.
func ChangeOf(c request.Event, values bool) Change {
	switch {
	case c.Reset:
		return Change{Event: EventReset, Cursor: c.Cursor}
	case c.Current:
		return Change{Event: EventCurrent, Cursor: c.Cursor}
	case c.Progress:
		return Change{Event: EventCursor, Cursor: c.Cursor}
	}
	out := Change{
		Event: EventChange, Key: KeyOf(c.Key), At: c.At.UTC(), Deleted: c.Deleted, Expired: c.Expired, Count: len(c.Value.Siblings),
		ETag: c.Value.ETag, Context: string(c.Value.Context), Cursor: c.Cursor,
	}
	for _, s := range c.Value.Siblings {
		one := TextOf(s)
		if !values {
			one.Value = nil
			one.Base64 = nil
			one.FieldExpiry = nil
			one.Size = &s.Size
		}
		out.Values = append(out.Values, one)
	}
	if len(out.Values) == 1 {
		out.Sibling = &out.Values[0]
		out.Values = nil
	}
	return out
}

// Request is the inverse of ChangeOf.
func (c Change) Request() request.Event {
	out := request.Event{
		Reset: c.Event == EventReset, Current: c.Event == EventCurrent, Progress: c.Event == EventCursor,
		Cursor: c.Cursor, Key: c.String(), At: c.At, Deleted: c.Deleted, Expired: c.Expired,
		Value: request.Value{ETag: c.ETag, Context: request.Context(c.Context)},
	}
	siblings := c.Values
	if c.Sibling != nil {
		siblings = []Sibling{*c.Sibling}
	}
	for _, s := range siblings {
		out.Value.Siblings = append(out.Value.Siblings, s.Request())
	}
	return out
}
