package causal

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
)

// addCopy repeats a put as a coordinator does from format level 8. It returns o if the put has been replaced.
func (h *history) addCopy(o *Object, actor Actor, value string) *Object {
	w := Write{Op: opOf(value), Generation: 1, Value: []byte(value), RecordsReplaced: h.recordsReplaced}
	var others []Dot
	for _, s := range o.Siblings {
		if s.Op != w.Op {
			others = append(others, s.Dot)
		} else if s.CopyOf == 0 {
			w.CopyOf = s.Stamp
		}
	}
	if w.CopyOf == 0 {
		return o
	}

	h.now++
	w.Dot = Dot{actor, uint64(h.now)}
	w.Stamp = h.now
	w.Seen = &Seen{Context: NewContext(h.now, others...)}
	return o.Put(w)
}

// A copy stays hidden once its original has been replaced, however many writes follow, and needs no pin for that.
func TestCopy_HiddenWithOriginal(t *testing.T) {
	h := history{policy: Siblings}
	current := Join(h.put(nil, 1, "x"), h.put(nil, 2, "y"))
	isolated := h.addCopy(current, 2, "y")
	if got := liveValues(isolated.PruneContext()); got != "y" || len(isolated.EffectiveSiblings()) != 1 {
		t.Errorf("the key shows %q and counts %d values, want y once", got, len(isolated.EffectiveSiblings()))
	}

	for i := range 2 * maxOps {
		current = h.put(current, 1, strconv.Itoa(i))
		if got := liveValues(Join(current, isolated)); got != strconv.Itoa(i) {
			t.Errorf("the key shows %q after write %d", got, i)
		}
	}
}

// Coordinators that repeat their puts over each other hide each other's copies. One of the puts must remain visible,
// even if an unrelated sibling keeps the key from being empty.
func TestCopy_CoordinatorsRepeatOverEachOther(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		h := history{policy: Siblings, recordsReplaced: rapid.Bool().Draw(t, "format level 9")}
		unrelated := h.put(nil, 9, "z")
		values := []string{"a", "b", "c"}[:rapid.IntRange(2, 3).Draw(t, "coordinators")]
		var stored []*Object
		for i, value := range values {
			stored = append(stored, h.put(nil, Actor(i+1), value))
		}

		sent := slices.Clone(stored)
		for range 2 * maxOps {
			i := rapid.IntRange(0, len(values)-1).Draw(t, "coordinator")
			if rapid.IntRange(0, 4).Draw(t, "step") == 4 {
				values[i] += "'"
				stored[i] = h.put(stored[i], Actor(i+1), values[i])
			} else {
				read := sent[rapid.IntRange(0, len(sent)-1).Draw(t, "read")]
				stored[i] = h.addCopy(Join(stored[i], read), Actor(i+1), values[i])
			}
			sent = append(sent, stored[i])

			healed := unrelated
			for _, o := range stored {
				healed = Join(healed, o)
			}
			if got := liveValues(healed); !strings.HasSuffix(got, " z") {
				t.Fatalf("the key shows %q, want z and one of %q", got, values)
			}
		}
	})
}

func TestCopy_Encoding(t *testing.T) {
	const version = "0000000000000001" + "02" + "07000000000000000000000000000000" + "0000000000000005"
	for _, tc := range []struct {
		copyOf, replaced Stamp
		want             string
	}{
		{3, 0, "04" + version + "0000000000000003" + "00000000"},
		{0, 2, "08" + version + "0000000000000002" + "00000000"},
		{3, 2, "0c" + version + "0000000000000003" + "0000000000000002" + "00000000"},
	} {
		o := (*Object)(nil).Put(Write{Dot: Dot{1, 2}, Op: OpID{7}, Stamp: 5, CopyOf: tc.copyOf, Policy: Siblings})
		o.Siblings[0].Replaced = tc.replaced
		if got := hex.EncodeToString(o.Siblings[0].appendTo(nil)); got != tc.want {
			t.Errorf("the encoding is\n%s, want\n%s", got, tc.want)
		}
		if decoded := must.Get(Decode(o.Append(nil)))(t); !decoded.sameState(o) {
			t.Errorf("decoded %+v, want %+v", decoded, o)
		}
	}
}
