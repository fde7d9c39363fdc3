package documents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

// maxLatency is how much later than the model's an expiry may be, because the model uses the time at which a call began.
const maxLatency = 200 * time.Millisecond

// aspect is what a difference concerns.
type aspect string

const (
	inDocument aspect = "document"
	inExpiry   aspect = "expiry"
	inError    aspect = "error"
	inETag     aspect = "ETag"
	inContext  aspect = "context"
)

// difference is a disagreement between the product and the model.
type difference struct {
	aspect aspect
	text   string
}

func differ(a aspect, format string, args ...any) *difference {
	return &difference{a, fmt.Sprintf(format, args...)}
}

// clientState is what a client holds between its calls.
type clientState struct {
	view
	beforePut object // the document that an undo restores
}

// session runs one history on a key and on its model.
type session struct {
	history
	key     string
	model   model
	clients [clientCount]clientState

	stored     object // the document of the last get
	storedETag string

	tally
	callCount  int // the calls that have begun
	trace      []string
	difference *difference // the first one, which ends the session
}

func newSession(h history, key string) *session {
	s := &session{history: h, key: key, tally: newTally()}
	s.model.used = s.used
	if h.hasDefaultTTL {
		s.model.defaultTTL = defaultTTL
	}
	return s
}

func (s *session) logf(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf(format, args...))
}

// run makes a call, and compares its result and the document that it leaves with the model.
func (s *session) run(ctx context.Context, b kv.ExtendedBucket, c call) *difference {
	s.callCount++

	// A client that needs a context and has none reads first.
	needsContext := c.kind == callPut || c.kind == callUndo || c.kind == callDeleteSeen
	if c.kind == callGet || needsContext && s.clients[c.client].context == "" {
		s.logf("%v", call{client: c.client, kind: callGet})
		seen, d := s.get(ctx, b)
		s.clients[c.client] = clientState{view: s.model.read(s.stored), beforePut: s.stored}
		s.clients[c.client].context = seen
		if d != nil || c.kind == callGet {
			return d
		}
	}

	s.logf("%v", c)
	for range c.repeats {
		if _, d := s.write(ctx, b, c); d != nil {
			return d
		}
	}
	w, d := s.write(ctx, b, c)
	if d != nil {
		return d
	}
	s.judged[c.kind]++
	if w.err != nil {
		s.rejected[c.kind]++
		s.logf("       rejected: %v", w.err)
	}

	_, d = s.get(ctx, b)
	s.logf("       %s", s.describeStored())
	if d != nil || w.err != nil {
		return d
	}
	if (c.kind == callPut || c.kind == callUndo) && w.receipt.Context == "" {
		return differ(inContext, "the receipt has no context")
	}
	return s.checkETag(w)
}

// describeStored returns the product's document and the model's expiry.
func (s *session) describeStored() string {
	if expires := s.model.expiry(); !expires.IsZero() {
		return fmt.Sprintf("%s, due to expire %s", encode(s.stored), describeExpiry(expires))
	}
	return encode(s.stored)
}

func describeExpiry(expires time.Time) string {
	if expires.IsZero() {
		return "never"
	}
	return fmt.Sprintf("in %v", time.Until(expires).Round(100*time.Millisecond))
}

// read returns the product's document, which is nil if there is none.
func (s *session) read(ctx context.Context, b kv.ExtendedBucket) (doc object, _ henge.Value, _ *difference) {
	value, err := b.Get(ctx, s.key, henge.ReadOptions{})
	if errors.Is(err, henge.ErrNotFound) {
		return nil, value, nil
	}
	if err != nil {
		return nil, value, differ(inError, "get: %v", err)
	}

	data, _ := value.Bytes()
	if err := json.Unmarshal(data, &doc); err != nil {
		return nil, value, differ(inDocument, "get returns %d siblings with %q: %v", len(value.Siblings), data, err)
	}
	return doc, value, nil
}

// get reads the document, and compares it and its expiry with the model.
func (s *session) get(ctx context.Context, b kv.ExtendedBucket) (henge.Context, *difference) {
	s.model.advance(time.Now())
	doc, value, d := s.read(ctx, b)
	if d != nil {
		return "", d
	}

	s.stored = doc
	s.storedETag = value.ETag
	var expires time.Time
	if doc != nil {
		expires = value.Siblings[0].Expires
	}

	if want := s.model.document(); !matches(s.stored, want) {
		return "", differ(inDocument, "the document is %s, want %s", encode(s.stored), encode(want))
	}
	if want := s.model.expiry(); expires.Sub(want).Abs() > maxLatency {
		return "", differ(inExpiry, "the document expires %s, want %s", describeExpiry(expires), describeExpiry(want))
	}
	return value.Context, nil
}

// checkETag checks that the receipt of a put has an ETag if and only if the document is what was put. Other writes promise
// none, because their clients have not read the rest of the document, but no receipt may have a wrong one.
func (s *session) checkETag(w result) *difference {
	if w.put == nil && w.receipt.ETag == "" {
		return nil
	}

	want := s.storedETag
	if w.put != nil && !isEqual(w.put, s.stored) {
		want = ""
	}
	if w.receipt.ETag != want {
		return differ(inETag, "the receipt has the ETag %q, want %q", w.receipt.ETag, want)
	}
	return nil
}

// result is the product's response to a write.
type result struct {
	receipt henge.Receipt
	err     error
	put     object // the whole document, if the write has sent one
}

// expect compares the error of a write with the one that the model wants, which may be nil.
func (w result) expect(want error) *difference {
	if !errors.Is(w.err, want) {
		return differ(inError, "the error is %v, want %v", w.err, want)
	}
	return nil
}

