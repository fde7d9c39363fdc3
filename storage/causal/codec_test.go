package causal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestCodec_RoundTrip(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		o := anyObject(policy).Draw(t, "object")
		for _, o := range []*Object{o, o.Strip()} {
			raw := o.Append([]byte("before"))[len("before"):]
			got, err := Decode(raw)
			if err != nil {
				t.Fatalf("%s: %v", formatObject(o), err)
			}
			if !got.sameState(o) || got.Generation != o.Generation || !equalObjects(got, o) {
				t.Fatalf("%s decoded as %s", formatObject(o), formatObject(got))
			}
		}
	})
	got, err := Decode(sampleObject().Append(nil))
	if diff := cmp.Diff(sampleObject(), got, cmp.AllowUnexported(Context{}), cmp.Transformer("empty", func(b []byte) string { return string(b) })); err != nil || diff != "" {
		t.Errorf("%v, decoded (-want +got):\n%s", err, diff)
	}
}

// The encoding matches the golden file, which has one field per line in the order of the diagram in doc.go.
func TestCodec_Golden(t *testing.T) {
	golden := must.Get(os.ReadFile("testdata/object-v1.txt"))(t)
	var want []byte
	var drawn []string
	for line := range strings.Lines(string(golden)) {
		name, digits, _ := strings.Cut(strings.TrimSpace(line), ":")
		field, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		want, drawn = append(want, field...), append(drawn, name)
	}
	if got := sampleObject().Append(nil); !bytes.Equal(got, want) {
		t.Errorf("encoding %x, want %x", got, want)
	}
	if o, err := Decode(want); err != nil || !equalObjects(o, sampleObject()) {
		t.Errorf("golden bytes decoded as %s, %v", formatObject(o), err)
	}
	doc := must.Get(os.ReadFile("doc.go"))(t)
	for _, name := range drawn {
		if !strings.Contains(string(doc), name) {
			t.Errorf("field %q is missing from the diagram in doc.go", name)
		}
	}
}

func TestDecode_RejectsInvalidInput(t *testing.T) {
	encode := func(o *Object) []byte { return o.Append(nil) }
	changed := func(change func(*Object)) []byte {
		o := sampleObject()
		change(o)
		return encode(o)
	}
	good := encode(sampleObject())

	cases := map[string][]byte{
		"nothing":                        {},
		"wrong version":                  append([]byte{2}, good[1:]...),
		"trailing byte":                  append(slices.Clip(good), 0),
		"unknown policy":                 append([]byte{1, 4}, good[2:]...),
		"no policy":                      append([]byte{1, 0}, good[2:]...),
		"overlong varint":                append([]byte{1, 1, 0xac, 0x82, 0x00}, good[4:]...),
		"no siblings":                    changed(func(o *Object) { o.Siblings = nil }),
		"two siblings under LWW":         changed(func(o *Object) { o.Policy = LWW }),
		"siblings out of order":          changed(func(o *Object) { o.Siblings[0], o.Siblings[1] = o.Siblings[1], o.Siblings[0] }),
		"duplicate sibling dot":          changed(func(o *Object) { o.Siblings[1].Dot = o.Siblings[0].Dot }),
		"sibling not covered by context": changed(func(o *Object) { o.Siblings[1].Dot.Counter = 10 }),
		"timestamp above context":        changed(func(o *Object) { o.Siblings[1].Stamp = math.MaxUint64 }),
		"zero dot counter":               changed(func(o *Object) { o.Siblings[0].Dot.Counter = 0 }),
		"operations out of order":        changed(func(o *Object) { o.Ops[0], o.Ops[1] = o.Ops[1], o.Ops[0] }),
		"duplicate operation":            changed(func(o *Object) { o.Ops[1] = o.Ops[0] }),
		"too many operations": changed(func(o *Object) {
			for n := range maxOps {
				o.Ops = append(o.Ops, Operation{Stamp: Stamp(100 - n)})
			}
		}),
		"pins out of order": changed(func(o *Object) { o.Pins = []Operation{o.Ops[1], o.Ops[0]} }),
		"too many pins": changed(func(o *Object) {
			for n := range MaxPins + 1 {
				o.Pins = append(o.Pins, Operation{Stamp: Stamp(1000 - n)})
			}
		}),
		"context out of order":       changed(func(o *Object) { o.Context.dots = []Dot{{8, 1}, {7, 9}} }),
		"duplicate actor in context": changed(func(o *Object) { o.Context.dots = []Dot{{7, 9}, {7, 9}} }),
		"zero counter in context":    changed(func(o *Object) { o.Context.dots = []Dot{{6, 0}, {7, 9}} }),
		"unknown flag":               bytes.Replace(good, []byte{0, 0, 0, 0, 0, 0, 0, 0, 7, 8, 0xa1}, []byte{8, 0, 0, 0, 0, 0, 0, 0, 7, 8, 0xa1}, 1),
	}
	for cut := range good {
		cases["truncated to "+hex.EncodeToString(good[:cut])] = good[:cut]
	}

	for name, raw := range cases {
		if o, err := Decode(raw); !errors.Is(err, ErrObject) {
			t.Errorf("%s: %s, %v; want ErrObject", name, formatObject(o), err)
		}
	}
}

