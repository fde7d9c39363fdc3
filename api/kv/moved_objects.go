package kv

import (
	"reflect"
	"slices"
)

// This file finds the objects that an update has put into another list or field, and that have no marks to show it.

// objectKey finds objects in the whole record: by their text, or by their type and either their ID or one of their strings.
type objectKey struct {
	text, id string
	value    memberValue
	typ      reflect.Type
}

func (n *jsonNode) textKey() objectKey { return objectKey{text: string(n.text)} }

func (n *jsonNode) typedIDKey() objectKey { return objectKey{id: idKey(n), typ: n.typ} }

// stringKeys returns a key for each string of an object that is not empty. An object with two or more is descriptive:
// unlike a price or a position, it seldom equals another by chance.
func (n *jsonNode) stringKeys() (keys []objectKey) {
	for _, member := range n.children {
		if member.isText() {
			keys = append(keys, objectKey{value: member.asValue(), typ: n.typ})
		}
	}
	return keys
}

func (n *jsonNode) isDescriptive() bool { return len(n.stringKeys()) > 1 }

// objectIndex has objects under each of their keys.
type objectIndex map[objectKey][]*jsonNode

func indexObjects(objects []*jsonNode) objectIndex {
	index := make(objectIndex)
	for _, object := range objects {
		keys := append(object.stringKeys(), object.textKey())
		if key := object.typedIDKey(); key.id != "" {
			keys = append(keys, key)
		}
		for _, key := range keys {
			index[key] = append(index[key], object)
		}
	}
	return index
}

// appendObjects appends the objects within n for which isSelected holds.
func (n *jsonNode) appendObjects(objects []*jsonNode, isSelected func(*jsonNode) bool) []*jsonNode {
	for _, child := range n.children {
		if child.isObject() && !child.isOmitted && isSelected(child) {
			objects = append(objects, child)
		}
		objects = child.appendObjects(objects, isSelected)
	}
	return objects
}

// recordRemoved records the objects with unknown content in a part that the update has removed, or moved without marks.
func (t *tracer) recordRemoved(part *jsonNode) {
	if !part.hasUnknown || part.isOmitted || part.isTraced {
		return
	}
	if part.isObject() {
		t.removed = append(t.removed, part)
	}

	// A member without an identifier, such as a price, can equal that of a new object by chance.
	for _, child := range part.children {
		if part.isList() || child.isList() || identifierKey(child) != "" {
			t.recordRemoved(child)
		}
	}
}

// pairMoved pairs the removed objects with the added ones that are equal or have their ID.
func (t *tracer) pairMoved(added objectIndex) {
	removed := indexObjects(t.removed)
	isUnique := func(key objectKey) bool { return len(added[key]) == 1 && len(removed[key]) == 1 }

	for _, part := range slices.Clone(t.removed) {
		byText, byID := part.textKey(), part.typedIDKey()
		canTrustText := !t.isSwap || identifierKey(part) != "" || part.isDescriptive()
		switch {
		case part.isPaired: // it has moved within a larger part
		case isUnique(byText) && canTrustText:
			t.pair(part, added[byText][0])
		case isUnique(byID) && part.typ != nil:
			t.pair(part, added[byID][0])
		case len(added[byText]) > 0 || len(added[byID]) > 0:
			t.unclear = append(t.unclear, part)
		case byID.id == "" && part.isDescriptive() && !t.hasLostPointer(part):
			t.recordSimilar(part, added)
		}
	}
}

// recordSimilar records the added objects that a removed one may have become, because they alone have one of its strings.
// Those of its own list are left to list_diff.go, which knows their places.
func (t *tracer) recordSimilar(part *jsonNode, added objectIndex) {
	for _, key := range part.stringKeys() {
		if len(added[key]) != 1 || len(t.storedObjects()[key]) != 1 {
			continue
		}
		similar := added[key][0]
		if !part.parent.isList() || !slices.Contains(similar.parent.origins, part.parent) {
			t.doubtful = append(t.doubtful, [2]*jsonNode{part, similar})
		}
	}
}

// pairCopies pairs each added member of a compare-and-swap with the one stored object that it equals, as if a billing
// address were copied from the shipping address. In an update, a copy has marks.
func (t *tracer) pairCopies(added []*jsonNode) {
	for _, object := range added {
		if !object.isAdded() || object.parent.isList() || !object.isDescriptive() {
			continue
		}
		if stored := t.storedObjects()[object.textKey()]; len(stored) == 1 && stored[0].typ == object.typ {
			t.pair(stored[0], object)
		}
	}
}
