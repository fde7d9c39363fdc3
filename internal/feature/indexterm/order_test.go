package indexterm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func latestIndexOf(fields ...string) *Index {
	return Parse(ring.Era{}, ring.Index{Fields: fields, Level: formatlevel.NumberSpellings})
}

// For every pair of bounds, Between leaves exactly the entries that Compare puts between them. That includes entries that
// differ only in their heads, and keys that are adjacent as strings.
func TestSelection_Between(t *testing.T) {
	ix := latestIndexOf("a/*", "b", "c")
	var entries []string
	for _, key := range []string{"k", "k\x00", "l"} {
		for _, rest := range []string{`"b":1,"c":5`, `"b":"1","c":5`, `"b":1,"c":"x"`, `"b":"1"`} {
			entries = append(entries, ix.Entries(key, objectOf(`{"a":[42,"42"],`+rest+`}`))...)
		}
	}
	bounds := append(slices.Clone(entries), "")

	for _, isReverse := range []bool{false, true} {
		merged := must.Get(ix.Select([]string{"42", "1"}, Range{Reverse: isReverse}))(t)
		for _, s := range []Selection{merged, merged.InStoredOrder()} {
			for _, after := range bounds {
				for _, before := range bounds {
					checkBetween(t, s, entries, after, before)
				}
			}
		}
	}
}

func checkBetween(t *testing.T, s Selection, entries []string, after, before string) {
	t.Helper()
	var parts []Range
	for _, r := range s.Ranges {
		if part := s.Between(r, after, before); !part.IsEmpty() {
			parts = append(parts, part)
		}
	}

	for _, entry := range entries {
		want := (after == "" || s.Compare(after, entry) < 0) && (before == "" || s.CompareBytes([]byte(entry), []byte(before)) < 0)
		if got := slices.ContainsFunc(parts, func(r Range) bool { return r.contains(entry) }); got != want {
			t.Fatalf("%#v: is %q between %q and %q? got %t", s, entry, after, before, got)
		}
	}
}

// The number of ranges depends on the number of fields, but not on the spellings that the values have.
func TestSelect_BoundedRanges(t *testing.T) {
	ix := latestIndexOf("a", "b", "c", "d")
	equal := must.Get(ix.Select([]string{"1", "2.0", "3e0", "4"}, Range{}))(t)
	prefix := must.Get(ix.Select([]string{"1", "2.0", "3e0"}, Range{Prefix: "4"}))(t)
	if len(equal.Ranges) != 16 || len(prefix.Ranges) != 8*(maxIntegerDigits+3) {
		t.Errorf("%d ranges for four equalities, and %d with a prefix", len(equal.Ranges), len(prefix.Ranges))
	}
}

// A condition matches a JSON number by its exact value, and a string by its bytes.
func TestSelect_NumberSpellings(t *testing.T) {
	values := strings.Fields(`42 42.0 4.2e1 420E-1 "42" "42.0" "042" 42.5 421 -42.0 0.042 4.2e-2 0 -0.0 9007199254740993 9007199254740992 9007199254740993.0`)
	ix := latestIndexOf("v")
	for condition, want := range map[string]string{
		"eq=42":               `42 42.0 4.2e1 420E-1 "42"`,
		"eq=42.0":             `42 42.0 4.2e1 420E-1 "42.0"`,
		"eq=042":              `"042"`,
		"eq=42.":              ``,
		"eq=-0":               `0 -0.0`,
		"eq=9007199254740993": `9007199254740993 9007199254740993.0`,
		"prefix=42":           `42 42.0 4.2e1 420E-1 "42" "42.0" 42.5 421`,
		"prefix=42.0":         `42 42.0 4.2e1 420E-1 "42.0"`,
		"prefix=420":          ``,
		"prefix=4.2":          ``,
		"prefix=-4":           `-42.0`,
		"prefix=0.04":         `0.042 4.2e-2`,
		"prefix=0.00":         `0 -0.0`,
	} {
		kind, text, _ := strings.Cut(condition, "=")
		equal, next := []string{text}, Range{}
		if kind == "prefix" {
			equal, next = nil, Range{Prefix: text}
		}

		s := must.Get(ix.Select(equal, next))(t)
		got := slices.DeleteFunc(slices.Clone(values), func(value string) bool {
			return ix.FirstEntry(s, "k", fmt.Appendf(nil, `{"v":%s}`, value)) == ""
		})
		if strings.Join(got, " ") != want {
			t.Errorf("%s selects %s, want %s", condition, got, want)
		}
	}
}
