// Package update defines the state on which an atomic update of one key operates. Package replication reads and commits
// that state, and package redis implements the commands that change it, so that neither has to import the other.
package update

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// A Func applies a command to the state of a key, and returns its result. Only the Func interprets either. It must have
// no other effect, because the command is evaluated again if the new state is not committed. A Func may be slow, and is
// called concurrently for different keys. ctx ends when nobody waits for the result.
type Func func(ctx context.Context, state *State, command []byte) (result []byte)

// ErrNoQueue means that a command was not applied because it cannot be queued at its key's coordinator: the cluster's
// format level is too low, the bucket does not exist yet, or the coordinator cannot reach this node. The
// caller can evaluate the command itself, and store the result with a conditional write.
var ErrNoQueue = errors.New("the update cannot be queued at the key's coordinator")

// State is a key in a last-write-wins bucket, with everything else that a command on it may depend on.
type State struct {
	Bucket, Key string
	Now         time.Time     // the cluster time, in whole milliseconds
	DefaultTTL  time.Duration // the bucket's TTL for new values, or 0 for none
	MaxValue    int64         // the limit on a value's size, in bytes

	// Value is nil if the key has no value. It is immutable, and the methods of State replace it. A caller therefore
	// detects a change by comparing pointers, and undoes one by restoring the pointer.
	Value *request.Sibling
	// Parsed lets the Func keep a parsed form of a value for the later commands of a batch. It may be out of date.
	Parsed any
}

// Set replaces the data of the value, and keeps its content type, metadata and expiry. If the key has no value, the new
// one expires after the bucket's TTL. Set retains data.
func (s *State) Set(data []byte) {
	next := request.Sibling{ContentType: request.DefaultContentType, Expires: s.DefaultExpiry()}
	if s.Value != nil {
		next = request.Sibling{ContentType: s.Value.ContentType, Meta: s.Value.Meta, Expires: s.Value.Expires}
	}

	next.Data = data
	next.Size = len(data)
	s.Value = &next
}

// SetContentType changes the content type of the value, which must exist.
func (s *State) SetContentType(contentType string) {
	next := *s.Value
	next.ContentType = contentType
	s.Value = &next
}

// SetExpiry changes the expiry of the value, which must exist. A time that has passed deletes the value. The zero time,
// and any that is more than request.MaxTTL ahead, mean that it never expires.
func (s *State) SetExpiry(at time.Time) {
	if at.Sub(s.Now) > request.MaxTTL {
		at = time.Time{}
	}
	if !at.IsZero() && !at.After(s.Now) {
		s.Delete()
		return
	}

	next := *s.Value
	next.Expires = at
	s.Value = &next
}

// Delete removes the value, if there is one.
func (s *State) Delete() { s.Value = nil }

// DefaultExpiry returns the expiry of a value that is written without one, which is zero unless the bucket has a TTL.
func (s *State) DefaultExpiry() time.Time {
	if s.DefaultTTL == 0 {
		return time.Time{}
	}
	return s.Now.Add(s.DefaultTTL)
}
