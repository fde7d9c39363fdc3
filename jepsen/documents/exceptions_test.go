package documents

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// exception is a departure from the rules in the package comment, with the words of docs/documents.md that allow it.
type exception struct{ name, quote string }

var (
	unchangedPut = &exception{"412 for an unchanged put",
		"Your put changes nothing, but the document was deleted, or changed by a put or delete with the same context."}
	manyChanges = &exception{"412 for many changes of a large document",
		"In a document of more than 64 fields, you have changed more than 32 and others more than 64. An array counts twice."}
	forgottenIncrements = &exception{"412 for a counter",
		"You have changed or removed a [counter](#counters) that no longer lists what you read."}
	forgottenElements = &exception{"412 for an array",
		"You have changed an array of which an element has expired, " +
			"or which others have changed before the [history](#limits) begins."}
	forgottenDocument = &exception{"412 for a document that is gone",
		"The document is gone after both a write and an expiry, in either order, or the history no longer shows its deletion."}
	createdAnew = &exception{"a put creates an expired document anew",
		"If the whole document has expired, and was otherwise as you read it, the put creates it anew."}
	removedElementStaysAway = &exception{"a removed element stays away",
		"one that was removed with `remove` stays away. So does an added element that somebody has removed in any other way."}
	removedElementReturns = &exception{"a removed element returns",
		"If somebody has also put or set the array since your read, a removed element can return with your put."}
	afterRestart = &exception{"412 for an expired document after a restart",
		"An expired document is also not created anew while one of its primaries is down or has just returned"}
	emptyValueStays = &exception{"an empty object or array stays",
		"An empty object or array that was written as such remains, even if updates fill and empty it again."}
	elementKeepsTTL = &exception{"a put keeps the TTL of an added element",
		"A put that changes a set keeps the TTLs of the added elements that remain, and reads list those after the others."}
	putReplacesFieldTTL = &exception{"a put or renewal replaces a field's TTL",
		"A put or a renewal replaces that TTL only if the field got it in a bucket without a default TTL, " +
			"while the document did not expire as a whole. " +
			"A put without a TTL does so only if all the fields that it has read had their own."}
	incrementEndsTTL = &exception{"an increment ends its counter's TTL",
		"In such a bucket, an increment that renews the document also ends the counter's own TTL."}
	reportsNoExpiry = &exception{"a read reports no expiry, although all fields expire",
		"They report none if a field has a TTL of its own that no put or renewal replaces."}
	halvedLife = &exception{"bad_update for a short TTL",
		"the update gets `bad_update` if that would more than halve the document's remaining life."}

	exceptions = []*exception{
		unchangedPut, manyChanges, forgottenIncrements, forgottenElements, forgottenDocument, createdAnew,
		afterRestart, removedElementStaysAway, removedElementReturns, emptyValueStays, elementKeepsTTL, putReplacesFieldTTL,
		incrementEndsTTL, reportsNoExpiry, halvedLife,
	}
)

// The model makes no exception that the manual does not state.
func TestExceptions_AreInManual(t *testing.T) {
	manual := string(must.Get(os.ReadFile("../../docs/documents.md"))(t))
	for _, e := range exceptions {
		if !strings.Contains(manual, e.quote) {
			t.Errorf("docs/documents.md no longer allows the exception %q with these words:\n%s", e.name, e.quote)
		}
	}
}

// The limits that the manual states.
const (
	maxHistory    = 128
	maxIncrements = 256
	recentRestart = time.Minute + tick // since the end of its pause
)

type eventKind int

const (
	wrote eventKind = iota
	incremented
	deleted
	fieldExpired
	documentExpired
)

// event is something that has happened to the document.
type event struct {
	kind eventKind
	path string
	from *view  // that of a put or delete with a context, if it has changed the document
	doc  object // what has expired
}

func (e event) isExpiry() bool { return e.kind == documentExpired || e.kind == fieldExpired }

// isSameVersion reports whether no write lies between two views.
func (m *model) isSameVersion(a, b view) bool {
	between := m.events[min(a.knownAt, b.knownAt):max(a.knownAt, b.knownAt)]
	return !slices.ContainsFunc(between, func(e event) bool { return !e.isExpiry() })
}

