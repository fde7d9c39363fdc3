package causal

import (
	"bytes"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// exclusiveHistory writes one key of a siblings bucket. Each write is dated after the one before.
type exclusiveHistory struct{ now Stamp }

func (h *exclusiveHistory) write(o *Object, actor Actor, value string, w Write) *Object {
	h.now++
	w.Dot = Dot{actor, uint64(h.now)}
	w.Stamp = h.now
	w.Op = opOf(value)
	w.Value = []byte(value)
	w.Policy = Siblings
	w.RecordsReplaced = true
	return o.Put(w)
}

func (h *exclusiveHistory) put(o *Object, actor Actor, value string) *Object {
	return h.write(o, actor, value, Write{})
}

func (h *exclusiveHistory) update(o *Object, actor Actor, value string) *Object {
	return h.write(o, actor, value, Write{IsExclusive: true})
}

// A loser is hidden if and only if the winner is known to have seen the ordinary values that it has replaced.
func TestLive_HidesLosers(t *testing.T) {
	for name, tc := range map[string]struct {
		want  string
		sides func(h *exclusiveHistory) (loser, winner *Object)
	}{
		"new key": {"x", func(h *exclusiveHistory) (_, _ *Object) { return h.update(nil, 1, "y"), h.update(nil, 2, "x") }},
		"chain of losers": {"x", func(h *exclusiveHistory) (_, _ *Object) {
			p := h.put(nil, 3, "p")
			return h.update(h.update(p, 1, "y"), 1, "z"), h.update(p, 2, "x")
		}},
		"winner has seen a later put": {"x", func(h *exclusiveHistory) (_, _ *Object) {
			p := h.put(nil, 3, "p")
			return h.update(p, 1, "y"), h.update(h.put(p, 3, "q"), 2, "x")
		}},
		"unseen put": {"x y", func(h *exclusiveHistory) (_, _ *Object) {
			return h.update(h.put(nil, 1, "p"), 1, "y"), h.update(nil, 2, "x")
		}},
		"unseen put under two updates": {"x z", func(h *exclusiveHistory) (_, _ *Object) {
			return h.update(h.update(h.put(nil, 1, "p"), 1, "y"), 1, "z"), h.update(nil, 2, "x")
		}},
		"unseen later put": {"x y", func(h *exclusiveHistory) (_, _ *Object) {
			p := h.put(nil, 3, "p")
			return h.update(h.put(p, 3, "q"), 1, "y"), h.update(p, 2, "x")
		}},
		"one of two puts is unseen": {"x y", func(h *exclusiveHistory) (_, _ *Object) {
			p, q := h.put(nil, 3, "p"), h.put(nil, 4, "q")
			return h.update(Join(p, q), 1, "y"), h.update(p, 2, "x")
		}},
		"ordinary write": {"p x", func(h *exclusiveHistory) (_, _ *Object) { return h.put(nil, 1, "p"), h.update(nil, 2, "x") }},
		"put over the winner": {"q", func(h *exclusiveHistory) (_, _ *Object) {
			p := h.put(nil, 3, "p")
			return h.update(p, 1, "y"), h.put(h.put(h.update(p, 2, "x"), 2, "r"), 2, "q")
		}},
		"delete over the winner": {"", func(h *exclusiveHistory) (_, _ *Object) {
			return h.update(nil, 1, "y"), h.write(h.update(nil, 2, "x"), 2, "d", Write{Tombstone: true})
		}},
		"create after the winner's delete": {"z", func(h *exclusiveHistory) (_, _ *Object) {
			p := h.put(nil, 3, "p")
			return h.update(p, 1, "y"), h.update(h.write(p, 2, "d", Write{Tombstone: true, IsExclusive: true}), 2, "z")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			loser, winner := tc.sides(new(exclusiveHistory))
			merged := Join(loser, winner)
			decoded := must.Get(Decode(merged.Append(nil)))(t)
			if !decoded.sameState(merged) || !bytes.Equal(decoded.Append(nil), merged.Append(nil)) {
				t.Errorf("decoded %+v, want %+v", decoded, merged)
			}

			pruned := merged.PruneContext()
			for step, o := range map[string]*Object{"merged": merged, "pruned": pruned, "repaired": Join(pruned, loser)} {
				if got := liveValues(o); got != tc.want {
					t.Errorf("the %s key shows %q, want %q", step, got, tc.want)
				}
			}
			if Join(pruned, loser).hidesLoser() || merged.hidesLoser() && !merged.IsWorthPruning() {
				t.Error("GC keeps the loser")
			}
			if merged.IsDeletedOrExpiring() != (tc.want == "") {
				t.Errorf("IsDeletedOrExpiring is %v", merged.IsDeletedOrExpiring())
			}
		})
	}
}

// A winner that has expired hides its loser, also once its bytes have been reclaimed.
func TestLive_ExpiredWinnerHidesLoser(t *testing.T) {
	h := new(exclusiveHistory)
	loser := h.update(nil, 1, "y")
	winner := h.write(nil, 2, "x", Write{IsExclusive: true, Expiry: 100})
	for _, o := range []*Object{Join(loser, winner), Join(loser, winner.Reclaimed())} {
		if live := o.Live(100); len(live) != 0 || o.FinalExpiry() != 100 {
			t.Errorf("the key shows %+v, and expires at %d", live, o.FinalExpiry())
		}
	}
}

// The first version of y is hidden when a put replaces it, and its retry then wins. Neither that put nor GC may hide the retry.
func TestLive_RetryOfLoserStaysVisible(t *testing.T) {
	h := new(exclusiveHistory)
	first, x := h.update(nil, 1, "y"), h.update(nil, 2, "x")
	retry := h.write(nil, 3, "y", Write{IsExclusive: true, Outranked: x.MaxStamp()})
	if got := liveValues(Join(h.put(Join(first, x), 1, "p"), retry)); got != "p y" {
		t.Errorf("the key shows %q, want p and y", got)
	}

	first = h.update(nil, 1, "y")
	merged := Join(Join(first, h.update(nil, 2, "y")), h.put(nil, 3, "p"))
	if got := liveValues(merged.PruneContext()); got != "p y" {
		t.Errorf("after pruning, the key shows %q, want p and y", got)
	}
}
