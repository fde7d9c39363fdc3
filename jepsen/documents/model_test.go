package documents

import (
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
)

// entryKind is the way in which an entry was written.
type entryKind int

const (
	assigned  entryKind = iota // by a put or a set: a scalar, a null, a whole array or an empty object
	increment                  // by inc
	element                    // by add
)

// entry is what one write has stored in one field. A field has several if it is a counter or a set, or if it was written by
// clients that had not seen each other's values.
type entry struct {
	id    int // grows with every entry
	kind  entryKind
	path  string
	value any

	expires       time.Time // the field's own expiry, or zero
	isReplaceable bool      // a put or a renewal replaces that expiry
}

func (e *entry) isEmptyObject() bool { return isEqual(e.value, object{}) }

// isFilledIn reports whether e is an empty object, in whose place doc has one with fields.
func (e *entry) isFilledIn(doc object) bool {
	if !e.isEmptyObject() {
		return false
	}
	for path := range leaves("", doc) {
		if isBelow(path, e.path) {
			return true
		}
	}
	return false
}

// removal records that an element has left an array.
type removal struct {
	id      int
	path    string
	value   any
	entryID int // the entry that had it
}

// model is one document on a single server.
type model struct {
	defaultTTL time.Duration // the bucket's, or 0
	now        time.Time
	used       map[*exception]int

	entries []*entry  // oldest first
	expires time.Time // zero unless the document expires as a whole
	lastID  int

	// Only exceptions depend on the rest.
	removals    []removal
	events      []event
	lastRestart time.Time
	afterPut    object // the product's document after a put with a context, for the cases that the manual leaves open
}

// view is what a client knows: the document that it has read or last put, and the entries that this includes.
type view struct {
	doc          object
	readThrough  int   // the ID of the last entry before the read
	ownIDs       []int // the entries of the client's puts since the read
	hasPermanent bool  // the document has a field without a TTL of its own

	readAt  int // the number of events before the read
	knownAt int // the number of events before the read, or before the receipt of the last put
	context henge.Context
}

func (v view) hasSeen(id int) bool { return id <= v.readThrough || slices.Contains(v.ownIDs, id) }

// read returns the view of a client that reads doc now. The document comes from the product, once it has matched the
// model, because it also has the order of the sets.
func (m *model) read(doc object) view {
	return view{
		doc: doc, readThrough: m.lastID, hasPermanent: m.lastFieldExpiry().IsZero(),
		readAt: len(m.events), knownAt: len(m.events),
	}
}

func (m *model) exists() bool { return len(m.entries) > 0 }

func (m *model) store(kind entryKind, path string, value any) *entry {
	m.lastID++
	e := &entry{id: m.lastID, kind: kind, path: path, value: value}
	m.entries = append(m.entries, e)
	return e
}

func (m *model) discard(isGone func(*entry) bool) {
	for _, e := range m.entries {
		if e.kind == element && isGone(e) {
			m.recordRemoval(removal{path: e.path, value: e.value, entryID: e.id})
		}
	}
	m.entries = slices.DeleteFunc(m.entries, isGone)
}

func (m *model) recordRemoval(r removal) {
	m.lastID++
	r.id = m.lastID
	m.removals = append(m.removals, r)
}

func (m *model) entriesAt(path string) []*entry {
	return slices.DeleteFunc(slices.Clone(m.entries), func(e *entry) bool { return e.path != path })
}

// document returns what a get returns.
func (m *model) document() object {
	value, _ := m.field("")
	doc, _ := value.(object)
	return doc
}

// field returns the value at path. Of concurrent values the later one is shown, and a null only if there is no other.
func (m *model) field(path string) (value any, exists bool) {
	var latest *entry
	for _, e := range m.entries {
		if (e.path == path || isBelow(e.path, path)) && !m.isHiddenNull(e) {
			latest = e
		}
	}
	if latest == nil {
		return nil, false
	}

	_, isObject := latest.value.(object)
	_, isArray := latest.value.([]any)
	_, isNumber := latest.value.(float64)
	switch {
	case isObject || latest.path != path:
		return m.objectAt(path), true
	case isArray || latest.kind == element:
		return m.arrayAt(path), true
	case isNumber:
		return m.numberAt(path), true
	}
	return latest.value, true
}

