package causal

import (
	"encoding/hex"
	"testing"

	"pgregory.net/rapid"
)

func TestDigest_EqualObjects(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		gen := anyObject(policy)
		a, b := gen.Draw(t, "a"), gen.Draw(t, "b")
		if got := cloneObject(a).Digest(testSecret, "b", "k"); got != a.Digest(testSecret, "b", "k") {
			t.Fatalf("clone of %s has a different digest", formatObject(a))
		}
		if same := a.Digest(testSecret, "b", "k") == b.Digest(testSecret, "b", "k"); same != equalObjects(a, b) {
			t.Fatalf("equal digests: %v, of %s\nand %s", same, formatObject(a), formatObject(b))
		}
	})
}

// sampleObject returns an object with every field set.
func sampleObject() *Object {
	return &Object{
		Policy: Siblings, Generation: 300,
		Context: NewContext(0x0123456789abcdef, Dot{7, 9}, Dot{0xfedcba9876543210, 200}),
		Ops: []Operation{
			{0x0123456789abcdef, Dot{7, 8}, OpID{0xa1}}, {0x0123456789abcdee, Dot{7, 9}, OpID{0xa2}},
		},
		Siblings: []Sibling{
			{
				Dot: Dot{7, 8}, Op: OpID{0xa1}, Stamp: 0x0123456789abcdef, Expiry: 1000, ContentType: "text/plain",
				Meta: []Pair{{"color", "red"}, {"size", ""}}, Value: []byte("milk"), Size: 4,
			},
			{Dot: Dot{7, 9}, Op: OpID{0xa2}, Stamp: 1, Tombstone: true},
		},
	}
}

func TestDigest_CoversEveryField(t *testing.T) {
	base := sampleObject().Digest(testSecret, "bucket", "key")
	for name, got := range map[string]Digest{
		"another secret":               sampleObject().Digest([]byte("secreT"), "bucket", "key"),
		"another bucket":               sampleObject().Digest(testSecret, "bucke", "key"),
		"another key":                  sampleObject().Digest(testSecret, "bucket", "kez"),
		"bucket/key boundary moved":    sampleObject().Digest(testSecret, "bucketk", "ey"),
		"secret/bucket boundary moved": sampleObject().Digest([]byte("secre"), "tbucket", "key"),
	} {
		if got == base {
			t.Errorf("%s: digest did not change", name)
		}
	}

	for name, change := range map[string]func(*Object){
		"another policy":               func(o *Object) { o.Policy = LWW },
		"another generation":           func(o *Object) { o.Generation++ },
		"additional dot in context":    func(o *Object) { o.Context = o.Context.withDot(Dot{7, 10}, 0) },
		"higher context timestamp":     func(o *Object) { o.Context = o.Context.withDot(Dot{7, 1}, 1<<60) },
		"one operation fewer":          func(o *Object) { o.Ops = o.Ops[:1] },
		"another operation":            func(o *Object) { o.Ops[0].Op[0]++ },
		"operation dot":                func(o *Object) { o.Ops[0].Dot.Counter++ },
		"operation timestamp":          func(o *Object) { o.Ops[0].Stamp++ },
		"one sibling fewer":            func(o *Object) { o.Siblings = o.Siblings[:1] },
		"sibling dot":                  func(o *Object) { o.Siblings[0].Dot.Counter-- },
		"sibling operation":            func(o *Object) { o.Siblings[0].Op[0]++ },
		"sibling timestamp":            func(o *Object) { o.Siblings[0].Stamp-- },
		"sibling expiry":               func(o *Object) { o.Siblings[0].Expiry++ },
		"value instead of tombstone":   func(o *Object) { o.Siblings[1].Tombstone = false },
		"another content type":         func(o *Object) { o.Siblings[0].ContentType = "text/html" },
		"other metadata":               func(o *Object) { o.Siblings[0].Meta[1].Value = "x" },
		"another value":                func(o *Object) { o.Siblings[0].Value[3]++ },
		"truncated value":              func(o *Object) { o.Siblings[0].Value, o.Siblings[0].Size = o.Siblings[0].Value[:3], 3 },
		"stripped value":               func(o *Object) { *o = *o.Strip() },
		"operation instead of sibling": func(o *Object) { o.Ops, o.Siblings = append(o.Ops, Operation{}), o.Siblings[:1] },
	} {
		o := sampleObject()
		change(o)
		if o.Digest(testSecret, "bucket", "key") == base {
			t.Errorf("%s: digest did not change", name)
		}
	}

	if got := (*Object)(nil).Digest(testSecret, "bucket", "key"); got != (Digest{}) {
		t.Errorf("digest of nil is %x", got)
	}
}

// The digest must never change, because nodes of different releases compare digests regardless of their encodings.
func TestDigest_Golden(t *testing.T) {
	const want = "3a8c4b3b05d16bbd19744049ceac6cf2"
	got := sampleObject().Digest(testSecret, "bucket", "key")
	if text := hex.EncodeToString(got[:]); text != want {
		t.Errorf("digest %s, want %s", text, want)
	}
}
