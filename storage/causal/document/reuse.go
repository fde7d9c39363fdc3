package document

import (
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// ReusesEntries reports whether the update may copy the contents of one of o's entries into a new entry, which would undo a
// removal that o lacks. An increment continues a counter, a restore keeps equal fields, and the removal of an element writes
// the rest of an array that was set as a whole.
func ReusesEntries(u *Update, o *causal.Object) bool {
	if u.Restore != nil || len(u.Inc) > 0 {
		return true
	}

	return slices.ContainsFunc(siblingsOf(o), func(s causal.Sibling) bool {
		e, err := decodeEntry(s) // the edit reports err
		return err == nil && e.ContentType == kindRegister && len(u.Remove[e.path.String()]) > 0
	})
}
