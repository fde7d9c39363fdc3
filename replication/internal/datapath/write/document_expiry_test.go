//go:build long

package write

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal/document"
)

// Each case names a write and the document that it finds. All happen at time 0.
func TestChooseExpiring(t *testing.T) {
	const (
		minute   = 60_000
		hour     = 60 * minute
		auto     = ring.TTLScopeAuto
		rejected = document.ExpiryEffect(-1)
	)
	var (
		permanent  = document.ExpiryState{Exists: true}
		visitors   = document.ExpiryState{Exists: true, LastField: hour}
		cart       = document.ExpiryState{Exists: true, Whole: hour, IsAutomatic: true, MayHaveHadExpiry: true}
		formerCart = document.ExpiryState{Exists: true, IsAutomatic: true, MayHaveHadExpiry: true}
		deleted    = document.ExpiryState{MayHaveHadExpiry: true}
		oldCart    = document.ExpiryState{Exists: true, Whole: hour, MayHaveHadExpiry: true}
	)

	for _, tc := range []struct {
		name  string
		facts expiryFacts
		want  document.ExpiryEffect
	}{
		{"scope field", expiryFacts{stored: permanent, source: ttlOfWhole, expiry: hour}, document.EffectOfScope},
		{"scope field after document", expiryFacts{stored: oldCart, source: ttlOfEdits, expiry: minute}, document.EffectOfScope},
		{"scope field after auto, cart", expiryFacts{stored: cart, source: ttlOfEdits, expiry: minute}, document.SetOwnExpiry},
		{"scope field after auto, permanent", expiryFacts{stored: formerCart, source: ttlOfWhole, expiry: hour}, document.SetFieldExpiry},
		{"scope document", expiryFacts{scope: ring.TTLScopeDocument, stored: cart, source: ttlOfEdits, expiry: minute}, document.EffectOfScope},

		{"put or renewal", expiryFacts{scope: auto, stored: permanent, source: ttlOfWhole, expiry: minute}, document.SetDocumentExpiry},
		{"plain put", expiryFacts{scope: auto, stored: permanent, source: ttlRemoved, isPut: true}, document.SetFieldExpiry},
		{"plain put of a cart", expiryFacts{scope: auto, stored: cart, source: ttlRemoved, isPut: true}, document.ClearDocumentExpiry},
		{"plain put after a delete", expiryFacts{scope: auto, stored: deleted, source: ttlRemoved, isPut: true}, document.ClearDocumentExpiry},
		{"plain put on a fallback", expiryFacts{scope: auto, source: ttlRemoved, isPut: true, isFallback: true}, document.ClearDocumentExpiry},
		{"plain put on a stale replica", expiryFacts{scope: auto, source: ttlRemoved, isPut: true, mayBeStale: true}, document.ClearDocumentExpiry},
		{"update with NoTTL", expiryFacts{scope: auto, source: ttlRemoved, expiry: document.Never}, document.ClearDocumentExpiry},
		{"plain update", expiryFacts{scope: auto, stored: visitors, source: ttlAbsent}, document.SetFieldExpiry},
		{"plain update of a cart", expiryFacts{scope: auto, stored: cart, source: ttlAbsent}, document.SetDocumentExpiry},
		{"read-modify-write of visitors", expiryFacts{scope: auto, stored: visitors, source: ttlInherited, expiry: hour}, document.SetFieldExpiry},
		{"read-modify-write of a cart", expiryFacts{scope: auto, stored: cart, source: ttlInherited, expiry: hour}, document.SetDocumentExpiry},
		{"first visitor", expiryFacts{scope: auto, source: ttlOfEdits, expiry: hour}, document.SetFieldExpiry},
		{"later visitor", expiryFacts{scope: auto, stored: visitors, source: ttlOfEdits, expiry: 2 * hour}, document.SetFieldExpiry},
		{"code in a permanent document", expiryFacts{scope: auto, stored: formerCart, source: ttlOfEdits, expiry: minute}, document.SetFieldExpiry},
		{"code in a cart", expiryFacts{scope: auto, stored: cart, source: ttlOfEdits, expiry: hour - 1001}, document.SetOwnExpiry},
		{"item from a slower clock", expiryFacts{scope: auto, stored: cart, source: ttlOfEdits, expiry: hour - 1000}, document.ExtendDocumentExpiry},
		{"item", expiryFacts{scope: auto, stored: cart, source: ttlOfEdits, expiry: 2 * hour}, document.ExtendDocumentExpiry},

		{"default: plain update", expiryFacts{scope: auto, defaultTTL: hour, stored: permanent, source: ttlOfWhole, expiry: hour}, document.SetDocumentExpiry},
		{"default: NoTTL", expiryFacts{scope: auto, defaultTTL: hour, source: ttlRemoved}, document.SetDocumentExpiry},
		{"default: new document", expiryFacts{scope: auto, defaultTTL: hour, source: ttlOfEdits, expiry: minute}, document.ReplaceSeenExpiry},
		{"default: item on a fallback", expiryFacts{scope: auto, defaultTTL: hour, source: ttlOfEdits, expiry: hour, isFallback: true}, document.ReplaceSeenExpiry},
		{"default: code on a fallback", expiryFacts{scope: auto, defaultTTL: hour, source: ttlOfEdits, expiry: minute, isFallback: true}, document.SetFieldExpiry},
		{"default: visitors from before", expiryFacts{scope: auto, defaultTTL: hour, stored: visitors, source: ttlOfEdits, expiry: minute}, document.SetFieldExpiry},
		{"default: code in a permanent document", expiryFacts{scope: auto, defaultTTL: hour, stored: permanent, source: ttlOfEdits, expiry: minute}, document.SetOwnExpiry},
		{"default: half of the life", expiryFacts{scope: auto, defaultTTL: hour, stored: cart, source: ttlOfEdits, expiry: hour / 2}, document.ReplaceSeenExpiry},
		{"default: less than half", expiryFacts{scope: auto, defaultTTL: hour, stored: cart, source: ttlOfEdits, expiry: hour/2 - 1}, rejected},

		{"restore of a cart", expiryFacts{scope: auto, source: ttlOfRestore, recorded: document.ScopeDocument}, document.SetDocumentExpiry},
		{"restore of visitors", expiryFacts{scope: auto, defaultTTL: hour, source: ttlOfRestore, recorded: document.ScopeField}, document.SetFieldExpiry},
		{"restore of visitors over a cart", expiryFacts{scope: auto, stored: cart, source: ttlOfRestore, recorded: document.ScopeField}, document.ClearDocumentExpiry},
		{"restore from an older release", expiryFacts{scope: auto, source: ttlOfRestore}, document.SetFieldExpiry},
		{"default: restore from an older release", expiryFacts{scope: auto, defaultTTL: hour, source: ttlOfRestore}, document.SetDocumentExpiry},
	} {
		got, err := chooseExpiring(&tc.facts)
		if errors.Is(err, request.ErrBadUpdate) {
			got = rejected
		}
		if got != tc.want {
			t.Errorf("%s: got effect %d and error %v, want effect %d", tc.name, got, err, tc.want)
		}
	}
}
