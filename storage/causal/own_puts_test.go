package causal

import (
	"reflect"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// withEntries returns the document o after a write that has added the given number of entries, with the next dots of an actor.
func withEntries(o *Object, actor Actor, op OpID, count int) *Object {
	w := Write{Op: op, Policy: Merge, Dot: Dot{Actor: actor}, Stamp: o.MaxStamp() + 1}
	var siblings []Sibling
	if o != nil {
		siblings = append(siblings, o.Siblings...)
		w.Dot.Counter = o.Context.counterOf(actor)
	}

	for range count {
		w.Dot.Counter++
		siblings = append(siblings, Sibling{Dot: w.Dot, Op: op, Stamp: w.Stamp, ContentType: Register})
	}
	return o.Edit(w, siblings)
}

// The context of a receipt covers the read and the client's puts, but not the writes between them, also after it has been a
// token. It never enters an object.
func TestAfterPut_CoversOnlyOwnWrites(t *testing.T) {
	o := withEntries(nil, 1, OpID{1}, 2)
	seen := o.Seen()
	o = withEntries(withEntries(o, 1, OpID{2}, 1), 1, OpID{3}, 2)
	seen.Context = seen.Context.AfterPut(o, OpID{3})
	beforeLast := o
	o = withEntries(withEntries(o, 2, OpID{4}, 1), 2, OpID{5}, 1)
	seen.Context = seen.Context.AfterPut(o, OpID{5})

	seen.Description = &Description{Fields: NewFingerprint([]uint64{7}), Expiry: 99}
	seen.HasCounters = true
	parsed := must.Get(ParseToken(seen.Token(nil, "b", 1, "k"), nil, "b", 1, "k"))(t)
	if !reflect.DeepEqual(parsed, seen) {
		t.Fatalf("%+v became %+v", seen, parsed)
	}

	for _, s := range o.Siblings {
		if want := s.Op[0]%2 == 1; parsed.Context.Covers(s.Dot) != want {
			t.Errorf("the context covers %v: want %t", s.Dot, want)
		}
	}
	if !o.HasEntriesOf(&parsed) || beforeLast.HasEntriesOf(&parsed) {
		t.Error("only an object with both puts has the client's entries")
	}
	if (Context{}).Join(parsed.Context).HasOwnPuts() {
		t.Error("a join has kept the spans")
	}
}

// A context is marked once it cannot cover all its client's puts, and stays so.
func TestAfterPut_MarksIncompleteContext(t *testing.T) {
	var o *Object
	var c Context
	for i := 1; i <= maxSpans+2; i++ {
		op := OpID{byte(i)}
		o = withEntries(o, 1, op, 1)
		c = c.AfterPut(o, op)

		token := Seen{Context: c, Description: &Description{}}.Token(nil, "b", 1, "k")
		c = must.Get(ParseToken(token, nil, "b", 1, "k"))(t).Context
		if c.IsIncomplete() != (i > maxSpans) || c.IsEmpty() {
			t.Fatalf("after %d puts, the context is %+v", i, c.own)
		}
	}

	if late := (Context{}).AfterPut(o, OpID{1}); !late.IsIncomplete() {
		t.Error("the receipt of a put that has left the recent operations is complete")
	}
}