// write sends a write to the product, and applies it to the model unless it has to fail.
func (s *session) write(ctx context.Context, b kv.ExtendedBucket, c call) (w result, d *difference) {
	m := &s.model
	m.advance(time.Now())
	current := m.read(s.stored)
	options := henge.WriteOptions{TTL: c.ttl}

	switch c.kind {
	case callPut, callUndo:
		return s.putWithContext(ctx, b, c)

	case callDeleteSeen:
		return s.deleteWithContext(ctx, b, c)

	case callMerge:
		return s.merge(ctx, b, c)

	case callReplace:
		w.put = applyEdits(s.clients[c.client].doc, c.edits)
		s.logf("       sends %s", encode(w.put))
		w.receipt, w.err = b.Put(ctx, s.key, []byte(encode(w.put)), options)
		m.putWithTTL(current, w.put, c.ttl)
		m.record(event{kind: wrote})

	case callUpdate:
		w.put = applyEdits(s.stored, c.edits)
		w.receipt, w.err = b.Update(ctx, s.key, func(siblings []henge.Sibling) ([]byte, error) {
			var doc object
			for _, sibling := range siblings {
				if err := json.Unmarshal(sibling.Data, &doc); err != nil {
					return nil, err
				}
			}
			return json.Marshal(applyEdits(doc, c.edits))
		})
		m.update(current, w.put)
		m.record(event{kind: wrote})

	case callDelete:
		w.receipt, w.err = b.Delete(ctx, s.key, options)
		m.delete(current)
		m.record(event{kind: deleted})

	case callRenew:
		options.IfMatch = "*"
		w.receipt, w.err = b.MergeWith(ctx, s.key, options, henge.Patch([]byte("{}")))
		if !m.exists() {
			return w, w.expect(henge.ErrPrecondition)
		}
		m.renew(current, c.ttl)
		m.record(event{kind: wrote})
	}
	return w, w.expect(nil)
}

func (s *session) putWithContext(ctx context.Context, b kv.ExtendedBucket, c call) (w result, d *difference) {
	m, client := &s.model, &s.clients[c.client]
	v := client.view
	w.put = applyEdits(v.doc, c.edits)
	if c.kind == callUndo {
		w.put = applyEdits(client.beforePut, nil)
	}
	s.logf("       sends %s", encode(w.put))
	w.receipt, w.err = b.Put(ctx, s.key, []byte(encode(w.put)), henge.WriteOptions{Context: v.context, TTL: c.ttl})

	// After a rejection, the client reads again.
	allowed, isRequired := m.putRejection(v, w.put)
	if allowed != nil && (isRequired || w.err != nil) {
		m.used[allowed]++
		*client = clientState{}
		return w, w.expect(henge.ErrPrecondition)
	}
	if w.err != nil {
		return w, w.expect(nil)
	}

	m.afterPut, _, d = s.read(ctx, b)
	if d != nil {
		return w, d
	}
	if m.isCreatedAnew(v, w.put) {
		m.used[createdAnew]++
		v = m.read(nil)
	}
	next := m.putWithTTL(v, w.put, c.ttl)

	done := event{kind: wrote}
	if len(changedPaths(v.doc, w.put)) > 0 {
		done.from = new(client.view)
	}
	m.record(done)

	client.beforePut = client.doc
	if !c.ignoresReceipt {
		client.view = next
		client.context = w.receipt.Context
		client.knownAt = len(m.events)
	}
	return w, nil
}

func (s *session) deleteWithContext(ctx context.Context, b kv.ExtendedBucket, c call) (w result, d *difference) {
	m, v := &s.model, s.clients[c.client].view
	w.receipt, w.err = b.Delete(ctx, s.key, henge.WriteOptions{Context: v.context})
	if allowed := m.deleteRejection(v); allowed != nil && w.err != nil {
		m.used[allowed]++
		return w, w.expect(henge.ErrPrecondition)
	}

	entries := len(m.entries)
	m.delete(v)
	done := event{kind: deleted}
	if len(m.entries) < entries {
		done.from = &v
	}
	m.record(done)
	return w, w.expect(nil)
}

func (s *session) merge(ctx context.Context, b kv.ExtendedBucket, c call) (w result, d *difference) {
	m, e := &s.model, c.edits[0]
	edits := []henge.Edit{e.request()}
	if c.fieldTTL != 0 {
		edits = append(edits, henge.Expire(e.path, c.fieldTTL))
	}
	w.receipt, w.err = b.MergeWith(ctx, s.key, henge.WriteOptions{TTL: c.ttl}, edits...)

	if !m.canEdit(e) {
		return w, w.expect(henge.ErrBadUpdate)
	}
	if m.halvesLife(c.ttl) {
		m.used[halvedLife]++
		return w, w.expect(henge.ErrBadUpdate)
	}

	m.merge(e, c.ttl, c.fieldTTL)
	switch {
	case !m.exists():
		m.record(event{kind: deleted})
	case e.op == opInc:
		m.record(event{kind: incremented, path: e.path})
	default:
		m.record(event{kind: wrote})
	}
	return w, w.expect(nil)
}

func (e edit) request() henge.Edit {
	switch e.op {
	case opSet:
		return henge.Set(e.path, e.value)
	case opInc:
		by, _ := e.value.(float64)
		return henge.Inc(e.path, int64(by))
	case opAdd:
		return henge.Add(e.path, e.value)
	case opRemove:
		return henge.Remove(e.path, e.value)
	}
	return henge.Drop(e.path)
}
