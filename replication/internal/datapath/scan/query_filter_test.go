package scan_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// fieldValues are the JSON values of the records' fields. The empty string stands for a missing field.
var fieldValues = []string{
	"", "", "null", "[]", "{}", "true", `""`, `"open"`, `"10"`, `"9"`, `"10a"`, `"2026-03-01"`, `"2026-04-01"`,
	"0", "9", "10", "10", "10.0", "1e1", "100", "1042", "109.5", "11", "-1", "-10", "0.105", "10e-3", "10e30", "18446744073709551615",
}

// spelledValues are so few that several records, and several elements of an array, have one number in different spellings.
var spelledValues = []string{"", "10", `"10"`, "10.0", `"10.0"`, "1e1", "9", `"9"`, `"2026-03-01"`, `"2026-04-01"`}

// fieldKey is what a query can tell of a field's value, in a form that is independent of the encoding of entries.
type fieldKey struct {
	isPresent bool
	number    *big.Rat // nil unless it is compared as a number
	text      string
}

func (a fieldKey) compare(b fieldKey) int {
	switch {
	case a.number != nil && b.number != nil:
		return cmp.Or(a.number.Cmp(b.number), strings.Compare(a.text, b.text))
	case a.rank() != b.rank():
		return cmp.Compare(a.rank(), b.rank())
	}
	return strings.Compare(a.text, b.text)
}

// rank orders absent values, numbers and strings.
func (a fieldKey) rank() int {
	switch {
	case !a.isPresent:
		return 0
	case a.number != nil:
		return 1
	}
	return 2
}

func parseRat(text string) *big.Rat {
	number, _ := new(big.Rat).SetString(text) // nil if it is no number
	return number
}

// filterIndex is the specification of an index: what a filter over all records selects.
type filterIndex struct {
	fields []string
	level  int
}

// keyOf interprets a JSON value as the field at a position does.
func (ix filterIndex) keyOf(position int, value string) fieldKey {
	if value == "" || strings.ContainsAny(value[:1], "n[{") {
		return fieldKey{}
	}

	text := strings.Trim(value, `"`)
	switch _, kind, _ := strings.Cut(ix.fields[position], ":"); {
	case kind == "number":
		return fieldKey{isPresent: parseRat(text) != nil, number: parseRat(text)}
	case kind == "time" && !strings.HasPrefix(text, "2026-"):
		return fieldKey{}
	case kind == "" && text == value && ix.level >= formatlevel.NumberSpellings && parseRat(text) != nil:
		return fieldKey{true, parseRat(text), parseRat(text).FloatString(32)} // more decimals than any prefix has
	case kind == "" && text == value && ix.level >= formatlevel.CompleteIndexes:
		return fieldKey{true, parseRat(text), text}
	}
	return fieldKey{true, nil, text}
}

// matches reports whether the query selects a combination of field values.
func (ix filterIndex) matches(q *request.Query, term []fieldKey) bool {
	isComplete := !slices.ContainsFunc(term, func(k fieldKey) bool { return !k.isPresent })
	if !term[0].isPresent || !isComplete && ix.level < formatlevel.CompleteIndexes {
		return false
	}

	for i, value := range q.Equal {
		want := ix.keyOf(i, fmt.Sprintf("%q", value))
		if text := fmt.Sprint(value); term[i].number != nil && parseRat(text) != nil {
			want = ix.keyOf(i, text)
		}
		if !term[i].isPresent || term[i].compare(want) != 0 {
			return false
		}
	}

	from, before := fmt.Sprint(q.From), fmt.Sprint(q.Before)
	if q.Prefix+from+before == "" {
		return true
	}
	next := term[len(q.Equal)]
	if !next.isPresent || !strings.HasPrefix(next.text, q.Prefix) {
		return false
	}
	if next.number == nil {
		return next.text >= from && (before == "" || next.text < before)
	}
	isFromMet := from == "" || parseRat(from) != nil && next.number.Cmp(parseRat(from)) >= 0
	return isFromMet && (before == "" || parseRat(before) != nil && next.number.Cmp(parseRat(before)) < 0)
}

// termsOf returns the combinations of a record's field values. A wildcard has one for each element of its type.
func (ix filterIndex) termsOf(t *testing.T, value []byte) [][]fieldKey {
	t.Helper()
	var record map[string]json.RawMessage
	must.Do(t, json.Unmarshal(value, &record))

	terms := [][]fieldKey{nil}
	for i, field := range ix.fields {
		values := []json.RawMessage{record[field[:1]]}
		if strings.Contains(field, "*") {
			values = nil
			must.Do(t, json.Unmarshal(record[field[:1]], &values))
		}

		var keys []fieldKey
		for _, value := range values {
			if key := ix.keyOf(i, string(value)); key.isPresent {
				keys = append(keys, key)
			}
		}
		if keys == nil {
			keys = []fieldKey{{}}
		}

		var longer [][]fieldKey
		for _, term := range terms {
			for _, key := range keys {
				longer = append(longer, append(slices.Clone(term), key))
			}
		}
		terms = longer
	}
	return terms
}