func (m *model) isHiddenNull(e *entry) bool {
	return e.value == nil && slices.ContainsFunc(m.entries, func(other *entry) bool {
		return isBelow(other.path, e.path) || other.path == e.path && other.value != nil
	})
}

func (m *model) objectAt(path string) object {
	fields := object{}
	for _, e := range m.entries {
		if !isBelow(e.path, path) {
			continue
		}
		name, _, _ := strings.Cut(strings.TrimPrefix(e.path, path+"/"), "/")
		if _, isDone := fields[name]; !isDone {
			fields[name], _ = m.field(join(path, name))
		}
	}
	return fields
}

// wholeArrayAt returns the latest array that was written as a whole, and its entry.
func (m *model) wholeArrayAt(path string) (*entry, []any) {
	for _, e := range slices.Backward(m.entriesAt(path)) {
		if array, isArray := e.value.([]any); isArray {
			return e, array
		}
	}
	return nil, nil
}

// arrayAt returns that array with the elements that were added.
func (m *model) arrayAt(path string) any {
	_, whole := m.wholeArrayAt(path)
	var added []any
	for _, e := range m.entriesAt(path) {
		if e.kind == element {
			added = append(without(added, e.value), e.value)
		}
	}
	if added == nil {
		return whole
	}
	return unordered(append(without(whole, added...), added...))
}

// startAt returns the latest number that was assigned to a field, and its entry.
func (m *model) startAt(path string) (*entry, float64) {
	for _, e := range slices.Backward(m.entriesAt(path)) {
		if n, isNumber := e.value.(float64); isNumber && e.kind == assigned {
			return e, n
		}
	}
	return nil, 0
}

// numberAt returns that starting value plus the increments.
func (m *model) numberAt(path string) float64 {
	_, sum := m.startAt(path)
	for _, e := range m.entriesAt(path) {
		if n, _ := e.value.(float64); e.kind == increment {
			sum += n
		}
	}
	return sum
}

// elementsAt returns the elements of the array that is shown at path.
func (m *model) elementsAt(path string) []any {
	shown, _ := m.field(path)
	if set, isSet := shown.(unordered); isSet {
		return set
	}
	array, _ := shown.([]any)
	return array
}

// put writes the fields in which doc differs from the client's view, and leaves all others as they are now. It returns the
// view of a client that follows the receipt.
func (m *model) put(v view, doc object, fields fieldTTLs) view {
	before := m.lastID
	changed := changedPaths(v.doc, doc)
	values := leaves("", doc)

	// A changed field loses the entries that the client has seen. Those that it has not seen survive.
	for _, path := range changed {
		var kept []*entry
		if array, isArray := values[path].([]any); isArray {
			var whole []any
			whole, kept = m.splitArray(v, path, array, fields)
			values[path] = whole
			if len(whole) == 0 && len(kept) > 0 {
				delete(values, path)
			}
		}
		m.discard(func(e *entry) bool {
			return overlaps(e.path, path) && v.hasSeen(e.id) && !slices.Contains(kept, e) && !e.isFilledIn(doc)
		})
	}

	for _, path := range changed {
		if value, exists := values[path]; exists {
			m.store(assigned, path, value)
		}
	}

	// An empty object that the client has seen is needed no longer if there are fields.
	m.discard(func(e *entry) bool {
		isInChanged := e.path == "" || slices.ContainsFunc(changed, func(path string) bool { return isBelow(path, e.path) })
		return isInChanged && v.hasSeen(e.id) && e.isFilledIn(doc) && len(m.objectAt(e.path)) > 0
	})

	v.doc = doc
	v.hasPermanent = true
	v.ownIDs = slices.Clone(v.ownIDs)
	for id := before + 1; id <= m.lastID; id++ {
		v.ownIDs = append(v.ownIDs, id)
	}
	return v
}

