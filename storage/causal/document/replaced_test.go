package document

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// datedWriter writes as a coordinator does, each write in a millisecond of its own.
type datedWriter struct {
	t   *testing.T
	now causal.Stamp

	sharesMillisecond bool // as after an entry that is dated in the future
}

// write applies text to o, as an update or, if it does not parse as one, as a put.
func (dw *datedWriter) write(o *causal.Object, actor causal.Actor, op byte, text string) *causal.Object {
	dw.t.Helper()
	if !dw.sharesMillisecond {
		dw.now = causal.StampOf(dw.now.Time()) + 1<<16
	}
	w := &Writer{Op: causal.OpID{1: op}, RewritesBefore: o.PinnedUntil()}
	w.Mint = func() (causal.Dot, causal.Stamp, error) {
		dw.now++
		return causal.Dot{Actor: actor, Counter: uint64(dw.now)}, dw.now, nil
	}

	next, err := Edit(o, causal.Write{Op: w.Op, Policy: causal.Merge, Generation: 1, RecordsReplaced: true}, w, func(d *Document) error {
		if u, err := ParseUpdate([]byte(text)); err == nil {
			return d.Apply(u, w)
		}
		return d.Replace([]byte(text), w)
	})
	must(dw.t, err, next.Invariant())
	return next
}

// retry is write for an attempt that pins its operation.
func (dw *datedWriter) retry(o *causal.Object, actor causal.Actor, op byte, text string) *causal.Object {
	return dw.write(o, actor, op, text).Pin(causal.OpID{1: op}, 0)
}

func (dw *datedWriter) show(o *causal.Object, now int64) string {
	shown, err := Show(o.Live(now))
	must(dw.t, err)
	return string(shown)
}

// Three coordinators apply one write, of which any may pin it, replace a newer write with it, or remove it. Their objects
// merge to the same bytes in every order, although a marker can be both older than another and the only pinned one.
func TestReplaced_JoinOfThreeDuplicates(t *testing.T) {
	const pins, replacesNewer, removes = 1, 2, 4
	survivors := 0
	for choices := range 1 << 9 {
		dw := &datedWriter{t: t}
		base := dw.write(nil, 9, 9, `{"set":{"keep":1}}`)

		var objects [3]*causal.Object
		for i := range objects {
			o, actor, choice := base, causal.Actor(i+1), choices>>(3*i)
			if choice&replacesNewer != 0 {
				o = dw.write(o, actor, byte(10+i), `{"set":{"f":"other"}}`)
			}
			o = dw.write(o, actor, 1, `{"set":{"f":"x"}}`)
			if choice&pins != 0 {
				o = o.Pin(causal.OpID{1: 1}, 0)
			}
			if choice&removes != 0 {
				o = dw.write(o, actor, byte(20+i), `{"drop":["f"]}`)
			}
			objects[i] = o
		}

		want := causal.Join(causal.Join(objects[0], objects[1]), objects[2])
		for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			a, b, c := objects[order[0]], objects[order[1]], objects[order[2]]
			for _, got := range []*causal.Object{causal.Join(causal.Join(a, b), c), causal.Join(a, causal.Join(b, c)), causal.Join(want, a)} {
				if !bytes.Equal(got.Append(nil), want.Append(nil)) {
					t.Fatalf("choices %03o, order %v: %s differs from %s", choices, order, dw.show(got, 0), dw.show(want, 0))
				}
			}
		}

		if choices&removes != 0 && dw.show(want, 0) != `{"keep":1}` {
			survivors++
		}
	}
	if survivors == 0 {
		t.Error("no duplicate has survived a removal, so the dates were never compared")
	}
}

// Within one millisecond, the removal of a pinned entry drops its duplicate, unless that has replaced a newer write.
func TestReplaced_ExactMarker(t *testing.T) {
	const x = `{"set":{"f":"x"}}`
	dw := &datedWriter{t: t, now: 1 << 16, sharesMillisecond: true}
	base := dw.write(nil, 9, 9, `{"set":{"f":"old","keep":1}}`)
	removed := dw.write(dw.retry(base, 1, 1, x), 1, 2, `{"drop":["f"]}`)
	overOlder := dw.write(base, 2, 1, x)
	overNewer := dw.write(dw.write(base, 2, 3, `{"set":{"f":"z"}}`), 2, 1, x)

	for want, duplicate := range map[string]*causal.Object{`{"keep":1}`: overOlder, `{"f":"x","keep":1}`: overNewer} {
		if got := dw.show(causal.Join(removed, duplicate), 0); got != want {
			t.Errorf("the document is %s, want %s", got, want)
		}
	}
}

