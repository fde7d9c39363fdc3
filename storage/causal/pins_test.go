package causal

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
)

// history creates versions with increasing dots and timestamps.
type history struct {
	policy Policy
	now    Stamp

	recordsReplaced bool // otherwise the versions are those of earlier releases
}

func opOf(value string) OpID { return NewOpID("", value, "put", nil) }

// put overwrites o with a value, whose name also identifies its operation.
func (h *history) put(o *Object, actor Actor, value string) *Object {
	return h.putAs(o, actor, value, opOf(value))
}

// repeat is put as a coordinator repeats it over the versions that it had missed.
func (h *history) repeat(o *Object, actor Actor, value string) *Object {
	op := opOf(value)
	op[0]++
	return h.putAs(o, actor, value, op)
}

func (h *history) retry(o *Object, actor Actor, value string) *Object {
	if !o.HasRecord(opOf(value)) {
		o = h.put(o, actor, value)
	}
	return o.Pin(opOf(value), h.now)
}

func (h *history) putAs(o *Object, actor Actor, value string, op OpID) *Object {
	h.now++
	return o.Put(Write{Dot: Dot{actor, uint64(h.now)}, Stamp: h.now, Op: op, Policy: h.policy, Generation: 1, Value: []byte(value), RecordsReplaced: h.recordsReplaced})
}

func liveValues(o *Object) string {
	var values []string
	for _, s := range o.Live(0) {
		values = append(values, string(s.Value))
	}
	slices.Sort(values)
	return strings.Join(values, " ")
}

// A client writes sequentially. Some first attempts reach an isolated node, and either copy may be repeated. Whenever
// those nodes return, the key shows the last write and a concurrent one, and nothing else.
func TestPin_HiddenCopiesStayReplaced(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		h := history{policy: Siblings, recordsReplaced: rapid.Bool().Draw(t, "format level 9")}
		concurrent := h.put(nil, 9, "z")
		var current *Object
		var isolated [3]*Object

		for i := range rapid.IntRange(1, 5*maxOps).Draw(t, "writes") {
			value := strconv.Itoa(i)
			coordinator := Actor(rapid.IntRange(4, 5).Draw(t, "coordinator"))
			if n := rapid.IntRange(0, 12).Draw(t, "first attempt"); n < len(isolated) {
				isolated[n] = h.put(isolated[n], Actor(n+1), value)
				if rapid.Bool().Draw(t, "first attempt is repeated") {
					isolated[n] = h.repeat(isolated[n], Actor(n+1), value)
				}
				current = h.retry(current, coordinator, value)
			} else {
				current = h.put(current, coordinator, value)
			}
			if rapid.Bool().Draw(t, "is repeated") {
				current = h.repeat(current, coordinator, value)
			}

			healed := Join(Join(Join(Join(current, concurrent), isolated[0]), isolated[1]), isolated[2])
			if got := liveValues(healed); got != value+" z" {
				t.Fatalf("the key shows %q after write %s", got, value)
			}
			if healed.IsPrunable() && liveValues(healed.PruneContext()) != value+" z" {
				t.Fatalf("pruning reveals %q", liveValues(healed.PruneContext()))
			}
		}
	})
}

// Two coordinators apply x and y in opposite orders, so that each write replaces the other. One of them must survive.
func TestLive_OppositeOrders(t *testing.T) {
	h := history{policy: Siblings}
	one := h.put(h.put(nil, 1, "x"), 1, "y")
	other := h.retry(h.retry(nil, 2, "y"), 2, "x")
	if got := liveValues(Join(Join(one, other), h.put(nil, 3, "z"))); got != "x z" {
		t.Errorf("the key shows %q, want x and z", got)
	}
}

// The remote copy remembers the retry only by its pin, which must keep the first attempt from being repeated.
func TestIsReplaced_PinnedRetry(t *testing.T) {
	h := history{policy: Siblings}
	remote := h.retry(nil, 1, "x")
	for i := range maxOps {
		remote = h.put(remote, 1, strconv.Itoa(i))
	}
	if !h.put(nil, 2, "x").IsReplaced(opOf("x"), remote) {
		t.Error("the late attempt would overwrite the later writes")
	}
}