// splitArray returns the part of a changed array that a put writes as a whole, and the entries of the added elements that
// it keeps because they have a TTL.
func (m *model) splitArray(v view, path string, array []any, fields fieldTTLs) (whole []any, kept []*entry) {
	known, _ := leaves("", v.doc)[path].([]any)
	shown, _ := leaves("", m.afterPut)[path].([]any)
	wasSetByOther := slices.ContainsFunc(m.entriesAt(path), func(e *entry) bool { return e.kind == assigned && !v.hasSeen(e.id) })
	for _, r := range m.removals {
		isUnseen := r.path == path && !v.hasSeen(r.id) && v.hasSeen(r.entryID)
		isLeftAlone := slices.Contains(known, r.value) && slices.Contains(array, r.value)
		switch {
		case !isUnseen || !isLeftAlone || slices.Contains(m.elementsAt(path), r.value):
		case wasSetByOther && slices.Contains(shown, r.value):
			m.used[removedElementReturns]++
		default:
			m.used[removedElementStaysAway]++
			array = without(array, r.value)
		}
	}

	// An element that the client has also seen in a whole array does not expire.
	var stored []any
	if e, elements := m.wholeArrayAt(path); e != nil && v.hasSeen(e.id) {
		stored = elements
	}
	for _, e := range m.entriesAt(path) {
		keepsTTL := !e.expires.IsZero() && (fields == keepFieldTTLs || !e.isReplaceable)
		willExpire := e.kind == element && keepsTTL && !slices.Contains(stored, e.value)
		if willExpire && v.hasSeen(e.id) && slices.Contains(array, e.value) {
			m.used[elementKeepsTTL]++
			array = without(array, e.value)
			kept = append(kept, e)
		}
	}
	return array, kept
}

// delete removes what the client has seen.
func (m *model) delete(v view) {
	m.discard(func(e *entry) bool { return v.hasSeen(e.id) })
}

// canEdit reports whether an edit fits the types of the fields on its path. A null counts as absent.
func (m *model) canEdit(e edit) bool {
	parent, _, isNested := strings.Cut(e.path, "/")
	if !isNested || e.op == opDrop {
		return true
	}
	value, _ := m.field(parent)
	_, isObject := value.(object)
	return isObject || value == nil
}

// edit applies an edit without a context, which has seen everything, and returns the entries that it has written.
func (m *model) edit(e edit) (written []*entry) {
	// Writing a field makes its parents objects, so their nulls and hidden values go.
	isRemoval := e.op == opDrop || e.op == opRemove
	if !isRemoval {
		m.discard(func(old *entry) bool { return isBelow(e.path, old.path) && !old.isEmptyObject() })
	}

	before := m.document()
	isReplaced := func(old *entry) bool { return old.path == e.path || isBelow(old.path, e.path) }
	shown, _ := m.field(e.path)
	isShownNull := func(old *entry) bool { return old.path == e.path && old.value == nil && shown == nil }
	switch e.op {
	case opSet:
		m.discard(isReplaced)
		for path, value := range leaves(e.path, e.value) {
			written = append(written, m.store(assigned, path, value))
		}

	case opDrop:
		m.discard(isReplaced)

	case opInc:
		m.discard(isShownNull)
		written = append(written, m.store(increment, e.path, e.value))

	case opAdd:
		m.discard(func(old *entry) bool { return isShownNull(old) || old.path == e.path && isEqual(old.value, e.value) })
		written = append(written, m.store(element, e.path, e.value))

	case opRemove:
		m.removeElement(e.path, e.value)
	}

	if isRemoval && m.hasBecomeEmpty(before) {
		m.used[emptyValueStays]++
	}
	return written
}

// hasBecomeEmpty reports whether the document shows an empty object or array where it did not before.
func (m *model) hasBecomeEmpty(before object) bool {
	old := leaves("", before)
	for path, value := range leaves("", m.document()) {
		isEmpty := isEqual(value, object{}) || isEqual(value, []any{})
		if isEmpty && !isEqual(old[path], value) {
			return true
		}
	}
	return false
}

// removeElement takes a value from the array at path, which disappears with its last element.
func (m *model) removeElement(path string, value any) {
	m.discard(func(e *entry) bool { return e.path == path && e.kind == element && e.value == value })

	whole, array := m.wholeArrayAt(path)
	if !slices.Contains(array, value) {
		return
	}
	m.recordRemoval(removal{path: path, value: value, entryID: whole.id})
	whole.value = without(array, value)

	// This writes the array again, which replaces the values that it has hidden.
	m.discard(func(e *entry) bool { return e.path == path && e.kind == assigned && (e != whole || len(array) == 1) })
}