// filter returns the keys of the records that match, each at its first matching term. From the cluster's format level
// NumberSpellings on, the fields that the query has fixed do not affect the order.
func (ix filterIndex) filter(t *testing.T, records []request.Entry, o request.ScanOptions, format int) (keys []string) {
	t.Helper()
	ignored := 0
	if format >= formatlevel.NumberSpellings {
		ignored = len(o.Query.Equal)
	}

	var rows [][]fieldKey
	for _, record := range records {
		for _, term := range ix.termsOf(t, record.Value.Latest()) {
			if ix.matches(o.Query, term) {
				rows = append(rows, append(term[ignored:], fieldKey{text: record.Key}))
			}
		}
	}

	slices.SortFunc(rows, func(a, b []fieldKey) int { return slices.CompareFunc(a, b, fieldKey.compare) })
	if o.Reverse {
		slices.Reverse(rows)
	}
	for _, row := range rows {
		if key := row[len(row)-1].text; !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// drawQuery returns a valid query with string conditions, as HTTP sends them.
func (ix filterIndex) drawQuery(rng *rand.Rand, values []string, name string) *request.Query {
	drawText := func(position int) string {
		for {
			if value := values[rng.IntN(len(values))]; ix.keyOf(position, value).isPresent {
				return strings.Trim(value, `"`)
			}
		}
	}

	q := &request.Query{Index: name, From: "", Before: ""}
	for i := range rng.IntN(len(ix.fields) + 1) {
		q.Equal = append(q.Equal, drawText(i))
	}
	next := len(q.Equal)
	if next == len(ix.fields) {
		return q
	}

	if rng.IntN(3) == 0 {
		q.From = drawText(next)
	}
	if rng.IntN(3) == 0 {
		q.Before = drawText(next)
	}
	if rng.IntN(3) == 0 && !strings.Contains(ix.fields[next], ":") {
		text := drawText(next)
		q.Prefix = text[:rng.IntN(len(text)+1)]
	}
	return q
}

// drawRecord returns a record with the fields a and b, and the array c.
func drawRecord(rng *rand.Rand, values []string) []byte {
	var fields, elements []string
	for _, name := range []string{"a", "b"} {
		if value := values[rng.IntN(len(values))]; value != "" {
			fields = append(fields, fmt.Sprintf("%q:%s", name, value))
		}
	}
	for range rng.IntN(4) {
		elements = append(elements, cmp.Or(values[rng.IntN(len(values))], "null"))
	}
	return fmt.Appendf(nil, "{%s}", strings.Join(append(fields, `"c":[`+strings.Join(elements, ",")+"]"), ","))
}

// Every query equals a filter over a scan, for records with missing, null and mistyped fields, under the rules of each
// level, and in pages that different nodes serve.
func TestQuery_EqualsFilterOverScan(t *testing.T) {
	indexesAt := func(level int) []filterIndex {
		return []filterIndex{
			{[]string{"a"}, level},
			{[]string{"a", "b", "c/*"}, level},
			{[]string{"a", "b:number"}, level},
			{[]string{"c/*", "b:time", "a"}, level},
			{[]string{"a:number", "c/*:number"}, level},
			{[]string{"a", "b", "c/*"}, formatlevel.CompleteIndexes},
			{[]string{"a", "b"}, formatlevel.TimeLayouts},
			{[]string{"c/*", "b:number"}, formatlevel.TimeLayouts},
		}
	}

	for _, c := range []struct {
		name          string
		values        []string
		format, level int // of the cluster, and of most indexes
		queries       int
	}{
		{"all values", fieldValues, ring.Level, formatlevel.NumberSpellings, 300 + seeds.Count(t, 3000)},
		{"spellings", spelledValues, ring.Level, formatlevel.NumberSpellings, seeds.Count(t, 1000)},
		{"spellings in existing indexes", spelledValues, ring.Level, formatlevel.CompleteIndexes, seeds.Count(t, 1000)},
		{"before the rise", slices.Concat(fieldValues, spelledValues), ring.MinLevel, formatlevel.CompleteIndexes, seeds.Count(t, 1500)},
	} {
		t.Run(c.name, func(t *testing.T) { compareQueriesWithFilter(t, c.format, indexesAt(c.level), c.values, c.queries) })
	}
}

func compareQueriesWithFilter(t *testing.T, format int, indexes []filterIndex, values []string, queries int) {
	t.Helper()
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		setFormat(t, c, format)
		seed := seeds.Next(t)
		t.Logf("seed %d", seed)
		rng := rand.New(rand.NewPCG(seed, 11))
		n := c.Nodes[0]

		// Half of the writes precede the build, and many of the others overwrite a key.
		const writes = 160
		must.Get(n.CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicyLWW}))(t)
		for i := range writes {
			if i == writes/2 {
				for j, ix := range indexes {
					must.Get(n.CreateIndexAtLevel(t.Context(), "b", fmt.Sprint(j), ix.level, ix.fields...))(t)
				}
			}
			must.Get(n.Put(t.Context(), "b", fmt.Sprint("k", rng.IntN(writes)), drawRecord(rng, values), request.WriteOptions{W: request.All}))(t)
		}
		time.Sleep(10 * time.Second)

		var records []request.Entry
		for entry, err := range n.Scan(t.Context(), "b", request.ScanOptions{Values: true}) {
			must.Do(t, err)
			records = append(records, entry)
		}

		listed := 0
		for range queries {
			i := rng.IntN(len(indexes))
			o := request.ScanOptions{Query: indexes[i].drawQuery(rng, values, fmt.Sprint(i)), Reverse: rng.IntN(2) == 0}
			got := must.Get(queryPages(t, c.Nodes, o, 1+rng.IntN(60)))(t)
			if want := indexes[i].filter(t, records, o, format); !slices.Equal(got, want) {
				t.Fatalf("%v, %+v, reverse %t:\ngot  %v\nwant %v", indexes[i], *o.Query, o.Reverse, got, want)
			}
			listed += len(got)
		}
		t.Logf("%d queries of %d records listed %d keys", queries, len(records), listed)
	})
}
