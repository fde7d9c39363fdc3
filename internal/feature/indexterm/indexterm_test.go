package indexterm

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/big"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

var update = flag.Bool("update", false, "rewrite testdata/entries.txt")

func indexOf(fields ...string) *Index {
	return Parse(ring.Era{Number: 1, Random: 2}, ring.Index{Bucket: "b", Name: "ix", Fields: fields, Generation: 3})
}

func objectOf(value string) *causal.Object {
	return &causal.Object{Policy: causal.LWW, Siblings: []causal.Sibling{{Value: []byte(value)}}}
}

// Entries are stored, so they must not change, even with a new version of time.Parse or encoding/json.
func TestEntries_Golden(t *testing.T) {
	got := fmt.Appendf(nil, "ID %x\n", indexOf("v").ID)
	for _, c := range []struct{ fields, values string }{
		{"v", `""|"a"|"\u0000\u0001\u0002\u0003"|"\u00e9\"\\"|"\ud83d"|1.50|true|null|[1]|{}|1,"\u0076":2|"` + strings.Repeat("x", 257) + `"`},
		{"v:number", `0|-0.0|1|10|1E+1|"010"|".5"|-1|-1.5|1e-7|18446744073709551615|1e2047|1e2048|"+1"|"0x1"|"1e"|"NaN"|""|true`},
		{"v:time", `"2026-12-20"|"2026-12-20T00:00:00Z"|"2026-12-20t02:00:00+02:00"|"2026-12-20 00:00:00.50"|"2026-12-20T00:00:00,1234567891Z"`},
		{"v:time", `"0000-01-01T00:00:00+23:59"|"9999-12-31T23:59:59Z"|"2026-12-20T1:00:00Z"|"2026-12-20T00:00:00+24:00"|"2016-12-31T23:59:60Z"|"2026-02-30"|1797724800`},
		{"v/*", `["b","a","b",null,[1]]|{"x":1,"y":2}|[]|"a"`},
		{"@partition v/a~1b~0 v/c/*/d:number", `{"a/b~":"x","c":[{"d":2},{"d":1},{}]}|{"c":[{"d":2}]}`},
	} {
		for value := range strings.SplitSeq(c.values, "|") {
			entries := indexOf(strings.Fields(c.fields)...).Entries("p/k", objectOf(`{"v":`+value+`}`))
			got = fmt.Appendf(got, "%s\t%s\t%+q\n", c.fields, value, entries)
		}
	}

	for _, c := range []struct{ fields, values string }{
		{"v", `""|"a"|"10"|10|1e1|-1.5|0|1e2048|true|null`},
		{"v/a v/b v/c/*:number", `{"b":1}|{"a":"x"}|{"a":"x","b":"","c":[]}|{"a":"x","b":null,"c":["y"]}|{"a":1,"b":[],"c":[2,"y"]}`},
		{"@partition v/a v/b:time", `{}|{"a":1}`},
	} {
		index := Parse(ring.Era{}, ring.Index{Fields: strings.Fields(c.fields), Level: formatlevel.CompleteIndexes})
		for value := range strings.SplitSeq(c.values, "|") {
			got = fmt.Appendf(got, "level 11: %s\t%s\t%+q\n", c.fields, value, index.Entries("p/k", objectOf(`{"v":`+value+`}`)))
		}
	}

	index := Parse(ring.Era{}, ring.Index{Fields: []string{"v"}, Level: formatlevel.NumberSpellings})
	for value := range strings.SplitSeq(`"10"|"10.0"|10|10.0|1E+1|-1.50|0|-0.0|9007199254740993|1e2048|true`, "|") {
		got = fmt.Appendf(got, "level 12: v\t%s\t%+q\n", value, index.Entries("p/k", objectOf(`{"v":`+value+`}`)))
	}

	const path = "testdata/entries.txt"
	if *update {
		must.Do(t, os.WriteFile(path, got, 0o600))
	}
	if diff := cmp.Diff(string(must.Get(os.ReadFile(path))(t)), string(got)); diff != "" {
		t.Errorf("the stored format has changed (-want +got):\n%s", diff)
	}
}

