//go:build unix && long

package cluster_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// An index of the previous release keeps its results and its cursors in a mixed cluster, after a rollback, after the level
// has risen, and through a restore, even if it is outdated. So does one that is created before the level rises.
func TestUpgrade_IndexesKeepRules(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	runThrough := func(binary string, n *cluster.Node, command string) string {
		t.Helper()
		return c.run(binary, append(strings.Fields(command), "--url", n.URL, "--pinned")...)
	}

	// listOpen returns the keys of the open orders after a cursor, and the cursor of the first.
	listOpen := func(n *cluster.Node, bucket, index, cursor string) (keys, first string) {
		t.Helper()
		o := request.ScanOptions{Query: &request.Query{Index: index, Equal: []any{"open"}}, Cursor: cursor, R: request.All}
		for entry, err := range c.client(n).Bucket(bucket).Scan(t.Context(), o) {
			must.Do(t, err)
			keys += entry.Key + " "
			if first == "" {
				first = entry.Cursor
			}
		}
		return keys, first
	}

	backup := filepath.Join(t.TempDir(), "backup")
	runThrough(c.previous, n1, `put nine {"status":"open","total":9} -b orders --w all`)
	runThrough(c.previous, n1, `put ten {"status":"open","total":10} -b orders --w all`)
	runThrough(c.previous, n1, `put none {"status":"open"} -b orders --w all`)
	runThrough(c.previous, n1, fmt.Sprint("index create outdated status total -b orders --level ", formatlevel.TimeLayouts))
	runThrough(c.previous, n1, "index create complete status total -b orders")
	runThrough(c.previous, n1, "backup "+backup+" --bucket orders")

	// An outdated index omits the order without a total, and sorts the others as text.
	const completeKeys = "none nine ten "
	wantKeys := map[string]string{"outdated": "ten nine ", "complete": completeKeys, "mixed": completeKeys, "final": completeKeys}
	cursors := map[string]string{}
	for _, index := range []string{"outdated", "complete"} {
		_, cursors[index] = listOpen(n1, "orders", index, "")
	}

	expectRules := func(stage, bucket string, indexes ...string) {
		t.Helper()
		for _, n := range c.Nodes() {
			for _, index := range indexes {
				if keys, _ := listOpen(n, bucket, index, ""); keys != wantKeys[index] {
					t.Errorf("%s: through %s, index %s of %s lists %q", stage, n.Name, index, bucket, keys)
				}
			}
			for index, cursor := range cursors {
				_, want, _ := strings.Cut(wantKeys[index], " ")
				if keys, _ := listOpen(n, "orders", index, cursor); keys != want {
					t.Errorf("%s: through %s, the cursor of index %s continues with %q", stage, n.Name, index, keys)
				}
			}
		}
	}

	c.roll(c.current, n1, n2)
	runThrough(c.current, n1, "index create mixed status total -b orders")
	runThrough(c.current, n1, "restore "+backup+" --bucket orders --as through-new")
	runThrough(c.current, n3, "restore "+backup+" --bucket orders --as through-old")
	expectRules("mixed", "orders", "outdated", "complete", "mixed")
	expectRules("mixed", "through-old", "outdated", "complete")

	c.roll(c.previous, n1, n2)
	expectRules("rolled back", "orders", "mixed")
	expectRules("rolled back", "through-new", "outdated", "complete")

	c.roll(c.current, n1, n2, n3)
	c.awaitRollbackPeriod()
	c.run(c.current, "upgrade", "finalize")
	c.awaitLevel(ring.Level, c.Nodes()...)
	runThrough(c.current, n1, "restore "+backup+" --bucket orders --as restored")
	runThrough(c.current, n1, "index create final status total -b orders")
	expectRules("final", "orders", "outdated", "complete", "mixed", "final")
	expectRules("final", "restored", "outdated", "complete")

	// The rise outdates no further index.
	if out := runThrough(c.current, n1, "index list -b orders"); strings.Count(out, "keeps the rules of") != 1 || !strings.Contains(out, "outdated in orders") {
		t.Errorf("want the advice to rebuild only the outdated index:\n%s", out)
	}
}

// A query for a number with several spellings lists each key once while both releases coordinate and serve its pages, and
// after a rollback. Once the level has risen, the same index lists them in the order of its next field.
func TestUpgrade_NumberSpellings(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	put := func(rank int, customer string) {
		t.Helper()
		c.run(c.previous, "put", fmt.Sprint("o", rank), fmt.Sprintf(`{"customer":%s,"rank":%d}`, customer, rank), "-b", "orders", "--w", "all")
	}

	// expect reads pages of one key from the nodes in turn, and returns the cursor of the first.
	expect := func(stage, index, cursor, want string) (first string) {
		t.Helper()
		var keys []string
		page := &request.ScanPage{Cursor: cursor, More: true}
		for i := 0; page.More; i++ {
			o := request.ScanOptions{Query: &request.Query{Index: index, Equal: []any{42}}, Cursor: page.Cursor, Limit: 1, Page: page, R: request.All}
			for entry, err := range c.client(c.Nodes()[i%3]).Bucket("orders").Scan(t.Context(), o) {
				must.Do(t, err)
				keys = append(keys, entry.Key)
				first = cmp.Or(first, entry.Cursor)
			}
		}
		if got := strings.Join(keys, " "); got != want {
			t.Errorf("%s: index %s lists %q, want %q", stage, index, got, want)
		}
		return first
	}

	for i, customer := range []string{`"42"`, "42", `"42"`, "42", "42.0"} {
		put(i+1, customer)
	}
	c.roll(c.current, n1, n2)
	c.run(c.current, "index", "create", "mixed", "customer", "rank", "-b", "orders", "--url", n1.URL, "--pinned")
	expect("mixed", "mixed", "", "o2 o4 o1 o3")

	// The previous release must find the entries that this one has written in order to replace them.
	c.roll(c.previous, n1, n2)
	put(3, "42")
	cursor := expect("rolled back", "mixed", "", "o2 o3 o4 o1")

	c.roll(c.current, n1, n2, n3)
	c.awaitRollbackPeriod()
	c.run(c.current, "upgrade", "finalize")
	c.awaitLevel(ring.Level, c.Nodes()...)
	c.run(c.current, "index", "create", "final", "customer", "rank", "-b", "orders")
	expect("final, with a cursor", "mixed", cursor, "o3 o4 o1")
	expect("final", "mixed", "", "o1 o2 o3 o4")
	expect("final", "final", "", "o1 o2 o3 o4 o5")
}
