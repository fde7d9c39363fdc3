package causal

// FinalExpiry returns the time from which Live finds no value because the last one has expired, in Unix milliseconds. It
// is 0 if some value never expires, or if the last one was removed in time. Reclaimed does not change it, and neither does
// a later delete that has a removal record.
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
		case !s.Tombstone || o.Policy != Merge: // a document is reclaimed only after its grace period
			last = max(last, s.Expiry)
		}
	}

	expired, outlived := o.recordedExpiries()
	last = max(last, expired)
	if last <= outlived {
		return 0
	}
	return last
}
