package document

import (
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// putAfterFold returns a document whose counter n has been folded, and one that still has the counters, but has been put
// back with the context of the first. Every actor also has a field, so that none is obsolete.
func putAfterFold(t *testing.T) (folded, edited *causal.Object) {
	t.Helper()
	r := newReplica(1)
	for _, field := range []string{"a", "b"} {
		must(t, r.update(t, `{"inc":{"n":30},"set":{"`+field+`":1}}`))
		r.actor++
	}
	folded, err := Shrink(r.o, nil, causal.Epoch{Number: 1})
	must(t, err)

	seen := folded.Seen()
	w := &Writer{Op: causal.OpID{1, 1}, Mint: r.nextDot, Seen: &seen.Context}
	put := causal.Write{Op: w.Op, Seen: &seen, Policy: causal.Merge, Generation: 1}
	edited, err = Edit(r.o, put, w, func(d *Document) error { return d.Replace([]byte(`{"a":1,"b":1,"n":60,"x":1}`), w) })
	must(t, err)
	return folded, edited
}

// A join keeps a fold that the other object covers only because of a client's context. If the fold has no value, the result
// must be stripped too, or a read would repair the replicas with an object that lacks the number.
func TestFold_CoveredByClientsContext(t *testing.T) {
	folded, edited := putAfterFold(t)
	for _, joined := range []*causal.Object{causal.Join(folded, edited), causal.Join(edited, folded)} {
		if got, want := (&testReplica{o: joined}).readJSON(t), `{"a":1,"b":1,"n":60,"x":1}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	if !causal.Join(edited, folded.Strip()).NeedsValues(0) {
		t.Error("a read without values has dropped both the fold and its counters")
	}
}

// A trim does not take a replica that only covers a fold for one that has it, so that no second fold begins.
func TestFold_ChangesDigestOfTrim(t *testing.T) {
	folded, edited := putAfterFold(t)
	const cutoff = 1 << 40
	if causal.Join(folded, edited).DigestBefore(cutoff, nil, "", "") == edited.DigestBefore(cutoff, nil, "", "") {
		t.Error("the fold and its counters have the same digest")
	}
}
