package kv

import "slices"

// This file compares the elements that list_identity.go has left over as a diff would: by the place that they have between
// the matched ones, and by the values that no other element has. It looks everything up in maps, because comparing the
// elements in pairs would take quadratic time.

// place is one way to say where an element is. Two elements are in the same place if they agree in any.
type place struct {
	side     int // -1 after a matched element, +1 before one, and 0 for an index in a list that has kept its length
	position int // in the updated list
}

// anywhere is the place of all elements of a list that the update has reordered.
var anywhere = place{0, unmatched}

// memberValue is a member that is not empty, or an element of a nested list.
type memberValue struct{ name, text string }

func (n *jsonNode) asValue() memberValue { return memberValue{n.name, string(n.text)} }

// listDiff describes the elements of a listMatch, as it was when the diff was made.
type listDiff struct {
	*listMatch
	placesBefore, placesAfter [][]place
	valuesBefore, valuesAfter map[memberValue][]int
}

func (m *listMatch) diff() listDiff {
	anchors := slices.Repeat([]int{unmatched}, len(m.after))
	for _, j := range m.positions {
		if j != unmatched {
			anchors[j] = j
		}
	}
	d := listDiff{listMatch: m, valuesBefore: groupByValue(m.before), valuesAfter: groupByValue(m.after)}
	d.placesBefore, d.placesAfter = m.placesOf(m.positions), m.placesOf(anchors)
	if m.isReordered() {
		d.placesBefore = slices.Repeat([][]place{{anywhere}}, len(m.before))
		d.placesAfter = slices.Repeat([][]place{{anywhere}}, len(m.after))
	}
	return d
}

// isReordered reports whether the matched elements have changed their order, so that a place proves nothing.
func (m *listMatch) isReordered() bool {
	return !slices.IsSorted(slices.DeleteFunc(slices.Clone(m.positions), func(j int) bool { return j == unmatched }))
}

// placesOf returns the places of the elements of either list, given the positions that the matched ones have in m.after.
func (m *listMatch) placesOf(positions []int) [][]place {
	places := make([][]place, len(positions))
	previous := -1
	for i, position := range positions {
		places[i] = append(make([]place, 0, 3), place{-1, previous})
		if position != unmatched {
			previous = position
		}
	}

	next := len(m.after)
	for i, position := range slices.Backward(positions) {
		places[i] = append(places[i], place{+1, next})
		if len(m.before) == len(m.after) {
			places[i] = append(places[i], place{0, i})
		}
		if position != unmatched {
			next = position
		}
	}
	return places
}

func groupByValue(elements []*jsonNode) map[memberValue][]int {
	groups := make(map[memberValue][]int)
	for i, element := range elements {
		for _, member := range element.children {
			if member.hasValue() {
				groups[member.asValue()] = append(groups[member.asValue()], i)
			}
		}
	}
	return groups
}

// partnerOf returns the position of the updated element that has a member of a stored one, if no other element has it in
// either list.
func (d listDiff) partnerOf(member *jsonNode) int {
	value := member.asValue()
	if len(d.valuesBefore[value]) != 1 || len(d.valuesAfter[value]) != 1 {
		return unmatched
	}
	return d.valuesAfter[value][0]
}

// matchSimilar matches the remaining elements that share distinctive values only with each other. They must also have kept
// all their strings, or their place and what probably names them: a string, or else the first member.
func (d listDiff) matchSimilar() {
	rivals := make(map[int][]int)
	partners := make(map[int]int) // their number, by the stored element
	for i, element := range d.before {
		if !d.isOpen(i) || d.isRebuilt(element) {
			continue
		}
		for _, member := range element.children {
			j := d.partnerOf(member)
			isCounted := len(rivals[j]) > 0 && rivals[j][len(rivals[j])-1] == i
			if j != unmatched && !d.isTaken[j] && !isCounted {
				rivals[j] = append(rivals[j], i)
				partners[i]++
			}
		}
	}

	for j, stored := range rivals {
		i := stored[0]
		before, after := d.before[i], d.after[j]
		if len(stored) > 1 || partners[i] > 1 || after.isTraced || hasOtherID(before, after) {
			continue
		}

		c := compareValues(before, after)
		isInPlace := slices.ContainsFunc(d.placesBefore[i], func(p place) bool { return p != anywhere && slices.Contains(d.placesAfter[j], p) })
		hasKeptName := c.keptStrings > 0 || c.lostStrings == 0 && d.partnerOf(before.children[0]) == j
		hasKeptLabel := labelKey(before) != "" && labelKey(before) == labelKey(after)
		if hasKeptLabel || isInPlace && hasKeptName {
			d.match(i, j)
		}
	}
}

// placedValue is a value of an added element with a place of that element. Without a value, it stands for the element.
type placedValue struct {
	place
	memberValue
}

// addedValues returns the places and strings of the updated elements that have no origin.
func (d listDiff) addedValues() map[placedValue]bool {
	added := make(map[placedValue]bool)
	for j, element := range d.after {
		if !element.isAdded() {
			continue
		}
		for _, p := range d.placesAfter[j] {
			added[placedValue{place: p}] = true
			for _, member := range element.children {
				if member.isText() {
					added[placedValue{p, member.asValue()}] = true
				}
			}
		}
	}
	return added
}

// mayBeEdited reports whether a stored element that has no match may have become one of the added ones.
func (d listDiff) mayBeEdited(i int, added map[placedValue]bool) bool {
	element := d.before[i]
	if d.hasLostPointer(element) {
		return false
	}

	// A distinctive value counts wherever the element has moved. Where marks show a replacement, it has to be a string.
	isReplaced := d.isReplacedWhole && len(element.stringMarks) > 0
	var texts []*jsonNode
	for _, member := range element.children {
		isEvidence := member.isText() || !isReplaced && !d.isRebuilt(element)
		if j := d.partnerOf(member); isEvidence && j != unmatched && d.after[j].isAdded() {
			return true
		}
		if member.isText() {
			texts = append(texts, member)
		}
	}
	if isReplaced {
		return false
	}

	// As for a member, a struct with marks is new if it had two strings and the one in its place has neither.
	return slices.ContainsFunc(d.placesBefore[i], func(p place) bool {
		if !d.isRebuilt(element) || len(texts) < 2 {
			return added[placedValue{place: p}]
		}
		return slices.ContainsFunc(texts, func(member *jsonNode) bool { return added[placedValue{p, member.asValue()}] })
	})
}
