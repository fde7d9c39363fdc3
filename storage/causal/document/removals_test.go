package document

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// concurrentEntries returns a document with the entries of concurrent updates, which are dated in their order.
func concurrentEntries(t *testing.T, updates ...string) (o *causal.Object) {
	t.Helper()
	clock := new(causal.Stamp)
	for i, text := range updates {
		r := newReplica(causal.Actor(i + 1))
		r.clock = clock
		must(t, r.update(t, text))
		o = causal.Join(o, r.o)
	}
	return o
}

// withEntries returns o without the entries whose bits are not set.
func withEntries(o *causal.Object, bits int) *causal.Object {
	part := *o
	part.Siblings = nil
	for i, s := range o.Siblings {
		if bits&(1<<i) != 0 {
			part.Siblings = append(part.Siblings, s)
		}
	}
	return &part
}

// entriesAfter applies an update whose client has seen all of o's context. It lists the resulting entries that are new, or
// that the client has read.
func entriesAfter(t *testing.T, u *Update, o, read *causal.Object) (entries []string, _ error) {
	t.Helper()
	d, err := Of(o.Siblings)
	must(t, err)
	r := newReplica(9)
	*r.clock = 100
	err = d.Apply(u, &Writer{Mint: r.nextDot, Seen: &o.Context})

	for _, s := range d.Siblings() {
		if s.Dot.Actor == r.actor || slices.ContainsFunc(read.Siblings, func(e causal.Sibling) bool { return e.Dot == s.Dot }) {
			entries = append(entries, s.ContentType+string(s.Value))
		}
	}
	slices.Sort(entries)
	return entries, err
}

// An update that may proceed has the same effect with and without the removals that its client has read. The search covers
// every document of three concurrent entries, every subset that the client has read, and every part of that which its context
// lists.
func TestSearch_MissedRemovals(t *testing.T) {
	skipUnlessLong(t)
	writes := []string{
		`{"set":{"f":"a"}}`, `{"set":{"f":[1,2]}}`, `{"set":{"f":{}}}`, `{"set":{"f/a":1}}`, `{"set":{"f/b":1}}`, `{"add":{"f":[1]}}`,
		`{"inc":{"f":1}}`, `{"set":{"x":1}}`, `{"set":{"f":null}}`,
	}
	updates := make(map[string]*Update)
	for _, text := range []string{
		`{"drop":["f"]}`, `{"set":{"f":1}}`, `{"set":{"f/a":2}}`, `{"set":{"f/a/b":2}}`, `{"remove":{"f":[1]}}`, `{"set":{"y":1},"add":{"f":[3]}}`,
		`{"drop":["f/a"],"add":{"f":[3]}}`, `{"set":{"y":1},"inc":{"f":1}}`, `{"patch":{}}`, `{"patch":{"f":null}}`, `{"patch":{"f":{}}}`,
		`{"patch":{"f":{"a":null}}}`, `{"patch":{"f":{"a":null,"c":1}}}`, `{"patch":{"x":null,"f":{"a":{}}}}`, `{"restore":{"document":{"x":1}}}`,
	} {
		u, err := ParseUpdate([]byte(text))
		must(t, err)
		updates[text] = u
	}

	allowed, rejected := 0, 0
	check := func(history []string, o *causal.Object, text string, listedBits int) {
		u := updates[text]
		seen := withEntries(o, listedBits).Seen()
		if DependsOnRemovals(u, o, &seen, 0) {
			rejected++
			return
		}

		allowed++
		for readBits := range 1 << len(history) {
			if readBits&listedBits != listedBits {
				continue
			}
			read := withEntries(o, readBits)
			got, err := entriesAfter(t, u, o, read)
			want, wantErr := entriesAfter(t, u, read, read)
			if err := errors.Join(err, wantErr); err != nil || !slices.Equal(got, want) {
				t.Fatalf("an update depends on a removal: %s, read %03b, listed %03b, update %s: got %q, want %q, error %v",
					history, readBits, listedBits, text, got, want, err)
			}
		}
	}

	n := len(writes)
	for i := range n * n * n {
		history := []string{writes[i%n], writes[i/n%n], writes[i/n/n]}
		o := concurrentEntries(t, history...)
		for text := range updates {
			for listedBits := range 1 << len(history) {
				check(history, o, text, listedBits)
			}
		}
	}

	t.Logf("%d updates may proceed, and %d may not", allowed, rejected)
	if allowed < rejected/2 {
		t.Errorf("only %d of %d updates may proceed", allowed, allowed+rejected)
	}
}

// Entries that may have been removed or renewed elsewhere neither fill a document nor keep an object from being empty.
func TestDependsOnRemovals_SizeAndExpiry(t *testing.T) {
	half := `"` + strings.Repeat("x", MaxBytes/2) + `"`
	const expiry = 1000
	for name, tc := range map[string]struct {
		first, update string
		now           int64
		want          bool
	}{
		"full document":       {first: `{"set":{"f":` + half + `}}`, update: `{"set":{"g":` + half + `}}`, want: true},
		"listed field":        {first: `{"set":{"f":1}}`, update: `{"patch":{"f":null}}`, now: expiry - 1},
		"listed, but expired": {first: `{"set":{"f":1}}`, update: `{"patch":{"f":null}}`, now: expiry, want: true},
	} {
		o := concurrentEntries(t, tc.first, `{"set":{"x":1},"ttl":{"x":"1s"}}`)
		seen := withEntries(o, 0b10).Seen()
		u, err := ParseUpdate([]byte(tc.update))
		must(t, err)
		if got := DependsOnRemovals(u, o, &seen, tc.now); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
