package kv

import (
	"slices"
	"strings"
)

// Unknown fields must follow their element when an update sorts, filters or edits a list. JSON does not show whether an
// element was changed or replaced by another, so we match elements by these keys, in this order, and only if a key is
// unique both before and after the update:
//
//  1. The member "id". An element with another ID is another element.
//  2. All identifiers, which are names such as "sku", and references such as "userID". Different elements can have the same
//     references, so without a name, the element must also have kept its place or its strings.
//  3. The whole encoding.
//  4. All strings and identifiers, if the element has kept its place, which is its position in a list of the same length.
//
// "Unknown fields" in docs/data-modelling.md states these rules for users.

const unmatched = -1

// elementMatch relates the elements of a list before an update to those after it.
type elementMatch struct {
	before, after []*jsonNode
	positions     []int  // in after, for each element of before; or unmatched
	isTaken       []bool // for each element of after
	// isAmbiguous marks the elements of before that equal one of after, but may not have become it.
	isAmbiguous []bool
	idsAfter    map[string][]int
}

func matchElements(before, after []*jsonNode) *elementMatch {
	m := &elementMatch{
		before: before, after: after, positions: slices.Repeat([]int{unmatched}, len(before)),
		isTaken: make([]bool, len(after)), isAmbiguous: make([]bool, len(before)),
	}
	if slices.EqualFunc(before, after, (*jsonNode).equals) {
		for i := range before {
			m.match(i, i)
		}
		return m
	}

	hasSamePlace := func(i, j int) bool { return i == j && len(before) == len(after) }
	m.idsAfter = groupByKey(after, idKey)
	m.matchUnique(idKey, func(int, int) bool { return true })
	m.matchUnique(identifierKey, func(i, j int) bool {
		return nameKey(before[i]) != "" || hasSamePlace(i, j) || labelKey(before[i]) == labelKey(after[j])
	})
	m.matchEqual()
	m.matchUnique(labelKey, hasSamePlace)
	return m
}

func (m *elementMatch) match(i, j int) {
	m.positions[i] = j
	m.isTaken[j] = true
}

// matchUnique matches the remaining elements that have the same key as no other.
func (m *elementMatch) matchUnique(keyOf func(*jsonNode) string, isAllowed func(i, j int) bool) {
	after := groupByKey(m.after, keyOf)
	for key, before := range groupByKey(m.before, keyOf) {
		if len(before) != 1 || len(after[key]) != 1 {
			continue
		}
		if i, j := before[0], after[key][0]; m.positions[i] == unmatched && !m.isTaken[j] && isAllowed(i, j) {
			m.match(i, j)
		}
	}
}

// matchEqual matches the remaining elements that are unchanged. Those that equal each other keep their order.
func (m *elementMatch) matchEqual() {
	textOf := func(n *jsonNode) string { return string(n.text) }
	groupsAfter := groupByKey(m.after, textOf)
	var moved []int
	for text, before := range groupByKey(m.before, textOf) {
		before = slices.DeleteFunc(before, func(i int) bool { return m.positions[i] != unmatched })
		after := slices.DeleteFunc(groupsAfter[text], func(j int) bool { return m.isTaken[j] })

		// If only some of the equal elements remain, it matters which, unless their unknown content is equal too.
		differs := func(i int) bool { return !hasSameUnknown(m.before[i], m.before[before[0]]) }
		if 0 < len(after) && len(after) < len(before) && slices.ContainsFunc(before, differs) {
			for _, i := range before {
				m.isAmbiguous[i] = true
			}
			continue
		}

		for k := range min(len(before), len(after)) {
			m.match(before[k], after[k])
			if before[k] != after[k] || len(before) != len(after) {
				moved = append(moved, before[k])
			}
		}
	}

	// An edit can make an element equal to what another was, as when all of [{"n":1},{"n":2}] are incremented. So if some
	// elements have changed, one that seems to have moved needs strings or identifiers that no other element had.
	if !slices.Contains(m.positions, unmatched) || !slices.Contains(m.isTaken, false) {
		return
	}
	labels := groupByKey(m.before, labelKey)
	for _, i := range moved {
		if element := m.before[i]; element.hasUnknown && !element.isNumber() && len(labels[labelKey(element)]) != 1 {
			m.isTaken[m.positions[i]] = false
			m.positions[i] = unmatched
			m.isAmbiguous[i] = true
		}
	}
}

// hasSameUnknown reports whether two parts with the same encoding have the same unknown content.
func hasSameUnknown(a, b *jsonNode) bool {
	if !a.hasUnknown || !b.hasUnknown {
		return a.hasUnknown == b.hasUnknown
	}
	isSameMember := func(a, b *jsonNode) bool { return a.name == b.name && a.equals(b) }
	return slices.Equal(a.storedText, b.storedText) && slices.EqualFunc(a.unknownMembers, b.unknownMembers, isSameMember) &&
		slices.EqualFunc(a.children, b.children, hasSameUnknown)
}

// isRemoved reports whether an element that was not matched has an ID that the list no longer has.
func (m *elementMatch) isRemoved(i int) bool {
	id := idKey(m.before[i])
	return id != "" && len(m.idsAfter[id]) == 0
}

// added returns the elements after the update that were not matched.
func (m *elementMatch) added() (added []*jsonNode) {
	for j, element := range m.after {
		if !m.isTaken[j] {
			added = append(added, element)
		}
	}
	return added
}

// groupByKey returns the positions of the elements with each key other than "".
func groupByKey(elements []*jsonNode, keyOf func(*jsonNode) string) map[string][]int {
	groups := make(map[string][]int)
	for i, element := range elements {
		if key := keyOf(element); key != "" {
			groups[key] = append(groups[key], i)
		}
	}
	return groups
}

func idKey(element *jsonNode) string {
	return keyOfMembers(element, func(member *jsonNode) bool { return strings.EqualFold(strings.TrimPrefix(member.name, "_"), "id") })
}

func nameKey(element *jsonNode) string {
	return keyOfMembers(element, func(member *jsonNode) bool { return isName(member.name) })
}

func identifierKey(element *jsonNode) string {
	return keyOfMembers(element, func(member *jsonNode) bool { return isIdentifier(member.name) })
}

func labelKey(element *jsonNode) string {
	return keyOfMembers(element, func(member *jsonNode) bool { return member.isString() || isIdentifier(member.name) })
}

func isName(member string) bool {
	return slices.Contains([]string{"id", "_id", "uuid", "key", "name", "sku", "slug"}, strings.ToLower(member))
}

func isIdentifier(member string) bool {
	return isName(member) || strings.HasSuffix(member, "_id") || strings.HasSuffix(member, "ID") || strings.HasSuffix(member, "Id")
}

// keyOfMembers joins the selected strings and numbers of an object. It skips zero values, which identify nothing.
func keyOfMembers(element *jsonNode, isSelected func(member *jsonNode) bool) string {
	if !element.isObject() {
		return ""
	}

	var key []byte
	for _, member := range element.children {
		isZero := string(member.text) == `""` || string(member.text) == "0"
		if (member.isString() || member.isNumber()) && !isZero && isSelected(member) {
			key = append(append(key, member.quotedName...), member.text...)
		}
	}
	return string(key)
}
