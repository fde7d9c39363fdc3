package redis

import (
	"fmt"
	"testing"

	"github.com/hengedb/henge/api/redis/internal/script"
)

// The cache stays within its limits, and evicts neither a script that is in use nor those of a small bucket.
func TestScriptCache_Eviction(t *testing.T) {
	var cache scriptCache
	program := &script.Program{Size: 256 << 10}
	cache.add("small", "idle", program)

	for i := range 20 {
		bucket := fmt.Sprint("large", i)
		cache.add(bucket, "hot", program)
		for j := range 40 {
			cache.add(bucket, fmt.Sprint(j), program)
			if cache.get(bucket, "hot") == nil {
				t.Fatalf("%s has lost the script that is in use", bucket)
			}
			if size := cache.buckets[bucket].bytes; size > maxBucketScriptBytes || cache.bytes > maxNodeScriptBytes {
				t.Fatalf("%s has %d bytes, and the node %d", bucket, size, cache.bytes)
			}
		}
	}

	if cache.get("small", "idle") == nil {
		t.Error("the small bucket has lost its script")
	}
	for bucket := range cache.buckets {
		cache.flush(bucket)
	}
	if cache.bytes != 0 {
		t.Errorf("the empty cache counts %d bytes", cache.bytes)
	}
}