func TestEncodeNumber_Order(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	draw := func() (component string, exact *big.Rat) {
		text := pick("", "-") + pick("0", "1", "10", "15", "99", fmt.Sprint(rng.Uint64())) + pick("", ".0", ".5", ".05", ".500") + pick("", "e1", "E+2", "e-1", "e300")
		component, _ = encodeNumber(text)
		exact, _ = new(big.Rat).SetString(text)
		return component + componentEnd, exact
	}

	for range 20_000 {
		a, x := draw()
		b, y := draw()
		if strings.Compare(a, b) != x.Cmp(y) {
			t.Fatalf("%v and %v are encoded as %q and %q", x, y, a, b)
		}
	}
}

// An object overflows at 1 MiB of distinct entries, and the rest of it is not encoded.
func TestEntries_Overflow(t *testing.T) {
	ix := indexOf("*")
	key := strings.Repeat("k", 1016) // each entry has 1 KiB
	array := func(n int) *causal.Object {
		value := []byte("[100000")
		for i := range n {
			value = fmt.Appendf(value, ",%d", 100_000+i)
		}
		return objectOf(string(value) + "]")
	}

	if got := ix.Entries(key, array(1024)); len(got) != 1024 {
		t.Errorf("%d entries at the limit", len(got))
	}
	if got := ix.Entries(key, array(1025)); !slices.Equal(got, []string{OverflowPrefix + key}) {
		t.Errorf("%d entries above the limit", len(got))
	}
	huge := array(100_000)
	if allocs := testing.AllocsPerRun(1, func() { ix.Entries(key, huge) }); allocs > 10_000 {
		t.Errorf("%v allocations for a huge array", allocs)
	}
}

// Any bytes have well-formed entries. In JSON, the index finds what encoding/json does, and a query finds it there.
func FuzzEntries(f *testing.F) {
	for _, seed := range []string{`{"a":[{"b":"x\\"},{"b":"\"],\u0001"}, {"b" : 1e3 ,"b":true}]}`, ` {"x":{"a":1},"\u0061":[{"b":"2026-12-20"},{"b":""}]} `, `{"a":[{"b":"`, `{"a"}]`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, field := range []string{"a/*/b", "*/*/b:number", "*/*/b:time"} {
			for _, entry := range indexOf(field).Entries("k\x00", objectOf(value)) {
				if KeyOf(entry) != "k\x00" || len(entry) > MaxEntry {
					t.Fatalf("%s has the entry %q", field, entry)
				}
			}
		}

		var root map[string]any
		decoder := json.NewDecoder(strings.NewReader(value))
		decoder.UseNumber()
		if !utf8.ValidString(value) || !json.Valid([]byte(value)) || decoder.Decode(&root) != nil {
			return
		}
		elements, isArray := root["a"].([]any)
		if !isArray {
			return
		}

		ix := indexOf("a/*/b")
		var want []string
		for _, element := range elements {
			object, _ := element.(map[string]any) // any other element has no fields
			switch b := object["b"].(type) {
			case string, json.Number, bool:
				r, err := ix.Select([]string{fmt.Sprint(b)}, Range{})
				if err != nil { // too long
					return
				}
				want = append(want, ix.FirstEntry(r, "k", []byte(value)))
			}
		}
		slices.Sort(want)
		if got := ix.Entries("k", objectOf(value)); !slices.Equal(got, slices.Compact(want)) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func BenchmarkEntries(b *testing.B) {
	ix := indexOf("status", "created:time")
	o := objectOf(`{"status":"paid","created":"2026-12-20T09:00:00Z","lines":[` + strings.Repeat(`{"item":"apple-1234","quantity":2,"price":19.99},`, 19) + `0]}`)
	b.ReportAllocs()
	for b.Loop() {
		ix.Entries("k", o)
	}
}
