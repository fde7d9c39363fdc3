// Package update defines the state on which an atomic update of one key operates. Package replication reads and commits
// that state, and package redis implements the commands that change it, so that neither has to import the other.
package update

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// A Func applies a command to the state of a key, and returns its result. Only the Func interprets either. It must have
// no other effect, because the command is evaluated again if the new state is not committed. A Func may be slow, and is
// called concurrently for different keys. ctx ends when nobody waits for the result.
type Func func(ctx context.Context, state *State, command []byte) (result []byte)

// ErrNoQueue means that a command was not applied because it cannot be queued at its key's coordinator: the bucket
// does not exist yet, or the coordinator cannot reach this node. The caller can evaluate the command itself, and store
// the result with a conditional write.
var ErrNoQueue = errors.New("the update cannot be queued at the key's coordinator")

// State is a key in a last-write-wins bucket, with everything else that a command on it may depend on.
type State struct {
	Bucket, Key string
	Now         time.Time     // the cluster time, in whole milliseconds
	DefaultTTL  time.Duration // the bucket's TTL for new values, or 0 for none
	MaxValue    int64         // the limit on a value's size, in bytes

	// Value is nil if the key has no value. It is immutable, and the methods of State replace it. A caller therefore
	// detects a change by comparing pointers, and undoes one by restoring a copy of the State.
	Value *request.Sibling
	// WasDeleted means that a command has deleted the key. That is committed even if the key had no value, because the
	// other side of a network partition may have one.
	WasDeleted bool
	// IsDefaultPending means that the current script or transaction has given the value its default expiry, if it has
	// one. Until the commit, its commands see no expiry. The Func resets it.
	IsDefaultPending bool
	// Parsed lets the Func keep a parsed form of a value for the later commands of a batch. It may be out of date.
	Parsed any
}

// Set replaces the data of the value, and keeps its content type, metadata and expiry. If the key has no value, the new
// one expires after the bucket's TTL. Set retains data.
func (s *State) Set(data []byte) {
	if s.Value == nil {
		s.Value = &request.Sibling{ContentType: request.DefaultContentType}
		s.SetDefaultExpiry()
	}
	s.Value = &request.Sibling{ContentType: s.Value.ContentType, Meta: s.Value.Meta, Expires: s.Value.Expires, Data: data, Size: len(data)}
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
	next.Meta = maps.Clone(next.Meta)
	delete(next.Meta, defaultExpiryName)
	s.Value = &next
}

// Delete removes the value, if there is one.
func (s *State) Delete() {
	s.Value = nil
	s.WasDeleted = true
}

// defaultExpiryName is the metadata entry that marks an expiry as the bucket's default. It repeats that expiry in Unix
// milliseconds, so that it lapses when the expiry changes by a TTL renewal, which keeps the metadata. As ordinary
// metadata, it passes through exports and backups.
const defaultExpiryName = "redis-default-expiry"

// SetDefaultExpiry makes the value, which must exist, expire after the bucket's TTL, or never if there is none.
func (s *State) SetDefaultExpiry() {
	s.SetExpiry(time.Time{}) // leaves a copy that we may modify
	if s.DefaultTTL == 0 {
		return
	}
	s.Value.Expires = s.Now.Add(s.DefaultTTL)
	s.IsDefaultPending = true

	// Omit the mark if the user's metadata leaves no room, because the value could otherwise not be copied or restored.
	marked := map[string]string{defaultExpiryName: s.expiryText()}
	maps.Copy(marked, s.Value.Meta)
	if request.CheckWrite(request.WriteOptions{Meta: marked}) == nil {
		s.Value.Meta = marked
	}
}

// HasDefaultExpiry reports whether the expiry of the value, which must exist, is from SetDefaultExpiry.
func (s *State) HasDefaultExpiry() bool { return s.Value.Meta[defaultExpiryName] == s.expiryText() }

func (s *State) expiryText() string { return strconv.FormatInt(s.Value.Expires.UnixMilli(), 10) }
