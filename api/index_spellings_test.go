package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// An import from CSV has stored a customer's number as a string, and programs have then written it as a number. The latest
// order is still the last, in an existing index as in a new one, which also finds the number's other spellings.
func TestQuery_NumberInSeveralSpellings(t *testing.T) {
	withNodeAndClient(t, func(t *testing.T, admin indexAdmin, create func(string) kv.Bucket) {
		b := create("b")
		must.Get(admin.CreateIndexAtLevel(t.Context(), "b", "existing", formatlevel.CompleteIndexes, "customer", "created:time"))(t)
		for _, name := range []string{"existing", "new"} {
			must.Do(t, admin.EnsureIndex(t.Context(), "b", name, "customer", "created:time"))
		}
		for _, order := range []struct{ key, customer, created string }{
			{"o1", `"42"`, "2025-03-01"},
			{"float", "42.0", "2025-04-01"},
			{"o2", `"42"`, "2025-06-01"},
			{"exponent", "4.2e1", "2025-07-01"},
			{"o3", "42", "2026-12-01"},
			{"other-string", `"42.0"`, "2026-12-02"},
		} {
			putSiblings(t, b, order.key, fmt.Sprintf(`{"customer":%s,"created":%q}`, order.customer, order.created))
		}

		expect := func(o request.ScanOptions, want string) {
			t.Helper()
			var keys []string
			for e, err := range b.Scan(t.Context(), o) {
				must.Do(t, err)
				keys = append(keys, e.Key)
			}
			if got := strings.Join(keys, " "); got != want {
				t.Errorf("%+v, reverse %t: got %q, want %q", *o.Query, o.Reverse, got, want)
			}
		}
		for name, all := range map[string]string{"existing": "o1 o2 o3", "new": "o1 float o2 exponent o3"} {
			customer := &request.Query{Index: name, Equal: []any{42}}
			expect(request.ScanOptions{Query: customer}, all)
			expect(request.ScanOptions{Query: customer, Reverse: true, Limit: 1}, "o3")

			page := new(request.ScanPage)
			expect(request.ScanOptions{Query: customer, Limit: 1, Page: page}, "o1")
			expect(request.ScanOptions{Query: customer, Cursor: page.Cursor}, strings.TrimPrefix(all, "o1 "))
		}

		for _, index := range must.Get(admin.Indexes(t.Context(), "b"))(t) {
			if index.Outdated || index.Warning != "" {
				t.Errorf("index %s advises a change: %+v", index.Name, index)
			}
		}
	})
}