func (m *model) record(e event) { m.events = append(m.events, e) }

func count(events []event, kind eventKind, path string) int {
	n := 0
	for _, e := range events {
		if e.kind == kind && e.path == path {
			n++
		}
	}
	return n
}

// hasExpiredUnchanged reports whether the document is absent because it has expired as the client knows it.
func (m *model) hasExpiredUnchanged(v view) bool {
	for _, e := range slices.Backward(m.events[v.knownAt:]) {
		if e.kind != deleted {
			return e.kind == documentExpired && matches(v.doc, e.doc)
		}
	}
	return false
}

// isCreatedAnew reports whether a put writes all its fields. That is open if others have written the key since the client's
// document has expired, and have left nothing, or if some fields have expired before the document.
func (m *model) isCreatedAnew(v view, doc object) bool {
	since := m.events[v.knownAt:]
	firstWrite := slices.IndexFunc(since, func(e event) bool { return !e.isExpiry() })
	hasExpired := slices.ContainsFunc(since, func(e event) bool {
		return e.kind == documentExpired && (firstWrite < 0 || matches(v.doc, e.doc))
	})
	return m.hasExpiredUnchanged(v) || hasExpired && !m.exists() && matches(m.afterPut, doc)
}

// putRejection returns the exception that allows 412 for a put with a context, or nil. The rejection is required if the put
// may be an undo, which would otherwise be acknowledged and ignored.
func (m *model) putRejection(v view, doc object) (allowed *exception, isRequired bool) {
	sinceRead, since := m.events[v.readAt:], m.events[v.knownAt:]
	changed := changedPaths(v.doc, doc)
	wasDeleted := count(sinceRead, deleted, "") > 0
	isRemembered := m.lastID-v.readThrough < maxHistory/2 // an entry may have replaced another

	// Two contexts of one version count as the same, although they differ if a field has expired between the reads.
	wasUsed := slices.ContainsFunc(since, func(e event) bool { return e.from != nil && e.from.context == v.context })
	wasSaved := slices.ContainsFunc(since, func(e event) bool { return e.from != nil && m.isSameVersion(*e.from, v) })
	if len(changed) == 0 && (wasUsed || wasSaved || wasDeleted) {
		return unchangedPut, wasUsed && isRemembered && count(sinceRead, documentExpired, "") == 0 && !matches(doc, m.document())
	}

	hasOnlyExpired := m.hasExpiredUnchanged(v) && !wasDeleted && slices.IndexFunc(sinceRead, event.isExpiry) == len(sinceRead)-1
	isGone := !m.exists() && v.doc != nil
	if isGone && (slices.ContainsFunc(m.events, event.isExpiry) && !hasOnlyExpired || wasDeleted && !isRemembered) {
		return forgottenDocument, false
	}
	if isGone && hasOnlyExpired && m.now.Sub(m.lastRestart) < recentRestart {
		return afterRestart, false
	}
	if countChanges(v.doc, doc) > 32 && max(countChanges(v.doc, m.document()), m.lastID-v.readThrough) > 64 {
		return manyChanges, false
	}

	known, values := leaves("", v.doc), leaves("", doc)
	for _, path := range changed {
		if count(sinceRead, incremented, path) > maxIncrements {
			return forgottenIncrements, false
		}

		_, wasArray := known[path].([]any)
		_, isArray := values[path].([]any)
		hasExpired := count(m.events, fieldExpired, path) > 0 || count(sinceRead, documentExpired, "") > 0
		if wasArray && isArray && (hasExpired || !isRemembered) {
			return forgottenElements, false
		}
	}
	return nil, false
}

// countChanges returns the number of fields in which two documents differ, where an array counts twice.
func countChanges(before, after object) int {
	n := 0
	known := leaves("", before)
	for _, path := range changedPaths(before, after) {
		n++
		if _, isArray := known[path].([]any); isArray {
			n++
		}
	}
	return n
}

// deleteRejection returns the exception that allows 412 for a delete with a context, or nil.
func (m *model) deleteRejection(v view) *exception {
	for path := range leaves("", v.doc) {
		if count(m.events[v.readAt:], incremented, path) > maxIncrements {
			return forgottenIncrements
		}
	}
	return nil
}
