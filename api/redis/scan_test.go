package redis_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// SCAN returns after a bounded number of deleted keys, and the commands that need a live key continue past them.
func TestScan_BoundedByDeletedKeys(t *testing.T) {
	must.SkipUnlessLong(t)
	n := openWithLongTimeout(t)
	var deletes []henge.Item
	for i := range 2200 {
		key := fmt.Sprint("deleted-", i)
		deletes = append(deletes, henge.Item{Put: key}, henge.Item{Delete: key})
	}
	for _, result := range n.Bucket("b").Batch(t.Context(), deletes, henge.BatchOptions{}) {
		must.Do(t, result.Err)
	}
	c := n.login(n.root)
	c.do("SET live v")
	var keys []string
	pages := 0
	for cursor := "0"; pages == 0 || cursor != "0" && pages < 10; pages++ {
		reply := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(c.do("SCAN " + cursor)))
		cursor, keys = reply[0], append(keys, reply[1:]...)
	}
	if pages != 2 || len(keys) != 1 {
		t.Errorf("SCAN returned %q in %d pages, want one key in two", keys, pages)
	}
	if got := c.do("RANDOMKEY") + c.do("DBSIZE"); got != "live:1" {
		t.Errorf("RANDOMKEY and DBSIZE: %q", got)
	}
}
