package causal

import (
	"strconv"
	"testing"
)

// acrossPartition returns two sides of a network partition. One has x and then y, and the other z and then the retry of x.
// z follows y unless isZOlder is set.
func acrossPartition(h *history, isZOlder bool) (one, other *Object) {
	if isZOlder {
		other = h.put(nil, 3, "z")
	}
	one = h.put(h.put(nil, 2, "x"), 2, "y")
	if !isZOlder {
		other = h.put(nil, 3, "z")
	}
	return one, h.retry(other, 3, "x")
}

// The replacement of a put's first version hides its retry only if the retry has replaced nothing newer.
func TestLive_HidesOnlyOverOlderWrites(t *testing.T) {
	for isZOlder, want := range map[bool]string{true: "y", false: "x y"} {
		one, other := acrossPartition(&history{policy: Siblings, recordsReplaced: true}, isZOlder)
		merged := Join(one, other)
		if got := liveValues(merged); got != want {
			t.Errorf("z is older: %v: the key shows %q, want %q", isZOlder, got, want)
		}
		if merged.IsPrunable() && liveValues(merged.PruneContext()) != want {
			t.Errorf("z is older: %v: after pruning, the key shows %q", isZOlder, liveValues(merged.PruneContext()))
		}
	}
}

// A follow-up of x finds it replaced, and adds a copy without a value. That copy must not stand for the retry of x, which
// alone keeps z from being lost, even once the key has forgotten the first version.
func TestLive_CopyWithoutValueHidesNothing(t *testing.T) {
	h := &history{policy: Siblings, recordsReplaced: true}
	one, other := acrossPartition(h, false)
	one = one.Put(Write{Dot: Dot{1, 1}, Stamp: 2, Op: opOf("x"), Seen: &Seen{}, Generation: 1, Tombstone: true, RecordsReplaced: true})

	var busy *Object
	for i := range maxOps {
		busy = h.put(busy, 4, strconv.Itoa(i))
	}
	if got := liveValues(Join(Join(one, other), busy)); got != "7 x y" {
		t.Errorf("the key shows %q, want 7, x and y", got)
	}
}

// A failover has pinned x, and eight puts have replaced it. A node that has missed all that applies z with their context, and
// then the first attempt of x. The pin must not hide x, because z would be lost with it.
func TestLive_PinSparesLateFirstAttempt(t *testing.T) {
	h := &history{policy: Siblings, recordsReplaced: true}
	current := h.retry(nil, 1, "x")
	for i := range maxOps {
		current = h.put(current, 1, strconv.Itoa(i))
	}

	h.now++
	z := Write{Dot: Dot{2, 1}, Stamp: h.now, Op: opOf("z"), Seen: new(current.Seen()), Policy: Siblings, Generation: 1, Value: []byte("z")}
	stale := h.put((*Object)(nil).Put(z), 2, "x")
	if got := liveValues(Join(Join(current, stale), h.put(nil, 9, "other"))); got != "other x" {
		t.Errorf("the key shows %q, want other and x", got)
	}
}

// A repeat that replaces its own first version is still hidden when another node replaces that version.
func TestLive_OwnVersionIsNoNewerWrite(t *testing.T) {
	h := &history{policy: Siblings, recordsReplaced: true}
	first := h.put(h.put(nil, 1, "w"), 1, "x")
	isolated := h.repeat(first, 1, "x")
	if got, want := isolated.Siblings[0].Replaced, first.Siblings[0].Replaced; got != want || want == 0 {
		t.Errorf("the repeat has replaced up to %d, want the %d of its first version", got, want)
	}

	current := h.put(h.retry(first, 2, "x"), 2, "y")
	if got := liveValues(Join(current, isolated)); got != "y" {
		t.Errorf("the key shows %q, want y", got)
	}
}
