package process

import (
	"testing"

	"github.com/hengedb/henge/storage"
)

// For every memory budget, the caches, body buffers and fixed overhead fit within it.
func TestMemory_BudgetsFit(t *testing.T) {
	last := int64(0)
	for memory := int64(MinMemory * mib); memory <= 1<<40; memory += memory / 8 {
		cache := CacheBudget(memory)
		metaCache, _ := storage.MetaCacheBytes(cache)
		if all := cache + metaCache + 2*BodyBudget(memory) + fixedMemory; all > memory || cache < max(last, mib) {
			t.Errorf("budget %d MiB: cache %d MiB, total %d MiB", memory/mib, cache/mib, all/mib)
		}
		last = cache
	}
}

func TestProcsPerNode_AtLeastTwo(t *testing.T) {
	for processors, want := range map[int]int{1: 2, 2: 2, 6: 2, 7: 3, 64: 22} {
		if got := ProcsPerNode(processors); got != want {
			t.Errorf("%d processors: a node gets %d, want %d", processors, got, want)
		}
	}
}
