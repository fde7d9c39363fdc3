//go:build unix && long

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// Concurrent callers extract a release into an empty cache, and leave only that release there. A commit that the clone
// lacks is an error that names the remedy.
func TestRelease_Source(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			if _, err := cluster.PreviousRelease.Source(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	tree := must.Get(cluster.PreviousRelease.Source(t.Context()))(t)
	must.Get(os.Stat(filepath.Join(tree, "cmd", "henge", "main.go")))(t)
	if partial := must.Get(filepath.Glob(filepath.Join(tree, "..", "partial-*")))(t); len(partial) > 0 {
		t.Errorf("left in the cache: %v", partial)
	}

	_, err := cluster.Release("0000000000").Source(t.Context())
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("an unknown commit: got %v, want an error that names the remedy", err)
	}
}
