package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// A range delete with a typed bound on an untyped field fails before it deletes a value outside the range, and succeeds
// if it meets none. The index has the rules that compare JSON numbers as text too.
func TestDeleteRange_UntypedField(t *testing.T) {
	type label string
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	cases := map[string]struct {
		values       string // the elements of each key's array, which are also its name; & separates siblings
		from, before any
		left, lacks  string
	}{
		"totals":          {"9 250 1000", nil, 50, "1000 250 9", "number"},
		"likes":           {"2 9 10 100", nil, 5.0, "10 100 2 9", "number"},
		"pointer":         {"3 9 25 100 1999", nil, big.NewInt(20), "100 1999 25 3 9", "number"},
		"after-a-match":   {`"9001" "950"`, json.Number("9000"), nil, `"950"`, "number"},
		"negative":        {"-7", -5, nil, "-7", "number"},
		"exponent":        {"1e1", nil, json.Number("9.99"), "1e1", "number"},
		"one-sibling":     {"3&250", nil, 50, "3&250", "number"},
		"offset":          {`"2026-03-01T11:00:00-05:00"`, nil, noon, `"2026-03-01T11:00:00-05:00"`, "time"},
		"fraction":        {`"2026-03-01T12:00:00.5Z"`, nil, &noon, `"2026-03-01T12:00:00.5Z"`, "time"},
		"equal-to-before": {`"2026-03-01T12:00:00+00"`, nil, noon, `"2026-03-01T12:00:00+00"`, "time"},

		"one-width":       {"10 20 49 50", 20, 50, "10 50", ""},
		"one-zone":        {`"2026-03-01T11:00:00Z" "2026-03-01T12:00:00Z"`, noon, nil, `"2026-03-01T11:00:00Z"`, ""},
		"string-bounds":   {"9 250 1000", "1", label("50"), "9", ""},
		"mixed-bounds":    {"9 250", 2, "50", "9", ""},
		"not-a-number":    {`"1st" "9th"`, nil, 50, `"9th"`, ""},
		"another-element": {"250,9", nil, 50, "", ""},
	}

	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("b")
		must.Get(admin.CreateIndexAtLevel(t.Context(), "b", "ix", formatlevel.TimeLayouts, "case", "v/*"))(t)
		must.Do(t, admin.EnsureIndex(t.Context(), "b", "ix", "case", "v/*"))
		for name, c := range cases {
			for key := range strings.FieldsSeq(c.values) {
				var siblings []string
				for elements := range strings.SplitSeq(key, "&") {
					siblings = append(siblings, fmt.Sprintf(`{"case":%q,"v":[%s]}`, name, elements))
				}
				putSiblings(t, b, name+"/"+key, siblings...)
			}

			_, err := kv.DeleteRange(t.Context(), b, request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{name}, From: c.from, Before: c.before}})
			if c.lacks == "" {
				must.Do(t, err)
			} else if !errors.Is(err, request.ErrBadParam) || !strings.Contains(err.Error(), `"v/*:`+c.lacks) {
				t.Errorf("%s: got %v, want an error that names :%s", name, err, c.lacks)
			}

			keys := must.Get(scanKeys(t, b, request.ScanOptions{Prefix: name + "/"}))(t)
			if left := strings.ReplaceAll(strings.Join(keys, " "), name+"/", ""); left != c.left {
				t.Errorf("%s: %s are left, want %s", name, left, c.left)
			}
		}
	})
}

// In a new index, a number as a bound compares JSON numbers as numbers. It still fails at a string that it would misjudge.
func TestDeleteRange_UntypedNumbers(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("b")
		must.Do(t, admin.EnsureIndex(t.Context(), "b", "ix", "case", "total"))
		for key, total := range map[string]string{"9": "9", "250": "250", "1000": "1000", "null": "null", "string": `"250"`} {
			putSiblings(t, b, key, fmt.Sprintf(`{"case":%t,"total":%s}`, key == "string", total))
		}

		below50 := func(isString bool) request.ScanOptions {
			return request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{isString}, Before: 50}}
		}
		must.Get(kv.DeleteRange(t.Context(), b, below50(false)))(t)
		if _, err := kv.DeleteRange(t.Context(), b, below50(true)); !errors.Is(err, request.ErrBadParam) {
			t.Errorf("with a string: %v, want ErrBadParam", err)
		}
		if left := must.Get(scanKeys(t, b, request.ScanOptions{Sorted: true}))(t); !slices.Equal(left, []string{"1000", "250", "null", "string"}) {
			t.Errorf("%q are left", left)
		}
	})
}

