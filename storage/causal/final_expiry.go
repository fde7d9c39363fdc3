package causal

// FinalExpiry returns the time from which Live finds no value because the last one has expired, in Unix milliseconds. It
// is 0 if some value never expires, or if the object has only the tombstones of deletes. Reclaimed does not change it.
func (o *Object) FinalExpiry() (last int64) {
	if o == nil {
		return 0
	}
	siblings := o.dedupeOps()
	if o.Policy == Merge {
		siblings = o.EffectiveSiblings()
	}

	for i := range siblings {
		switch s := &siblings[i]; {
		case !s.Tombstone && s.Expiry == 0:
			return 0
		case !s.Tombstone || o.Policy != Merge: // a document is never reclaimed
			last = max(last, s.Expiry)
		}
	}
	return last
}
