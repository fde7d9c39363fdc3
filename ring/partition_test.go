package ring

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
)

func drawRing(t *rapid.T) (p Position, q int) {
	return Position(rapid.Uint64().Draw(t, "position")), 1 << rapid.IntRange(0, 16).Draw(t, "log q")
}

func TestPartition_RangesCoverRing(t *testing.T) {
	for _, q := range []int{1, 2, 8, 256, maxPartitions} {
		next := Position(0)
		for n := range q {
			first, last := Partition(n).Range(q)
			if first != next || first.Partition(q) != Partition(n) || last.Partition(q) != Partition(n) {
				t.Fatalf("partition %d of %d is %x to %x, in partitions %d and %d; want from %x", n, q, first, last, first.Partition(q), last.Partition(q), next)
			}
			next = last + 1
		}
		if next != 0 {
			t.Errorf("%d partitions end before %x", q, next)
		}
	}
}

func TestPosition_InsideItsPartition(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		p, q := drawRing(t)
		first, last := p.Partition(q).Range(q)
		if p < first || p > last {
			t.Errorf("%x of %d partitions is in %d, which is %x to %x", p, q, p.Partition(q), first, last)
		}
	})
}

func TestSegment_RangesCoverPartition(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		p, q := drawRing(t)
		first, last := p.Partition(q).Range(q)
		width := uint64(last-first)/SegmentsPerPartition + 1
		if want := Segment(uint64(p-first) / width); p.Segment(q) != want || want >= SegmentsPerPartition {
			t.Errorf("%x of %d partitions is in segment %d, want %d", p, q, p.Segment(q), want)
		}
		from, to := p.Partition(q).SegmentRange(p.Segment(q), q)
		if p < from || p > to || from.Segment(q) != to.Segment(q) || uint64(to-from) != width-1 {
			t.Errorf("%x of %d partitions is in segment %d, which is %x to %x", p, q, p.Segment(q), from, to)
		}
	})
}

// Keys are stored by position, so any change to the hash would make all stored data unreachable.
func TestPositionOf_Golden(t *testing.T) {
	for _, c := range []struct {
		bucket, key string
		want        Position
	}{
		{"default", "a", 0x87b25a0b9077ee54}, {"", "", 0xe934a84adb052768},
		{"default", "\x00\xff", 0x8878c9e0e5737aa}, {"orders", "2026/11/25", 0xa7d68cbfac50a25a},
	} {
		if got := PositionOf(c.bucket, c.key); got != c.want {
			t.Errorf("{%q, %q, %#x}, want %#x", c.bucket, c.key, uint64(got), uint64(c.want))
		}
	}
}

func TestPositionOf_SeparatesBucketFromKey(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		text := rapid.StringN(1, 40, 300).Draw(t, "text")
		cut := rapid.IntRange(0, len(text)).Draw(t, "cut")
		other := rapid.IntRange(0, len(text)).Filter(func(i int) bool { return i != cut }).Draw(t, "other")
		if a, b := PositionOf(text[:cut], text[cut:]), PositionOf(text[:other], text[other:]); a == b {
			t.Errorf("%q cut at %d and at %d both lie at %x", text, cut, other, a)
		}
	})
}

func TestPositionOf_SpreadsSimilarKeys(t *testing.T) {
	const q, each = 256, 400
	counts := make([]int, q)
	for i := range q * each {
		counts[PositionOf("default", fmt.Sprintf("user/%08d", i)).Partition(q)]++
	}
	if least, most := slices.Min(counts), slices.Max(counts); least < each*8/10 || most > each*12/10 {
		t.Errorf("of %d keys in %d partitions one has %d and one %d", q*each, q, least, most)
	}
}

// A PartitionSet behaves like a map, and survives encoding.
func TestPartitionSet(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		const q = 256
		draw := func(name string) (PartitionSet, map[Partition]bool) {
			set, model := NewPartitionSet(q), map[Partition]bool{}
			for _, p := range rapid.SliceOf(rapid.IntRange(0, q-1)).Draw(t, name) {
				set.Add(Partition(p))
				model[Partition(p)] = true
			}
			return set, model
		}

		a, as := draw("a")
		b, bs := draw("b")
		same := func(what string, set PartitionSet, model map[Partition]bool) {
			if got, want := slices.Collect(set.All()), slices.Sorted(maps.Keys(model)); !slices.Equal(got, want) || set.Len() != len(want) {
				t.Fatalf("%s: %v, want %v", what, got, want)
			}
		}

		both, left := maps.Clone(as), maps.Clone(as)
		maps.Copy(both, bs)
		maps.DeleteFunc(left, func(p Partition, _ bool) bool { return bs[p] })
		same("with", a.With(b), both)
		same("without", a.Without(b), left)
		if got, want := a.Shared(b), len(as)-len(left); got != want {
			t.Fatalf("%d are shared, want %d", got, want)
		}

		text := must.Get(a.MarshalText())(t)
		var back PartitionSet
		must.Do(t, back.UnmarshalText(text))
		same("after decoding", back, as)

		for p := range bs {
			a.Remove(p)
		}
		same("removed", a, left)
		if a.Has(q + 1) {
			t.Fatal("Has is true for a partition out of range")
		}
	})
}
