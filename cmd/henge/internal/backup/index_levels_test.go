package backup

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A restore keeps the levels of indexes that differ only in how they match numbers. It warns of an existing index only if
// that finds less than the backup's.
func TestRestore_IndexLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const older, newer = formatlevel.CompleteIndexes, formatlevel.NumberSpellings
		c, dir := startCluster(t, 0), t.TempDir()
		create := func(bucket string, levels map[string]int) {
			c.create(t, bucket, wire.BucketChange{})
			for name, level := range levels {
				must.Get(c.CreateIndexAtLevel(t.Context(), bucket, name, level, "customer"))(t)
			}
		}
		create("orders", map[string]int{"first": older, "second": newer})
		c.put(t, "orders", "o1", `{"customer":42.0}`)
		mustBackup(t, c, dir)

		restoreNotices(t, c, dir, "orders", "copy")
		if got := must.Get(indexDefinitions(t.Context(), c, "copy"))(t); got.levelOf("first") != older || got.levelOf("second") != newer {
			t.Errorf("the restored indexes have the levels %v", got.levels)
		}

		create("swapped", map[string]int{"first": newer, "second": older})
		notices := restoreNotices(t, c, dir, "orders", "swapped")
		if strings.Contains(notices, `"first"`) || !strings.Contains(notices, `"second", whose rules differ`) {
			t.Errorf("want a warning of only the second index:\n%s", notices)
		}
	})
}
