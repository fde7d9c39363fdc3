package document

import "slices"

// A put names only the fields and set members that it changes. The others must keep an expiry of their own, which a read does
// not show, and which the put would otherwise replace with its own.

// hasOwnExpiry reports whether a put that leaves e in place also leaves it another expiry than a new entry would get.
func (w *Writer) hasOwnExpiry(e *entry) bool {
	isRenewed := w.renewsAll && !e.HasWriteTime() || e.Expiry == w.Expiry
	return e.Expiry != 0 && !isRenewed
}

// isUnchangedBy reports whether a put of the given compact value leaves n as its client has read it. Sets, counters, and values
// with their own expiry are compared as JSON values, because the client's encoder may have ordered fields or spelled numbers
// differently.
func (n *node) isUnchangedBy(value []byte, w *Writer) bool {
	shown := n.appendJSON(nil, w.Renderer)
	if equalJSON(shown, value) {
		return true
	}

	// An object is compared field by field.
	if shown == nil || typeOf(value) == typeObject {
		return false
	}
	isSet := n.hasMergeable(typeArray)
	expires := slices.ContainsFunc(n.entries, func(e entry) bool { return w.hasOwnExpiry(&e) })
	isCounter := n.hasMergeable(typeInteger)
	return (isSet || isCounter || expires) && newJSONSet([][]byte{shown}).has(value)
}

// expiringMembers returns the values in a put's compact array that are members of the set at n with their own expiry, or
// nil if there are none. An element of the set's register does not count, because it outlives an equal member.
func (n *node) expiringMembers(array []byte, w *Writer) *jsonSet {
	if typ, _ := n.visibleType(); typ != typeArray || typeOf(array) != typeArray {
		return nil
	}

	var expiring [][]byte
	for i := range n.entries {
		if e := &n.entries[i]; e.ContentType == kindMember && w.hasOwnExpiry(e) {
			expiring = append(expiring, e.json)
		}
	}
	if expiring == nil {
		return nil
	}

	written := newJSONSet(splitArray(array))
	inRegister := newJSONSet(n.registerElements())
	expiring = slices.DeleteFunc(expiring, func(member []byte) bool { return !written.has(member) || inRegister.has(member) })
	if len(expiring) == 0 {
		return nil
	}
	return newJSONSet(expiring)
}

// replaceAround replaces the value at n with a compact array, of which the given members keep their entries.
func (n *node) replaceAround(kept *jsonSet, array []byte, w *Writer) {
	n.dropSubtree(func(e *entry) bool {
		isKept := e.path == n.path && e.ContentType == kindMember && kept.has(e.json)
		return !isKept && w.removes(e)
	})
	if others := slices.DeleteFunc(splitArray(array), kept.has); len(others) > 0 {
		w.addEntry(n, kindRegister, joinArray(others))
	}
}