// A huge list count must not make Decode allocate more than a constant multiple of the input size.
func TestDecode_BoundsAllocation(t *testing.T) {
	const size, maxFactor = 1 << 20, 24 // worst case: an empty Pair needs 32 bytes of memory per 2 of input, plus slack
	pad := func(head ...byte) []byte { return append(head, make([]byte, size)...) }
	manyContext := []byte{1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0}
	manySiblings := append(slices.Clip(manyContext), 0, 0)
	onePairs := append(slices.Clip(manySiblings), 1)
	onePairs = append(onePairs, make([]byte, 1+9+16+8+2)...)
	for name, raw := range map[string][]byte{
		"of context entries": pad(append(manyContext, 0x80, 0x80, 0x80, 0x04)...),
		"of MaxUint64":       pad(append(manyContext, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1)...),
		"of siblings":        pad(append(manySiblings, 0x80, 0x80, 0x80, 0x04)...),
		"of metadata pairs":  pad(append(onePairs, 0xff, 0xff, 0x1f)...),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		o, err := Decode(raw)
		runtime.ReadMemStats(&after)
		if err == nil {
			t.Errorf("count %s decoded as %s", name, formatObject(o))
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > maxFactor*size {
			t.Errorf("count %s: %d bytes of input allocated %d", name, len(raw), took)
		}
	}
}

func TestAppend_NilObject(t *testing.T) {
	if got := (*Object)(nil).Append([]byte("x")); string(got) != "x" {
		t.Errorf("nil object encoded as %x", got)
	}
}

// FuzzDecode checks that accepted input re-encodes to the same bytes, and that decoded objects join commutatively.
func FuzzDecode(f *testing.F) {
	f.Add(sampleObject().Append(nil), sampleObject().Strip().Append(nil))
	f.Add((*Object)(nil).Put(Write{Dot: Dot{1, 1}, Policy: LWW}).Append(nil), []byte{1})
	f.Fuzz(func(t *testing.T, left, right []byte) {
		a, errA := Decode(left)
		b, errB := Decode(right)
		for raw, o := range map[*[]byte]*Object{&left: a, &right: b} {
			if o != nil && !bytes.Equal(o.Append(nil), *raw) {
				t.Errorf("%x decoded as %s, which encodes as %x", *raw, formatObject(o), o.Append(nil))
			}
			if got := o.EncodedLen(); got != len(o.Append(nil)) {
				t.Errorf("%s is encoded in %d bytes, not %d", formatObject(o), len(o.Append(nil)), got)
			}
		}
		if errA != nil || errB != nil {
			return
		}
		ab := Join(a, b)
		if a.Policy == b.Policy && !equalObjects(ab, Join(b, a)) {
			t.Errorf("%s\nand %s\njoin to %s\nand %s", formatObject(a), formatObject(b), formatObject(ab), formatObject(Join(b, a)))
		}
		ab.Live(1)
		ab.Digest(testSecret, "b", "k")
	})
}
