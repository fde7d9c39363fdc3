package changefeed

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// cursor is the state from which a feed can be resumed on any node. The package comment shows its encoding.
type cursor struct {
	cluster, bucket uint32 // hashes of the cluster and bucket names, to detect a cursor that is used elsewhere
	logNumber       uint64 // identifies the bucket's change log, which gets a new number each time it is enabled
	positions       memberPositions
	listing         bool   // the feed is still listing the bucket's existing keys, before it follows changes
	after           string // where the listing of existing keys resumes, empty at its start; or see Consumer.appendGap
	renewals        bool   // the cursor was issued by a feed that includes TTL renewals
	sawUnreplicated bool   // see Consumer.sawUnreplicated
	expiries        bool   // the cursor was issued by a feed of expiry events

	times   []causal.Stamp // the timestamps to which a compact cursor rounds the positions down; nil in an exact cursor
	members uint64         // in a parsed compact cursor, the hash of the members' IDs
}

const (
	// noLog is never the number of a change log, so a feed that resumes from a cursor with it sends a Reset event and
	// lists all keys again.
	noLog              = 0
	cursorVersion      = 1
	cursorListing      = 1 // cursor flag: the feed is still listing the bucket's existing keys
	cursorRenewals     = 2 // cursor flag: the feed includes TTL renewals
	cursorUnreplicated = 4 // cursor flag: see Consumer.sawUnreplicated
	cursorExpiries     = 8 // cursor flag: the feed has expiry events
	// maxCursorLen bounds the length of an encoded cursor. Even a cluster of a thousand members needs far less.
	maxCursorLen   = 64 << 10
	maxCursorNodes = 1 << 12
)

var errBadCursor = errors.New("malformed cursor")

// hashName returns a short hash of a bucket or cluster name, enough to detect a cursor that is used in the wrong place.
func hashName(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // cannot fail
	return h.Sum32()
}

// String returns the encoded cursor that clients see.
func (c *cursor) String() string {
	flags := byte(0)
	if c.listing {
		flags = cursorListing
	}
	if c.renewals {
		flags |= cursorRenewals
	}
	if c.sawUnreplicated {
		flags |= cursorUnreplicated
	}
	if c.expiries {
		flags |= cursorExpiries
	}

	b := make([]byte, 0, 40+12*len(c.positions)+len(c.after))
	version := byte(cursorVersion)
	if c.times != nil {
		version = compactCursorVersion
	}
	b = binary.BigEndian.AppendUint32(append(b, version, flags), c.cluster)
	b = binary.AppendUvarint(binary.BigEndian.AppendUint32(b, c.bucket), c.logNumber)

	lowest := c.positions.minTimestamp()
	b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, uint64(lowest)), uint64(len(c.positions)+c.positions.countMarks()))
	if c.times != nil {
		b = c.positions.appendCompact(b, c.times)
	} else {
		for _, id := range slices.Sorted(maps.Keys(c.positions)) {
			p := c.positions[id]
			if p.mark != 0 {
				b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, uint64(id)), uint64(p.mark))
			}
			b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, uint64(id)), uint64(p.copies-lowest))
		}
	}
	return base64.RawURLEncoding.EncodeToString(append(b, c.after...))
}

// parseCursor is the inverse of String.
func parseCursor(text string) (*cursor, error) {
	if len(text) > maxCursorLen {
		return nil, errBadCursor
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, errBadCursor
	}

	r := codec.NewReader(raw, errBadCursor)
	version, flags := r.Byte(), r.Byte()
	r.Check(version == cursorVersion || version == compactCursorVersion)
	r.Check(flags&^(cursorListing|cursorRenewals|cursorUnreplicated|cursorExpiries) == 0)
	c := &cursor{
		listing: flags&cursorListing != 0, renewals: flags&cursorRenewals != 0, sawUnreplicated: flags&cursorUnreplicated != 0,
		expiries: flags&cursorExpiries != 0, positions: memberPositions{},
	}
	c.cluster = readUint32(&r)
	c.bucket = readUint32(&r)
	c.logNumber = r.Uvarint(^uint64(0))

	lowest := r.Uint64()
	n := r.Uvarint(maxCursorNodes)
	r.Check(n > 0)
	if version == compactCursorVersion {
		c.readCompact(&r, lowest, int(n))
		r.Check(c.positions.minTimestamp() == causal.Stamp(lowest))
	} else {
		for range n {
			id := ring.NodeID(r.Uint64())
			at := causal.Stamp(lowest + r.Uvarint(^lowest))
			p := logPosition{at: at, copies: at}
			if first, isSecond := c.positions[id]; isSecond {
				p.mark = recordMark(uint64(first.at) - lowest)
			}
			c.positions[id] = p
		}
	}

	c.after = string(r.Rest())
	r.Check(c.listing || c.expiries || c.after == "")
	return c, r.Err()
}

// UnreadLogs returns the number of members whose change logs the given feed cursor has not read up to the given time.
// It also returns a fingerprint of the cursor's positions in those logs, which stays the same while the feed makes no
// progress in any of them.
func UnreadLogs(text string, until time.Time) (logs int, fingerprint uint64, err error) {
	c, err := parseCursor(text)
	if err != nil {
		return 0, 0, err
	}
	for id, p := range c.positions {
		if c.listing || p.at.Time().Before(until) {
			logs++
			fingerprint += uint64(id) ^ uint64(p.at)
		}
	}
	return logs, fingerprint, nil
}

// readUint32 reads a big-endian 32-bit integer.
func readUint32(r *codec.Reader) uint32 {
	if b := r.Take(4); len(b) == 4 {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// checkScope rejects a cursor that was issued for another cluster or bucket.
func (c *cursor) checkScope(state *ring.State, bucket string) error {
	switch {
	case c.cluster != hashName(state.Cluster):
		return fmt.Errorf("%w: the cursor belongs to another cluster", request.ErrBadParam)
	case c.bucket != hashName(bucket):
		return fmt.Errorf("%w: the cursor does not belong to bucket %q", request.ErrBadParam, bucket)
	}
	return nil
}

// hasRemovedMember reports whether a member may have been removed since the cursor was issued. A compact cursor shows
// only that the members have changed.
func (c *cursor) hasRemovedMember(state *ring.State) bool {
	if c.times == nil {
		return c.positions.hasRemovedMember(state)
	}
	ids := slices.Sorted(maps.Keys(uniformPositions(state, logPosition{})))
	return hashMembers(ids) != c.members
}
