package causal

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// A read-modify-write copies the expiry that it has read into a new version, which wins against a concurrent renewal of the
// old one. Join therefore passes that renewal on. "Inherited expiries" in the package comment has the invariant and its proof.

// InheritedExpiry says where a version of an LWW object has its expiry from. It is zero if the version has set its own.
type InheritedExpiry struct {
	// Origin is the version that has set the expiry, which all later ones up to this one have copied.
	Origin Dot
	// RenewedAt is the time of the latest renewal that the copy includes, in Unix milliseconds, or 0.
	RenewedAt uint64
}

// expiryOrigin returns what a version inherits that copies the expiry of s.
func (s *Sibling) expiryOrigin() InheritedExpiry {
	return InheritedExpiry{Origin: cmp.Or(s.Inherited.Origin, s.Dot), RenewedAt: s.renewedAt()}
}

// renewedAt returns the time of the latest renewal that the sibling's expiry includes, or 0.
func (s *Sibling) renewedAt() uint64 {
	return max(s.Inherited.RenewedAt, max(s.renewal(), renewalBase)-renewalBase)
}

// missesRenewalOf reports whether s has inherited its expiry, and another version of the same origin has a later renewal of it.
//
// A reclaimed value misses none. Its renewed tombstone would win against the replicas that still have the bytes.
func (s *Sibling) missesRenewalOf(other *Sibling) bool {
	if s.Inherited.Origin == (Dot{}) || s.Tombstone {
		return false
	}

	theirs := other.expiryOrigin()
	isLater := cmp.Or(cmp.Compare(theirs.RenewedAt, s.renewedAt()), cmp.Compare(other.Expiry, s.Expiry)) > 0
	return theirs.Origin == s.Inherited.Origin && theirs.RenewedAt != 0 && isLater
}

// adoptRenewals renews s as the other versions of its origin have been renewed.
func (s *Sibling) adoptRenewals(others []Sibling) {
	for i := range others {
		if other := &others[i]; s.missesRenewalOf(other) {
			binary.BigEndian.PutUint64(s.Op[8:], renewalBase+other.renewedAt())
			s.Expiry = other.Expiry
		}
	}
}

// MissesRenewalIn reports whether a Join with p can renew the value of o. The result needs that value, so o must not be
// stripped if the result is to be stored.
func (o *Object) MissesRenewalIn(p *Object) bool {
	if o == nil || p == nil || o.Policy != LWW {
		return false
	}
	return slices.ContainsFunc(p.Siblings, func(s Sibling) bool { return o.Siblings[0].missesRenewalOf(&s) })
}
