package causal

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
)

func TestEpoch_LowestPropagates(t *testing.T) {
	early, late := Epoch{1, 9}, Epoch{2, 3}
	put := func(o *Object, actor Actor, at Epoch) *Object {
		return o.Put(Write{Dot: Dot{actor, 1}, Stamp: Stamp(actor), Policy: Siblings, Epoch: at})
	}
	a, b := put(nil, 1, early), put(nil, 2, late)
	if a.Epoch != early || b.Epoch != late {
		t.Fatalf("new objects have epochs %v and %v", a.Epoch, b.Epoch)
	}
	for name, got := range map[string]*Object{"a join": Join(a, b), "a reversed join": Join(b, a), "a put": put(a, 3, late), "a put in an older epoch": put(b, 3, early)} {
		if got.Epoch != early {
			t.Errorf("%s has epoch %v, want %v", name, got.Epoch, early)
		}
	}
	ab := Join(a, b).At(late)
	if got := Join(ab, a); got != ab {
		t.Errorf("dominating object should keep its epoch, got %v", got.Epoch)
	}
	if got := put(put(nil, 1, early).At(Epoch{}), 2, late); got.Epoch != (Epoch{}) {
		t.Errorf("object read before any GC round has epoch %v", got.Epoch)
	}
	if a.Digest(testSecret, "b", "k") != a.At(late).Digest(testSecret, "b", "k") {
		t.Error("epoch changed the digest")
	}
}

func TestEpoch_OrderAndEncoding(t *testing.T) {
	all := []Epoch{{}, {0, 1}, {1, 0}, {1, 1<<64 - 1}, {2, 0}}
	for i, e := range all {
		if got := DecodeEpoch([16]byte(e.Append(nil))); got != e {
			t.Errorf("%v decoded as %v", e, got)
		}
		for j, f := range all {
			if e.Less(f) != (i < j) {
				t.Errorf("%v < %v is %v", e, f, e.Less(f))
			}
		}
		o := (&Object{}).Put(Write{Dot: Dot{1, 1}, Policy: Siblings, Generation: 1}).At(e)
		decoded, err := Decode(o.Append(nil))
		if err != nil || decoded.Epoch != e {
			t.Errorf("object with epoch %v decoded as %v, %v", e, decoded, err)
		}
	}
	o := (&Object{}).Put(Write{Dot: Dot{1, 1}, Policy: Siblings, Generation: 1}).At(Epoch{1, 1})
	raw := o.Append(nil)
	clear(raw[1:17])
	if _, err := Decode(raw); err == nil {
		t.Error("version 2 encoding with a zero epoch was accepted")
	}
}

func TestNarrow_KeepsOnlySiblingDots(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		o := anyObject(rapid.SampledFrom([]Policy{Siblings, LWW}).Draw(t, "policy")).Draw(t, "object")
		if o == nil {
			return
		}
		narrow := o.PruneContext()
		if err := narrow.Invariant(); err != nil {
			t.Fatal(err)
		}
		if narrow.IsPrunable() || narrow.Context.Len() > len(o.Siblings) || !o.Context.Includes(narrow.Context) || narrow.MaxStamp() != o.MaxStamp() {
			t.Errorf("%+v became %+v", o.Context, narrow.Context)
		}
		if o.IsPrunable() {
			show := func(o *Object) (dots []Dot) {
				for _, s := range o.Live(100) {
					dots = append(dots, s.Dot)
				}
				return dots
			}
			if !slices.Equal(show(o), show(narrow)) {
				t.Errorf("visible dots changed from %v to %v", show(o), show(narrow))
			}
		}
	})
}

// A superseded dot hides the duplicate of its operation, so it must not be pruned while that duplicate is a sibling.
func TestWide_KeepsDotOfDuplicate(t *testing.T) {
	op := OpID{1}
	replaced := (&Object{}).Put(Write{Dot: Dot{1, 1}, Stamp: 1, Op: op, Policy: Siblings, Generation: 1})
	next := replaced.Put(Write{Dot: Dot{2, 1}, Stamp: 2, Op: OpID{2}, Policy: Siblings, Generation: 1})
	duplicate := (&Object{}).Put(Write{Dot: Dot{3, 1}, Stamp: 1, Op: op, Policy: Siblings, Generation: 1})
	o := Join(next, duplicate)
	if live := o.Live(0); len(o.Siblings) != 2 || len(live) != 1 || live[0].Dot != (Dot{2, 1}) {
		t.Fatalf("Live returned %+v of %+v", live, o.Siblings)
	}
	if o.IsPrunable() {
		t.Error("context would be pruned, exposing the duplicate")
	}
	if !next.IsPrunable() {
		t.Error("context without a duplicate should be prunable")
	}
}

func TestMortal_TombstonesAndExpiry(t *testing.T) {
	for name, tc := range map[string]struct {
		siblings []Sibling
		want     bool
	}{
		"a value":                           {[]Sibling{{}}, false},
		"a tombstone":                       {[]Sibling{{Tombstone: true}}, true},
		"expires":                           {[]Sibling{{Expiry: 100}}, true},
		"a tombstone and a value":           {[]Sibling{{Tombstone: true}, {}}, false},
		"a tombstone and an expiring value": {[]Sibling{{Tombstone: true}, {Expiry: 101}}, true},
	} {
		if got := (&Object{Siblings: tc.siblings}).IsDeletedOrExpiring(); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	if (*Object)(nil).IsDeletedOrExpiring() || (*Object)(nil).IsPrunable() {
		t.Error("nil object is reported as Mortal or Wide")
	}
}

// A plain value is pruned once its obsolete actors take a quarter of its size, or are many. Other objects are pruned for one.
// A stripped object gives the same result, because the Merkle leaves count both.
func TestIsWorthPruning(t *testing.T) {
	const large = 10 << 10
	for name, tc := range map[string]struct {
		size, obsolete int
		edit           func(*Object)
		want           bool
	}{
		"nothing to prune":  {size: 1},
		"small":             {size: 48, obsolete: 1, want: true},
		"larger":            {size: 100, obsolete: 2},
		"larger, one more":  {size: 100, obsolete: 3, want: true},
		"large":             {size: large, obsolete: MinActorsToPrune - 1},
		"large, many":       {size: large, obsolete: MinActorsToPrune, want: true},
		"document":          {large, 1, func(o *Object) { o.Policy = Merge }, true},
		"linearizable":      {large, 1, func(o *Object) { o.Register = &RegisterState{} }, true},
		"record of a retry": {large, 0, func(o *Object) { *o = *o.Pin(OpID{1, 1}, 0) }, true},
	} {
		o := (*Object)(nil).Put(Write{Dot: Dot{1, 1}, Stamp: 1, Op: OpID{1, 1}, Policy: LWW, Value: make([]byte, tc.size)})
		for i := range Actor(tc.obsolete) {
			o.Context = o.Context.withDot(Dot{i + 2, 1}, 0)
		}
		if tc.edit != nil {
			tc.edit(o)
		}

		if o.IsWorthPruning() != tc.want || o.Strip().IsWorthPruning() != tc.want {
			t.Errorf("%s: got %t, and %t without the value; want %t", name, o.IsWorthPruning(), o.Strip().IsWorthPruning(), tc.want)
		}
	}
}
