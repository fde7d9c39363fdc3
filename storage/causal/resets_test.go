package causal

import (
	"bytes"
	"encoding/hex"
	"slices"
	"testing"
)

// resetDocument returns a document whose counter has had the increments 60 and 10, of which a reset has cancelled the first.
func resetDocument(t testing.TB) *Object {
	t.Helper()
	var o *Object
	var previous *Sibling
	for i, amount := range []int64{60, 10} {
		s := Sibling{Dot: Dot{7, uint64(1 + i)}, Stamp: Stamp(1 + i), Op: OpID{1: byte(1 + i)}, ContentType: Counter}
		s.SetIncrement(Increment{Path: "/n", ID: [8]byte(s.Op[:]), Amount: amount, Previous: previous})
		o = o.Edit(Write{Dot: s.Dot, Stamp: s.Stamp, Op: s.Op, Policy: Merge, Generation: 1}, []Sibling{s})
		previous = &s
	}

	resets, err := o.ResetCounters(o.Siblings, new(NewContext(1, Dot{7, 1})))
	if err != nil {
		t.Fatal(err)
	}
	return o.Edit(Write{Dot: Dot{8, 1}, Stamp: 3, Op: OpID{1: 3}, Policy: Merge, Generation: 1, Resets: resets}, slices.Clone(o.Siblings))
}

// Resets and runs are stored, so their encodings must not change.
func TestResets_Encoding(t *testing.T) {
	o := resetDocument(t)
	for name, tc := range map[string]struct {
		got  []byte
		want string
	}{
		"resets": {appendResets(nil, o.Resets), "01" + "000000000000000701" + "00" + "78" + "0000000000000003"},
		"runs":   {[]byte(o.Siblings[0].encodedRuns()), "0101" + "000001" + "000100" + "8c017800" + "020001" + "00"},
		"value":  {o.Siblings[0].Value, "022f6e" + "14" + "000100000000000000" + "000200000000000014"},
	} {
		if got := hex.EncodeToString(tc.got); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}

	decoded, err := Decode(o.Append(nil))
	if err != nil || !decoded.sameState(o) {
		t.Errorf("decoded %+v, %v; want %+v", decoded, err, o)
	}
}

// Replicas agree on an entry that a reset has changed in place, even after the reset itself has been evicted.
func TestJoin_KeepsResetOfEntry(t *testing.T) {
	reset := resetDocument(t)
	reset.Resets = nil
	reset.Context = reset.Context.withoutMarkers()

	// A renewal makes the other copy win the comparison of the two entries.
	renewed := *reset
	first := Sibling{Dot: Dot{7, 1}, ContentType: Counter}
	first.SetIncrement(Increment{Path: "/n", ID: [8]byte{1: 1}, Amount: 60})
	renewed.Siblings = slices.Clone(reset.Siblings)
	renewed.Siblings[0].SetIncrement(Increment{Path: "/n", ID: [8]byte{1: 2}, Amount: 10, Previous: &first})
	renewed.Siblings[0].RenewAt(100, 1)

	for _, joined := range []*Object{Join(reset, &renewed), Join(&renewed, reset)} {
		if s := joined.Siblings[0]; s.Expiry != 100 || !bytes.Equal(s.Value, reset.Siblings[0].Value) {
			t.Errorf("the joined entry is %+v", s)
		}
	}
}

// No counter entry makes a reset, a fold or a join panic.
func FuzzCounterEntry(f *testing.F) {
	valid := resetDocument(f)
	f.Add(valid.Siblings[0].Value, valid.Siblings[0].encodedRuns(), false)

	f.Fuzz(func(_ *testing.T, value []byte, runs string, isFold bool) {
		o := *valid
		o.Siblings = slices.Clone(valid.Siblings)
		s := &o.Siblings[0]
		s.Value = value
		s.Meta = []Pair{{runsName, runs}}
		if isFold {
			s.ContentType = Fold
		}

		seen := NewContext(1, Dot{7, 1})
		_, _ = o.ResetCounters(o.Siblings, &seen) // ErrOldContext is a valid result
		_, _, _ = s.SeenPart(&seen)
		Join(&o, valid)
	})
}
