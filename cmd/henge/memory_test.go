package main

import (
	"fmt"
	"io"
	"math"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/storage"
)

// The caches and what lies beside them fit into the memory of a node, of any size.
func TestCachesFitTheMemory(t *testing.T) {
	last := int64(0)
	for memory := int64(leastMemory * mib); memory <= 1<<40; memory += memory / 8 {
		cache := cacheOf(memory)
		heads, _ := storage.HeadBytes(cache)
		if all := cache + heads + 2*bodiesOf(memory) + fixedMemory; all > memory || cache < max(last, mib) {
			t.Errorf("of %d MiB the cache takes %d, and all together %d", memory/mib, cache/mib, all/mib)
		}
		last = cache
	}
}

// A node's memory is a setting that Go's collector goes by.
func TestServeHasTheCollectorKeepToTheMemory(t *testing.T) {
	const memory = 256
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64)) // as in a new process
	in, parent := io.Pipe()
	logs, done := starter(t.Context(), in, append(loopback(t.TempDir()), "--init", "--stop-at-eof", "--memory-mib", fmt.Sprint(memory))...)
	shown := text(t, "http://"+logged(t, logs, "node is ready", "http")+"/metrics")
	_, after, found := strings.Cut(shown, "\ngo_gc_gomemlimit_bytes ")
	var limit float64
	if _, err := fmt.Sscan(after, &limit); !found || err != nil || limit >= memory*mib || limit < memory*mib/4 {
		t.Errorf("of %d MiB the heap may take %.0f (%v)", memory, limit/mib, err)
	}
	if err := parent.Close(); err != nil {
		t.Fatal(err)
	}
	if code := <-done; code != exit.OK {
		t.Errorf("exit code %d, want 0", code)
	}
}
