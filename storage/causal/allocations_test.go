package causal

import (
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/hengedb/henge/internal/testutil/must"
)

func plainWrite(counter uint64) Write {
	return Write{
		Dot: Dot{1, counter}, Stamp: Stamp(counter), Op: OpID{1, byte(counter)}, Policy: Siblings, Generation: 1,
		ContentType: "application/json", Value: make([]byte, 1<<10), RecordsReplaced: true,
	}
}

// Each step of a plain put or get allocates only its result.
func TestObject_Allocations(t *testing.T) {
	must.SkipUnlessLong(t) // under the race detector, sync.Pool drops items at random

	var o *Object
	for counter := range uint64(2 * maxOps) {
		o = o.Put(plainWrite(counter + 1))
	}
	write := plainWrite(100)
	next := o.Put(write)
	raw := o.Append(nil)
	seen := o.Seen()
	withContext := write
	withContext.Seen = &seen

	for name, tc := range map[string]struct {
		step func()
		want float64
	}{
		"first put":          {func() { (*Object)(nil).Put(write) }, 1},
		"put":                {func() { o.Put(write) }, 1},
		"put with a context": {func() { o.Put(withContext) }, 1},
		"join":               {func() { Join(o, next) }, 0},
		"length":             {func() { o.EncodedLen() }, 0},
		"encode":             {func() { o.Append(raw[:0]) }, 0},
		"decode":             {func() { must.Get(Decode(raw))(t) }, 1},
		"strip":              {func() { o.Strip() }, 1},
		"digest":             {func() { o.Digest(testSecret, "bucket", "key") }, 0},
		"operation ID":       {func() { NewOpID("a secret of more than thirty-two bytes", "id", "put", write.Value) }, 0},
		"token":              {func() { o.Seen().Token(testSecret, "bucket", 1, "key") }, 1},
	} {
		if got := testing.AllocsPerRun(100, tc.step); got > tc.want {
			t.Errorf("%s: %v allocations, want at most %v", name, got, tc.want)
		}
	}
}

// The lists that share an allocation with their object have no spare capacity, to which two callers could append.
func TestObject_ListsAreClipped(t *testing.T) {
	put := (*Object)(nil).Put(plainWrite(1))
	for _, o := range []*Object{put, must.Get(Decode(put.Append(nil)))(t), NewObject(1, put.Context.dots, put.Ops, 1)} {
		if spare := []int{cap(o.Ops) - 1, cap(o.Context.dots) - 1, cap(o.Siblings) - 1}; slices.Max(spare) > 0 {
			t.Errorf("spare capacities %v", spare)
		}
	}
}

// Listings and feeds keep what remains of many large objects, and count no memory for their values.
func TestObject_StripReleasesValue(t *testing.T) {
	raw := (*Object)(nil).Put(plainWrite(1)).Append(nil)
	encoding := weak.Make(&raw[0])
	stripped := must.Get(Decode(raw))(t).Strip()

	runtime.GC()
	if encoding.Value() != nil {
		t.Error("the value is still reachable")
	}
	runtime.KeepAlive(stripped)
}