func TestPin_Limits(t *testing.T) {
	for policy, wantAfterWindow := range map[Policy]int{Siblings: MaxPins, LWW: 0} {
		h := history{policy: policy}
		var o *Object
		for i := range MaxPins + 1 {
			if o.HasMaxPins() != (i == MaxPins) {
				t.Fatalf("HasMaxPins is %v with %d pins", o.HasMaxPins(), i)
			}
			o = h.retry(o, 1, strconv.Itoa(i))
		}
		if o.HasRecord(opOf("0")) || !o.HasRecord(opOf("1")) || h.retry(o, 1, "1") != o {
			t.Errorf("policy %d: the object must keep exactly the newest pins", policy)
		}
		if !o.IsPrunable() || len(o.PruneContext().Pins) > 0 {
			t.Errorf("policy %d: GC does not remove the pins", policy)
		}

		h.now = StampOf(h.now.Time().Add(PinWindow + time.Second))
		if got := len(Join(o, h.put(o, 1, "late")).Pins); got != wantAfterWindow {
			t.Errorf("policy %d: %d pins outlast the window, want %d", policy, got, wantAfterWindow)
		}
	}
}

// Pins are stored, and replicas that differ only in a pin must repair each other.
func TestPin_EncodingAndDigest(t *testing.T) {
	const (
		dot    = "0000000000000001" + "01"
		op     = "07000000000000000000000000000000"
		stamp  = "0000000000000001"
		record = "01" + stamp + dot + op
		want   = "014101" + stamp + "01" + dot + record + record + "0100" + dot + op + stamp + "00000000"
	)
	h := history{policy: Siblings}
	plain := h.putAs(nil, 1, "", OpID{7})
	pinned := plain.Pin(OpID{7}, 0)

	if got := hex.EncodeToString(pinned.Append(nil)); got != want {
		t.Errorf("the encoding is\n%s, want\n%s", got, want)
	}
	if pinned.Digest(testSecret, "b", "k") == plain.Digest(testSecret, "b", "k") || Join(plain, pinned) != pinned {
		t.Error("a replica without the pin would not be repaired")
	}
}

// A client reads one copy of x, and its put with that context reaches the coordinator of the other, where concurrent
// writes have filled the recent operations. Both copies are replaced, whichever is the retry.
func TestPin_ContextOfOtherCopy(t *testing.T) {
	for pinned := range 2 {
		h := history{policy: Siblings}
		copies := [2]*Object{h.put(nil, 1, "x"), h.put(nil, 2, "x")}
		copies[pinned] = copies[pinned].Pin(opOf("x"), 0)
		var concurrent *Object
		for i := range maxOps {
			concurrent = h.put(concurrent, 3, strconv.Itoa(i))
		}

		y := Write{Dot: Dot{2, 100}, Stamp: 100, Op: opOf("y"), Seen: new(copies[0].Seen()), Generation: 1, Value: []byte("y")}
		if got := liveValues(Join(copies[0], Join(copies[1], concurrent).Put(y))); got != "7 y" {
			t.Errorf("with copy %d pinned, the key shows %q", pinned, got)
		}
	}
}

// A coordinator is cut off between a put and its repeat, and another node acknowledges the put. The repeat is the key's
// value until a later write replaces the first version.
func TestPin_RepeatIsRevealedLate(t *testing.T) {
	h := history{policy: Siblings}
	first := h.put(nil, 1, "x")
	isolated := h.repeat(first, 1, "x")
	current := h.retry(first, 2, "x")
	if got := liveValues(Join(Join(current, isolated), h.put(nil, 9, "z"))); got != "x z" {
		t.Errorf("before the later write, the key shows %q", got)
	}

	for i := range 2 * maxOps {
		value := strconv.Itoa(i)
		current = h.put(current, 2, value)
		if got := liveValues(Join(current, isolated)); got != value {
			t.Errorf("the key shows %q after write %s", got, value)
		}
	}
}

// An isolated node applies two forwarded puts again. Neither replaces anything, so both stay hidden once a later write has
// replaced their first copies.
func TestLive_RetriesOfOneCoordinatorAreNoCycle(t *testing.T) {
	h := history{policy: Siblings}
	first := Join(h.put(nil, 1, "x"), h.put(nil, 3, "y"))
	isolated := h.retry(nil, 2, "x")
	isolated = isolated.Put(Write{Dot: Dot{2, 200}, Stamp: 200, Op: opOf("y"), Seen: &Seen{}, Generation: 1, Value: []byte("y")})

	h.now = 300
	if got := liveValues(Join(h.put(first, 1, "z"), isolated)); got != "z" {
		t.Errorf("the key shows %q, want z", got)
	}
}
