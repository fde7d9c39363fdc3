package write

import (
	"fmt"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// chooseExpiring decides whether the write's expiry is that of its document, or of the fields that it writes.
//
// In the automatic scope, the TTL of a put, a renewal or the bucket is the document's. That of an update with edits can renew a
// document that expires as a whole, and otherwise applies to what it writes.
func (m *mutation) chooseExpiring(w *document.Writer, current *causal.Object, live []causal.Sibling) error {
	req := m.req
	w.ExpiresWhole = m.bucket.TTLScope == ring.TTLScopeDocument
	if m.bucket.TTLScope != ring.TTLScopeAuto || req.expiry == 0 || req.expiry == document.Never {
		return nil
	}

	hasDefault := m.bucket.TTLMillis != 0
	isRequested := req.options.TTL != 0 || !req.options.ExpiresAt.IsZero()
	hasEdits := req.update != nil && !req.update.Empty() && req.update.Restore == nil
	if !isRequested || !hasEdits {
		w.ExpiresWhole = !req.inheritsExpiry() // a read-modify-write leaves the document as it finds it
		return nil
	}
	if len(live) == 0 {
		// A replica that lacks the document must not give this expiry to its other fields.
		w.ExpiresWhole = hasDefault && !m.isFallback
		w.ExpiresFields = !w.ExpiresWhole
		return nil
	}

	const clockError = 1000 // milliseconds
	old := document.Expiry(current, live)
	switch {
	case current.Lifetimes() == nil, old != 0 && req.expiry >= old-clockError:
	case !hasDefault || old == 0:
		w.ExpiresFields = true
	case req.expiry-w.Now < (old-w.Now)/2:
		// Release 0.13.0 applied this TTL to the fields, and 0.14.0 to the document. Either guess can delete data.
		return fmt.Errorf("%w: this TTL would end the whole document much earlier; give the fields a ttl of their own, or set the document's with an empty update",
			request.ErrBadUpdate)
	}
	return nil
}
