package scan_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// setFormat sets the cluster's format level.
func setFormat(t *testing.T, c *nodetest.Cluster, format int) {
	t.Helper()
	must.Get(c.Nodes[0].Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		next := state.Clone()
		next.Version++
		next.Format = format
		return next.Seal()
	}))(t)
	time.Sleep(time.Second)
}

// putOrders stores the orders o1, o2 and so on, each a day after the last, with the given JSON as their customers.
func putOrders(t *testing.T, n *nodetest.Node, customers ...string) {
	t.Helper()
	for i, customer := range customers {
		value := fmt.Appendf(nil, `{"customer":%s,"created":"2026-03-%02d"}`, customer, i+1)
		must.Get(n.Put(t.Context(), "b", fmt.Sprint("o", i+1), value, request.WriteOptions{W: request.All}))(t)
	}
}

// listAfter returns the keys that follow a cursor, in pages of one key, and the cursor of the first.
func listAfter(t *testing.T, nodes []*nodetest.Node, o request.ScanOptions, cursor string) (keys, first string, err error) {
	t.Helper()
	var listed []string
	o.Limit = 1
	o.Page = &request.ScanPage{Cursor: cursor, More: true}
	for i := 0; o.Page.More; i++ {
		o.Cursor = o.Page.Cursor
		for e, err := range nodes[i%len(nodes)].Scan(t.Context(), "b", o) {
			if err != nil {
				return "", "", err
			}
			listed = append(listed, e.Key)
			first = cmp.Or(first, e.Cursor)
		}
	}
	return strings.Join(listed, " "), first, nil
}

// Until the level rises, a query has the order of the previous release, which may serve any of its pages. A cursor keeps
// its order afterwards, while new queries of the same index are merged. Only a new index finds 42.0.
func TestQuery_SpellingsAcrossRise(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
		o := request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{42}}}
		expect := func(cursor, want string) (first string) {
			t.Helper()
			got, first, err := listAfter(t, p, o, cursor)
			if err != nil || got != want {
				t.Errorf("after the cursor %q: got %q and %v, want %q", cursor, got, err, want)
			}
			return first
		}

		setFormat(t, c, ring.MinLevel)
		createIndex(t, c, "customer", "created:time")
		putOrders(t, p[0], `"42"`, "42", `"42"`, "42", "42.0")
		storedCursor := expect("", "o2 o4 o1 o3")

		setFormat(t, c, ring.Level)
		expect(storedCursor, "o4 o1 o3")
		mergedCursor := expect("", "o1 o2 o3 o4")
		expect(mergedCursor, "o2 o3 o4")
		if index := must.Get(p[0].Index(t.Context(), "b", "ix"))(t); index.Level != formatlevel.CompleteIndexes || index.Outdated || index.Warning != "" {
			t.Errorf("the index from before the rise is %+v", index)
		}

		// A node that has yet to learn of the rise must not continue the cursor in the other order.
		setFormat(t, c, ring.MinLevel)
		if _, _, err := listAfter(t, p, o, mergedCursor); !errors.Is(err, request.ErrNotReady) {
			t.Errorf("a merged cursor below its level: got %v, want ErrNotReady", err)
		}

		// The numbers in a new index have other entries, so no cursor of the old one fits, even without an equality.
		setFormat(t, c, ring.Level)
		all := request.ScanOptions{Query: &request.Query{Index: "ix"}}
		_, oldCursor, err := listAfter(t, p, all, "")
		must.Do(t, errors.Join(err, p[0].DropIndex(t.Context(), "b", "ix", 0)))
		createIndex(t, c, "customer", "created:time")
		expect("", "o1 o2 o3 o4 o5")
		if _, _, err := listAfter(t, p, all, oldCursor); !errors.Is(err, request.ErrBadParam) {
			t.Errorf("a cursor of the old index: got %v, want ErrBadParam", err)
		}
	})
}

// The values that have too many entries to index are merged into the same order as the others.
func TestQuery_SpellingsWithOverflows(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
		var numbers strings.Builder
		for n := range 1100 {
			fmt.Fprint(&numbers, ",", 100+n)
		}
		filler := numbers.String()

		var keys []string
		for i, elements := range []string{`"42"` + filler, "42", `"42"`, "42.0" + filler, `"42",42`, `"42"` + filler, "42"} {
			keys = append(keys, fmt.Sprintf("%-1000d", 9-i))
			value := fmt.Appendf(nil, `{"customers":[%s],"rank":%d}`, elements, i)
			must.Get(p[0].Put(t.Context(), "b", keys[i], value, request.WriteOptions{W: request.All}))(t)
		}
		createIndex(t, c, "customers/*", "rank")

		for _, isReverse := range []bool{false, true} {
			for _, pageSize := range []int{1, 3} {
				o := request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{42}}, Reverse: isReverse}
				if got := must.Get(queryPages(t, p, o, pageSize))(t); !slices.Equal(got, keys) {
					t.Errorf("pages of %d: got %.1q, want %.1q", pageSize, got, keys)
				}
			}
			slices.Reverse(keys)
		}
	})
}
