package write

import (
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file decides whether the TTL of a write to a document applies to the document, or to the fields that it writes.
//
// Invariant: in the scope "auto", no TTL deletes a field that its call has not named, unless it is the document's. The TTL of a
// put, a restore, a renewal or the bucket always is. That of an update with edits is only in a bucket with a default TTL, and
// then takes at most half of the life that its coordinator has seen, and none of a life that it has missed.
//
// Proof. chooseExpiring gives such an update one of four effects. Two put the TTL only into the entries that the update writes.
// The other two store an expiry entry that ends no earlier than the one that the coordinator has seen, or than half of it, and
// that copies the basis of that one. Whatever the coordinator has missed, a merge therefore finds the same latest basis as
// without the update, and takes the longest of the same expiries and one more (causal.Sibling.SetBasis). If the coordinator has
// found no document, the basis is 0, and the merge also waits for the fields of a document that has no expiry entry.
//
// TestSearch_AutomaticScope checks the invariant on stale replicas and a fallback.

// ttlSource says where the expiry of a write to a document comes from.
type ttlSource int

const (
	ttlAbsent    ttlSource = iota // an update without a TTL, in a bucket without a default
	ttlRemoved                    // a put without a TTL, or any write with request.NoTTL
	ttlInherited                  // a read-modify-write; see writeRequest.inheritsExpiry
	ttlOfWhole                    // a put or a renewal with a TTL, or the bucket's default
	ttlOfEdits                    // an update that has edits and a TTL
	ttlOfRestore
)

// expiryFacts is all that the effect of a write's TTL depends on. Times are Unix milliseconds.
type expiryFacts struct {
	scope      string // ring.Bucket.TTLScope
	defaultTTL int64
	stored     document.ExpiryState

	source      ttlSource
	expiry, now int64
	isPut       bool
	recorded    string // the document.Snapshot.Scope of a restore

	isFallback bool
	mayBeStale bool // see mutation.mayBeStale
}

// renewalTolerance is how many milliseconds before its document the TTL of an update may end, and still count as a renewal. Two
// nodes that compute an expiry from the same TTL have slightly different cluster times.
const renewalTolerance = 1000

// chooseExpiring returns the effect of a write's TTL. It is a pure function.
func chooseExpiring(f *expiryFacts) (document.ExpiryEffect, error) {
	// A document that was written in the scope "auto" can have an expiry entry without expiring as a whole. In the scope "field",
	// the entry must not turn the TTL of an update into the document's.
	wasAutomatic := f.scope == "" && f.stored.IsAutomatic

	switch {
	case f.recorded == document.ScopeField:
		return f.removeExpiry(), nil
	case f.scope != ring.TTLScopeAuto && !wasAutomatic:
		return document.EffectOfScope, nil
	case f.recorded == document.ScopeDocument:
		return document.SetDocumentExpiry, nil
	case wasAutomatic && f.stored.Whole == 0 && f.source != ttlRemoved:
		return document.SetFieldExpiry, nil
	case f.defaultTTL != 0:
		return f.chooseWithDefault()
	}
	return f.chooseWithoutDefault(), nil
}

func (f *expiryFacts) chooseWithDefault() (document.ExpiryEffect, error) {
	stored := f.stored
	switch {
	case f.source != ttlOfEdits:
		return document.SetDocumentExpiry, nil
	case !stored.Exists && f.isFallback && f.halves(f.now+f.defaultTTL):
		// The document probably exists, and its longer life would keep these fields beyond their TTL.
		return document.SetFieldExpiry, nil
	case !stored.Exists:
		return document.ReplaceSeenExpiry, nil
	case stored.LastField != 0: // from before the bucket had this scope
		return document.SetFieldExpiry, nil
	case stored.Whole == 0:
		return document.SetOwnExpiry, nil
	case f.halves(stored.Whole):
		// The caller can mean a short-lived field or an early end of the document, and either guess can delete data.
		return 0, fmt.Errorf("%w: a TTL of %v would end the whole document, which has %v left; give the fields a ttl of their own, or set the document's with an empty update",
			request.ErrBadUpdate, f.timeUntil(f.expiry), f.timeUntil(stored.Whole))
	}
	return document.ReplaceSeenExpiry, nil
}

func (f *expiryFacts) chooseWithoutDefault() document.ExpiryEffect {
	switch {
	case f.source == ttlOfWhole:
		return document.SetDocumentExpiry
	case f.source == ttlRemoved, f.source == ttlOfRestore:
		return f.removeExpiry()
	case f.stored.Whole == 0:
		return document.SetFieldExpiry
	case f.source != ttlOfEdits: // the write keeps the expiry
		return document.SetDocumentExpiry
	case f.expiry >= f.stored.Whole-renewalTolerance:
		return document.ExtendDocumentExpiry
	}
	return document.SetOwnExpiry
}

// removeExpiry returns the effect of a write after which the document does not expire as a whole. Most documents never have an
// expiry, so a put or restore stores an expiry entry only if there can be one to override.
func (f *expiryFacts) removeExpiry() document.ExpiryEffect {
	isExplicit := f.source == ttlRemoved && !f.isPut
	if isExplicit || f.stored.MayHaveHadExpiry || f.isFallback || f.mayBeStale {
		return document.ClearDocumentExpiry
	}
	return document.SetFieldExpiry
}

// halves reports whether the write's expiry would more than halve a life that ends at the given time.
func (f *expiryFacts) halves(end int64) bool { return f.expiry-f.now < (end-f.now)/2 }

func (f *expiryFacts) timeUntil(expiry int64) time.Duration {
	return (time.Duration(expiry-f.now) * time.Millisecond).Round(time.Second)
}

// ttlSource classifies a write to a document.
func (req *writeRequest) ttlSource() ttlSource {
	isUpdate := req.update != nil
	switch {
	case isUpdate && req.update.Restore != nil:
		return ttlOfRestore
	case req.inheritsExpiry():
		return ttlInherited
	case req.expiry == document.Never, req.expiry == 0 && !isUpdate:
		return ttlRemoved
	case req.expiry == 0:
		return ttlAbsent
	case req.hasTTLOfEdits:
		return ttlOfEdits
	}
	return ttlOfWhole
}

// setExpiryEffect tells w what the write's TTL applies to.
func (m *mutation) setExpiryEffect(w *document.Writer, current *causal.Object, live []causal.Sibling) (err error) {
	req := m.req
	facts := expiryFacts{
		scope: m.bucket.TTLScope, defaultTTL: m.bucket.TTLMillis, stored: document.ExpiryStateOf(current, live),
		source: req.ttlSource(), expiry: req.expiry, now: w.Now, isPut: req.update == nil,
		isFallback: m.isFallback, mayBeStale: m.mayBeStale,
	}

	// Below format level 12, another coordinator may not know how to restore a scope.
	if facts.source == ttlOfRestore && !m.isLevel11 {
		facts.recorded = req.update.Restore.Scope()
	}

	w.Effect, err = chooseExpiring(&facts)
	isWholeByScope := facts.scope == ring.TTLScopeDocument || facts.recorded == document.ScopeDocument
	w.ExpiresWhole = w.Effect == document.EffectOfScope && isWholeByScope
	return err
}
