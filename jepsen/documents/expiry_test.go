package documents

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge"
)

// This file has the model's rules for TTLs, which are those of the scope auto.

// advance lets time pass.
func (m *model) advance(now time.Time) {
	m.now = now
	if end := m.end(); m.hasPassed(end) {
		m.expireFields(end.Add(-time.Second))
		m.record(event{kind: documentExpired, doc: m.document()})
		m.discard(func(*entry) bool { return true })
	}

	m.expireFields(now)
	if !m.exists() {
		m.expires = time.Time{}
	}
}

func (m *model) expireFields(now time.Time) {
	hasExpired := func(e *entry) bool { return !e.expires.IsZero() && !e.expires.After(now) }
	for _, e := range m.entries {
		if hasExpired(e) {
			m.record(event{kind: fieldExpired, path: e.path})
		}
	}
	m.discard(hasExpired)
}

// end returns the time at which the document or its last field expires, or zero.
func (m *model) end() time.Time {
	last := m.lastFieldExpiry()
	if !m.exists() || m.expires.IsZero() || !last.IsZero() && last.Before(m.expires) {
		return last
	}
	return m.expires
}

func (m *model) hasPassed(expires time.Time) bool { return !expires.IsZero() && !expires.After(m.now) }

// expiry returns what a get reports: the document's expiry, or else that of its last field.
func (m *model) expiry() time.Time {
	if !m.expires.IsZero() {
		return m.expires
	}

	last := m.lastFieldExpiry()
	if !last.IsZero() && slices.ContainsFunc(m.entries, func(e *entry) bool { return !e.isReplaceable }) {
		m.used[reportsNoExpiry]++
		return time.Time{}
	}
	return last
}

// lastFieldExpiry returns the latest of the fields' own expiries, or zero if a field has none.
func (m *model) lastFieldExpiry() time.Time {
	var last time.Time
	for _, e := range m.entries {
		if e.expires.IsZero() {
			return time.Time{}
		}
		last = later(last, e.expires)
	}
	return last
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// expiryAfter returns the expiry that a request's TTL stands for.
func (m *model) expiryAfter(ttl time.Duration) time.Time {
	ttl = cmp.Or(ttl, m.defaultTTL)
	if ttl == 0 || ttl == henge.NoTTL {
		return time.Time{}
	}
	return m.now.Add(ttl)
}

// fieldTTLs is what a put does with the TTLs that it can replace.
type fieldTTLs int

const (
	keepFieldTTLs fieldTTLs = iota
	replaceFieldTTLs
)

// putWithTTL is put, and makes the TTL the document's.
func (m *model) putWithTTL(v view, doc object, ttl time.Duration) view {
	m.expires = m.expiryAfter(ttl)
	if m.expires.IsZero() && v.hasPermanent {
		return m.put(v, doc, keepFieldTTLs)
	}

	next := m.put(v, doc, replaceFieldTTLs)
	m.replaceFieldTTLs(v)
	return next
}

// renew is an empty patch. Without a TTL, it is an update that keeps the document's expiry.
func (m *model) renew(v view, ttl time.Duration) {
	if ttl != 0 || m.defaultTTL != 0 {
		m.expires = m.expiryAfter(ttl)
		m.replaceFieldTTLs(v)
	}
}

func (m *model) replaceFieldTTLs(v view) {
	for _, e := range m.entries {
		if e.isReplaceable && !e.expires.IsZero() && v.hasSeen(e.id) {
			m.used[putReplacesFieldTTL]++
			e.expires = time.Time{}
		}
	}
}

// update is the clients' read-modify-write, which is a put with the expiry that it has read.
func (m *model) update(v view, doc object) {
	read := m.expiry()
	if !m.exists() || !m.expires.IsZero() {
		m.expires = later(m.expires, m.expiryAfter(0))
		m.put(v, doc, replaceFieldTTLs)
		m.replaceFieldTTLs(v)
		return
	}

	m.put(v, doc, keepFieldTTLs)
	for _, e := range m.entries {
		if !v.hasSeen(e.id) {
			m.setFieldExpiry(e, read)
		}
	}
}

// halvesLife reports whether an edit with this TTL is rejected, because it would more than halve the document's life.
func (m *model) halvesLife(ttl time.Duration) bool {
	return m.defaultTTL != 0 && ttl != 0 && ttl != henge.NoTTL && m.expires.After(m.now.Add(2*ttl))
}

// isDocumentTTL reports whether the TTL of an edit is the document's, and not that of the fields that it writes.
func (m *model) isDocumentTTL(ttl time.Duration) bool {
	isWhole := !m.expires.IsZero()
	switch {
	case ttl == henge.NoTTL:
		return true
	case m.defaultTTL != 0:
		return ttl == 0 || isWhole || !m.exists()
	}
	return ttl != 0 && isWhole && !m.expires.After(m.now.Add(ttl+time.Second))
}

// merge applies an edit with its request's TTL and its field's own.
func (m *model) merge(e edit, ttl, fieldTTL time.Duration) {
	isDocumentTTL := m.isDocumentTTL(ttl)
	isRenewal := isDocumentTTL && m.defaultTTL == 0 && ttl != henge.NoTTL
	switch {
	case isRenewal:
		m.expires = later(m.expires, m.expiryAfter(ttl))
	case isDocumentTTL:
		m.expires = m.expiryAfter(ttl)
	default:
		fieldTTL = cmp.Or(fieldTTL, ttl)
	}

	var own time.Time
	if fieldTTL != 0 {
		own = m.now.Add(fieldTTL)
	}
	written := m.edit(e)
	for _, w := range written {
		m.setFieldExpiry(w, own)
	}
	if e.op != opInc {
		return
	}

	// A number expires as a whole, except for a starting value without a TTL.
	start, _ := m.startAt(e.path)
	for _, old := range m.entriesAt(e.path) {
		if old == written[0] || old.kind == assigned && (old != start || old.expires.IsZero()) {
			continue
		}
		switch {
		case fieldTTL != 0:
			m.setFieldExpiry(old, own)
		case isRenewal && !old.expires.IsZero():
			m.used[incrementEndsTTL]++
			old.expires = time.Time{}
		default:
			m.setFieldExpiry(old, old.expires)
			m.setFieldExpiry(written[0], old.expires)
		}
	}
}

func (m *model) setFieldExpiry(e *entry, expires time.Time) {
	e.expires = expires
	e.isReplaceable = m.defaultTTL == 0 && m.expires.IsZero()
}