// The field @partition accepts the parts of keys, which end with a slash, in every condition.
func TestQuery_PartitionFromKeyPart(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("orders~customer")
		must.Do(t, admin.EnsureIndex(t.Context(), "orders~customer", "ix", "@partition", "status"))
		parts := []string{kv.KeyInt(7), "R%2FD/", "R%2FD2/", kv.KeyString("alice"), kv.KeyString("alice-2")}
		var keys []string
		for i, part := range parts {
			keys = append(keys, part+kv.KeyInt(1))
			putSiblings(t, b, keys[i], `{"status":"a/"}`)
		}

		expect := func(q request.Query, want []string) {
			q.Index = "ix"
			if got, err := scanKeys(t, b, request.ScanOptions{Query: &q}); err != nil || !slices.Equal(got, want) {
				t.Errorf("%+v lists %q, %v", q, got, err)
			}
		}
		for i, part := range parts {
			expect(request.Query{Equal: []any{part, "a/"}}, keys[i:i+1])
			expect(request.Query{Equal: []any{strings.TrimSuffix(part, "/")}}, keys[i:i+1])
			expect(request.Query{Prefix: part}, keys[i:i+1])
			expect(request.Query{From: part}, keys[i:])
			expect(request.Query{Before: part}, keys[:i])
		}
		expect(request.Query{Before: "/"}, nil)
		expect(request.Query{Equal: []any{"R/D"}}, nil)
	})
}

// The warning follows the values, and only its example quotes them.
func TestIndex_WarningFollowsValues(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("b")
		must.Do(t, admin.EnsureIndex(t.Context(), "b", "ix", "done", "total"))
		for _, step := range []struct{ key, value, warning, example string }{
			{"secret1", `{}`, "omitempty", `key "secret1"`},
			{"secret2", `{"done":true,"total":"950"}`, "", ""},
			{"secret3", `{"done":true}`, "", ""},
			{"secret3", `{"done":true,"total":1200}`, "", ""},
			{"secret3", `{"done":true,"Total":1}`, `later field omits 1 of 3 sampled values because field "total" is missing`, `key "secret3"`},
			{"secret3", `{"done":true,"total":"1200"}`, `index "total:number"`, ""},
		} {
			putSiblings(t, b, step.key, step.value)
			got := must.Get(admin.Indexes(t.Context(), "b"))(t)[0]
			hasWarning := strings.Contains(got.Warning, step.warning) && (got.Warning == "") == (step.warning == "")
			if !hasWarning || strings.Contains(got.Warning, "secret") || got.Example != step.example {
				t.Errorf("after %s: %+v", step.value, got)
			}
		}
	})
}

// A value for @partition that finds nothing only because the keys encode it is an error. A partition key without matches
// or without keys is not.
func TestQuery_UnencodedPartition(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("readings~device")
		must.Do(t, admin.EnsureIndex(t.Context(), "readings~device", "ix", "@partition", "status"))
		for _, part := range []string{kv.KeyString("d1"), kv.KeyInt(17), kv.KeyInt(-4), kv.KeyString("both"), "both/"} {
			putSiblings(t, b, part+"1", `{"status":"ok"}`)
		}

		for value, function := range map[any]string{
			"d1": "kv.KeyString", 17: "kv.KeyInt", -4: "kv.KeyInt",
			"d2": "", 18: "", "both": "", "d1!": "", kv.KeyString("d1"): "",
		} {
			keys, err := scanKeys(t, b, request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{value, "failed"}}})
			isRight := err == nil
			if function != "" {
				isRight = errors.Is(err, request.ErrBadParam) && strings.Contains(err.Error(), function)
			}
			if !isRight || keys != nil {
				t.Errorf("%v lists %q, %v; want nothing, and an error that names %q", value, keys, err, function)
			}
		}
	})
}

// A bound that is only a sort key deletes nothing, in any bucket. A whole key is accepted even if it excludes no key.
func TestDeleteRange_SortKeyAsBound(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, _ indexAdmin, create func(string) kv.Bucket) {
		for _, name := range []string{"orders", "orders~customer"} {
			b := create(name)
			for _, key := range []string{"17/2024", "17/2026", "d1/2024", "d1/2026", "17#2026"} {
				putSiblings(t, b, key, "v")
			}

			for _, o := range []request.ScanOptions{
				{Prefix: "17/", Before: "2025"},
				{Prefix: "d1/", From: "2025"},
				{Prefix: "17/20", From: "17/2025", Before: "2027"},
				{Prefix: "17#", Before: "2025"},
			} {
				if n, err := kv.DeleteRange(t.Context(), b, o); n != 0 || !errors.Is(err, request.ErrBadParam) {
					t.Errorf("%s: %+v has deleted %d keys, %v", name, o, n, err)
				}
			}

			for _, o := range []request.ScanOptions{
				{Prefix: "17/", Before: "17/2025"},
				{Prefix: "d1/2024", From: "d1/2000", Before: "d1/2025"},
				{Prefix: "d1/", Before: "2025"}, // excludes every key
			} {
				must.Get(kv.DeleteRange(t.Context(), b, o))(t)
			}
			if left := must.Get(scanKeys(t, b, request.ScanOptions{Sorted: true}))(t); !slices.Equal(left, []string{"17#2026", "17/2026", "d1/2026"}) {
				t.Errorf("%s: %q are left", name, left)
			}
		}
	})
}