// A retry that only adds and increments has replaced nothing, so its element stays removed and it counts once.
func TestReplaced_IncrementIsNoReplacement(t *testing.T) {
	const x = `{"add":{"s":["x"]},"inc":{"n":1}}`
	dw := &datedWriter{t: t}
	one := dw.write(dw.write(nil, 1, 1, x), 1, 2, `{"remove":{"s":["x"]}}`)
	other := dw.retry(dw.write(nil, 2, 3, `{"inc":{"n":10}}`), 2, 1, x)

	if got, want := dw.show(causal.Join(one, other), 0), `{"n":11}`; got != want {
		t.Errorf("the document is %s, want %s", got, want)
	}
}

// A put that writes unchanged fields again keeps their expiries and counts no increment twice. Its elements survive a
// concurrent removal, as those of any addition do.
func TestRewriteUnchanged_KeepsExpiriesAndCounters(t *testing.T) {
	const value = `{"code":"X","list":["a","b"],"n":5,"nested":{"empty":{},"f":1},"set":["a","b"]}`
	dw := &datedWriter{t: t}
	start := dw.retry(nil, 1, 1, `{"set":{"code":"X","list":["a","b"],"nested":{"empty":{},"f":1}},"add":{"set":["a","b"]},"inc":{"n":5},"ttl":{"code":"1s"}}`)
	concurrent := dw.write(start, 2, 2, `{"remove":{"list":["a","b"],"set":["a"]},"inc":{"n":1}}`)
	put := dw.write(start, 3, 3, value)

	if got := dw.show(put, 0); got != value {
		t.Errorf("after the put, the document is %s", got)
	}
	for _, s := range put.Siblings {
		if start.Context.Covers(s.Dot) != (s.ContentType == kindCounter) {
			t.Errorf("the entry %q has the dot %v; only the counter must keep its own", s.Value, s.Dot)
		}
	}

	want := `{"list":["a","b"],"n":6,"nested":{"empty":{},"f":1},"set":["a","b"]}`
	if got := dw.show(causal.Join(put, concurrent), 1000); got != want {
		t.Errorf("after the merge and the expiry, the document is %s, want %s", got, want)
	}
}

// Without a pin, an identical put changes no entry, and so keeps the ETag.
func TestRewriteUnchanged_NeedsPin(t *testing.T) {
	dw := &datedWriter{t: t}
	before := dw.write(nil, 1, 1, `{"f":1,"s":[2]}`)
	after := dw.write(before, 1, 2, `{"f":1,"s":[2]}`)

	if !slices.EqualFunc(before.Siblings, after.Siblings, func(s, t causal.Sibling) bool { return s.Dot == t.Dot }) {
		t.Errorf("the entries have changed from %+v to %+v", before.Siblings, after.Siblings)
	}
}

// The first put after the horizon of a pin is the last that writes unchanged entries again.
func TestRewriteUnchanged_EndsAtPinHorizon(t *testing.T) {
	dw := &datedWriter{t: t}
	o := dw.retry(nil, 1, 1, `{"set":{"f":1},"add":{"s":["m"]}}`)
	pinnedAt := dw.now.Time()

	for i, put := range []struct {
		age       time.Duration
		wantAdded int
	}{{0, 2}, {causal.PinHorizon - time.Second, 2}, {causal.PinHorizon, 2}, {causal.PinHorizon + time.Second, 0}} {
		dw.now = causal.StampOf(pinnedAt.Add(put.age))
		next := dw.write(o, 1, byte(2+i), `{"f":1,"s":["m"]}`)
		added := slices.DeleteFunc(slices.Clone(next.Siblings), func(s causal.Sibling) bool { return o.Context.Covers(s.Dot) })
		if len(added) != put.wantAdded {
			t.Errorf("a put %v after the pin has written %d entries, want %d", put.age, len(added), put.wantAdded)
		}
		o = next
	}
}

// Two replicas each drop one of a document's two fields. No entry is left, and every replica must accept the tombstone.
func TestJoin_ConcurrentDropsOfLastFields(t *testing.T) {
	dw := &datedWriter{t: t}
	start := dw.write(nil, 1, 1, `{"f":1,"g":1}`)
	one, other := dw.write(start, 1, 2, `{"drop":["f"]}`), dw.write(start, 2, 3, `{"drop":["g"]}`)

	joined := causal.Join(one, other)
	must(t, joined.Invariant())
	for _, o := range []*causal.Object{causal.Join(other, one), causal.Join(joined, one), causal.Join(other, joined), causal.Join(start, joined)} {
		if !bytes.Equal(o.Append(nil), joined.Append(nil)) || dw.show(o, 0) != "" {
			t.Errorf("a further merge gives %+v, want the tombstone %+v", o.Siblings, joined.Siblings)
		}
	}
}
