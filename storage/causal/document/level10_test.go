package document

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// withoutHistory returns o without what format level 11 has added to a document: its history, origins, runs and resets.
func withoutHistory(o *causal.Object) *causal.Object {
	old := *o
	old.History = nil
	old.Resets = nil
	old.Siblings = slices.Clone(o.Siblings)
	for i := range old.Siblings {
		s := &old.Siblings[i]
		s.Origin = nil
		s.Meta = slices.DeleteFunc(slices.Clone(s.Meta), func(p causal.Pair) bool { return p.Name == "~" })
	}
	return &old
}

// level10Case is a document of which two replicas were stored at format level 10, and their join at that level.
type level10Case struct {
	name               string
	one, other, joined *causal.Object
	want               string // what a read of joined returned
}

// readLevel10Cases parses testdata/level10.txt, which no current code can regenerate. After the first paragraph, each has the
// name, the three objects in hex, and the result of the read.
func readLevel10Cases(t *testing.T) (cases []level10Case) {
	t.Helper()
	text, err := os.ReadFile("testdata/level10.txt")
	must(t, err)
	decode := func(line string) *causal.Object {
		raw, err := hex.DecodeString(line)
		must(t, err)
		o, err := causal.Decode(raw)
		must(t, err)
		return o
	}

	for _, paragraph := range strings.Split(strings.TrimSpace(string(text)), "\n\n")[1:] {
		lines := strings.Split(paragraph, "\n")
		cases = append(cases, level10Case{lines[0], decode(lines[1]), decode(lines[2]), decode(lines[3]), lines[4]})
	}
	if len(cases) == 0 {
		t.Fatal("testdata/level10.txt has no cases")
	}
	return cases
}

// Replicas and hints of format level 10 merge to the same bytes as they did at that level, and render the same.
func TestLevel10_Join(t *testing.T) {
	for _, tc := range readLevel10Cases(t) {
		for _, o := range []*causal.Object{causal.Join(tc.one, tc.other), causal.Join(tc.other, tc.one)} {
			if got := (&testReplica{o: o}).readJSON(t); got != tc.want || !bytes.Equal(o.Append(nil), tc.joined.Append(nil)) {
				t.Errorf("%s: got %s, want %s:\n%x\n%x", tc.name, got, tc.want, o.Append(nil), tc.joined.Append(nil))
			}
		}
	}
}

// A document of format level 10 accepts every write, also with the context of a read at that level, and its old replicas
// undo none.
func TestLevel10_Writes(t *testing.T) {
	for _, tc := range readLevel10Cases(t) {
		t.Run(tc.name, func(t *testing.T) {
			s := snapshot{o: tc.joined, actor: 1, clock: 1000}
			read := &heldRead{s.fields(), s.o.Seen()}
			number, _ := read.fields["n"].(float64)
			expect := func(s snapshot, text string, read *heldRead, want any) snapshot {
				t.Helper()
				s, err := s.write(text, read)
				must(t, err)
				s.o = causal.Join(causal.Join(s.o, tc.one), tc.other)
				if got := s.fields()["n"]; got != want {
					t.Errorf("%s gives %v, want %v", text, got, want)
				}
				return s
			}

			expect(s, `{"drop":["n"]}`, read, nil)
			expect(s, "delete", read, nil)
			expect(s, `put {"n":7}`, read, 7.0)

			// The actor continues its entry, if it has one. The held context covers only what preceded that.
			incremented := expect(s, `{"inc":{"n":100}}`, nil, number+100)
			expect(incremented, `{"drop":["n"]}`, read, 100.0)
			expect(incremented, fmt.Sprintf(`put {"b":1,"n":%v}`, number), read, number+100)
		})
	}
}
