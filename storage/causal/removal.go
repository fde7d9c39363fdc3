package causal

import (
	"encoding/binary"
	"slices"
)

// A key loses its last value either by expiry or by a removal, and only the former has an expiry event. The rest of the
// object cannot tell which it was: a tombstone keeps no trace of a renewal, a document keeps fields that expired while
// others were live, and timestamps come from another clock than expiries. From format level 8, a removal therefore records
// what it has found in the metadata of its tombstone:
//
//	name ":"   value ┌──────────────────┬────────────┐
//	                 │ live version 8 B │ expiry 8 B │
//	                 └──────────────────┴────────────┘

const (
	removalName = ":" // not a valid name of user metadata
	removalSize = 16
)

// removal is the record of what a removal has found.
type removal struct {
	// liveVersion is the VersionStamp of the key if it was live, and 0 if it had expired.
	liveVersion Stamp
	// expiry is the key's FinalExpiry if it had expired. Otherwise it is the latest expiry that the key had outlived.
	expiry int64
}

func (r removal) encode() []Pair {
	value := binary.BigEndian.AppendUint64(nil, uint64(r.liveVersion))
	value = binary.BigEndian.AppendUint64(value, uint64(r.expiry))
	return []Pair{{removalName, string(value)}}
}

// removalOf returns the zero value if s has no removal record.
func removalOf(s *Sibling) removal {
	if !s.Tombstone || len(s.Meta) != 1 || s.Meta[0].Name != removalName || len(s.Meta[0].Value) != removalSize {
		return removal{}
	}
	value := []byte(s.Meta[0].Value)
	return removal{Stamp(binary.BigEndian.Uint64(value)), int64(binary.BigEndian.Uint64(value[8:]))}
}

// RecordRemoval returns o with a record of whether the key was live or had expired at the given time, in Unix
// milliseconds. op must be a delete, or an edit that leaves no live field, and must have turned found into o. If found had
// been removed already, its record is carried over.
func (o *Object) RecordRemoval(op OpID, found *Object, now int64) *Object {
	var r removal
	if len(found.Live(now)) > 0 {
		r.liveVersion = found.VersionStamp()
	} else {
		r.liveVersion = found.RemovedVersion()
	}
	if r.liveVersion != 0 {
		r.expiry = o.lastExpiryUntil(now)
	} else {
		r.expiry = found.FinalExpiry()
	}

	version, isApplied := o.Find(op)
	if !isApplied || r == (removal{}) {
		return o
	}

	// A document that keeps expired entries has no tombstone yet.
	next := *o
	next.Siblings = slices.Clone(o.Siblings)
	tombstone := Sibling{Dot: version.Dot, Op: op, Stamp: version.Stamp, Tombstone: true, Meta: r.encode()}
	switch i, exists := slices.BinarySearchFunc(o.Siblings, tombstone, compareDots); {
	case exists && o.Siblings[i].Tombstone:
		next.Siblings[i] = tombstone
	case !exists && o.Policy == Merge:
		next.Siblings = slices.Insert(next.Siblings, i, tombstone)
	}
	return &next
}

// lastExpiryUntil returns the latest expiry in o that has passed at the given time, or 0.
func (o *Object) lastExpiryUntil(now int64) (last int64) {
	for _, s := range o.EffectiveSiblings() {
		if IsExpired(s.Expiry, now) {
			last = max(last, s.Expiry)
		}
	}
	expired, _ := o.recordedExpiries()
	return max(last, expired)
}

// recordedExpiries returns the latest expiry at which a removal has found the key expired, and the latest one that a
// removal has found it to outlive.
func (o *Object) recordedExpiries() (expired, outlived int64) {
	for i := range o.Siblings {
		if r := removalOf(&o.Siblings[i]); r.liveVersion == 0 {
			expired = max(expired, r.expiry)
		} else {
			outlived = max(outlived, r.expiry)
		}
	}
	return expired, outlived
}

// RemovedVersion returns the VersionStamp that the key had when its last value was removed before it could expire. It is
// 0 if the key has expired or has no such record, and meaningful only if the key has no live value.
func (o *Object) RemovedVersion() (version Stamp) {
	if o == nil || o.FinalExpiry() != 0 {
		return 0
	}

	for _, s := range o.Siblings {
		r := removalOf(&s)
		if s.Tombstone && s.Expiry == 0 && r == (removal{}) { // this delete may have removed an expired value
			return 0
		}
		version = max(version, r.liveVersion)
	}
	return version
}
