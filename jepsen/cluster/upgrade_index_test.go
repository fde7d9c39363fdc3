//go:build unix && long

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// An index of the previous release keeps its results and its cursors in a mixed cluster, after a rollback, after the level
// has risen, and through a restore. So does one that is created before the level rises. Only a later one has the new rules.
func TestUpgrade_IndexesKeepRules(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.PreviousRelease, cluster.Options{})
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
	runThrough(c.previous, n1, "index create old status total -b orders")
	runThrough(c.previous, n1, "backup "+backup+" --bucket orders")
	_, cursor := listOpen(n1, "orders", "old", "")

	expectOldRules := func(stage, bucket, index string) {
		t.Helper()
		for _, n := range c.Nodes() {
			if keys, _ := listOpen(n, bucket, index, ""); keys != "ten nine " {
				t.Errorf("%s: through %s, index %s of %s lists %q", stage, n.Name, index, bucket, keys)
			}
			if keys, _ := listOpen(n, "orders", "old", cursor); keys != "nine " {
				t.Errorf("%s: through %s, the cursor continues with %q", stage, n.Name, keys)
			}
		}
	}

	c.roll(c.current, n1, n2)
	runThrough(c.current, n1, "index create mixed status total -b orders")
	runThrough(c.current, n1, "restore "+backup+" --bucket orders --as through-new")
	runThrough(c.current, n3, "restore "+backup+" --bucket orders --as through-old")
	expectOldRules("mixed", "orders", "old")
	expectOldRules("mixed", "orders", "mixed")
	expectOldRules("mixed", "through-old", "old")

	c.roll(c.previous, n1, n2)
	expectOldRules("rolled back", "orders", "mixed")
	expectOldRules("rolled back", "through-new", "old")

	c.roll(c.current, n1, n2, n3)
	if out := runThrough(c.current, n1, "index list"); strings.Contains(out, "rebuild") {
		t.Errorf("a rebuild is advised before it would help:\n%s", out)
	}
	c.run(c.current, "upgrade", "finalize")
	c.awaitLevel(ring.Level, c.Nodes()...)
	runThrough(c.current, n1, "restore "+backup+" --bucket orders --as final")
	expectOldRules("final", "orders", "old")
	expectOldRules("final", "final", "old")
	if out := runThrough(c.current, n1, "index list"); !strings.Contains(out, "rebuild") {
		t.Errorf("no rebuild is advised:\n%s", out)
	}

	runThrough(c.current, n1, "index create new status total -b orders")
	if keys, _ := listOpen(n2, "orders", "new", ""); keys != "none nine ten " {
		t.Errorf("the new index lists %q", keys)
	}
}
