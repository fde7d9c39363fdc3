package wire

import (
	"time"

	"github.com/hengedb/henge/replication/request"
)

// BucketSettings is a [BucketChange] without pointers. A zero field is left open: it takes its default in a new bucket,
// and is neither compared with nor applied to an existing one. Use a BucketChange to turn a setting off.
type BucketSettings struct {
	Policy         string        // the conflict policy: "siblings", "lww" or "merge"; immutable
	Linearizable   bool          // immutable; implies the policy lww and Strict
	TTL            time.Duration // the default TTL, or request.NoTTL
	TTLScope       string        // what expires in a merge bucket: "auto", which is the default, "field" or "document"
	Changes        bool          // enables the change feed
	R, W           request.Count // the default quorums
	Strict         bool          // quorums count only primaries
	RequireContext bool          // rejects puts without a causal context
	Coordinator    string        // "nearest" or "zone:NAME"
	QuotaBytes     int64         // the size from which the bucket rejects puts
	Owner          string        // the service or team that the bucket belongs to
	Expiries       bool          // enables expiry events; requires Changes
}

// Change returns the settings as the argument of CreateBucket, EnsureBucket or SetBucket.
func (s BucketSettings) Change() BucketChange {
	c := BucketChange{
		Policy:         nilIfZero(s.Policy),
		Linearizable:   nilIfZero(s.Linearizable),
		TTLScope:       nilIfZero(s.TTLScope),
		Changes:        nilIfZero(s.Changes),
		Expiries:       nilIfZero(s.Expiries),
		Strict:         nilIfZero(s.Strict),
		RequireContext: nilIfZero(s.RequireContext),
		Coordinator:    nilIfZero(s.Coordinator),
		QuotaBytes:     nilIfZero(s.QuotaBytes),
		Owner:          nilIfZero(s.Owner),
	}

	if s.TTL != 0 {
		c.TTL = new(request.FormatTTL(s.TTL))
	}
	if s.R != request.Default {
		c.R = new(s.R.String())
	}
	if s.W != request.Default {
		c.W = new(s.W.String())
	}
	return c
}

func nilIfZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return &value
}
