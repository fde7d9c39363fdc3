package replication_test

import (
	"testing"

	"github.com/hengedb/henge/internal/feature/nearcache"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// isCacheMiss gets a key through the cache and reports whether that had to read it.
func isCacheMiss(t *testing.T, c *nearcache.Cache, key string) (read bool) {
	t.Helper()
	must.Get(c.Get(key, func() (request.Value, error) { read = true; return request.Value{}, nil }))(t)
	return read
}

// A read that was in flight when the key changed may have returned the old value, and is not cached.
func TestNearCache_ChangeDuringRead(t *testing.T) {
	for name, change := range map[string]func(*nearcache.Cache){
		"a change":   func(c *nearcache.Cache) { c.ApplyEvent(request.Event{Key: "k"}) },
		"a reset":    func(c *nearcache.Cache) { c.ApplyEvent(request.Event{Reset: true}) },
		"a new feed": func(c *nearcache.Cache) { c.Disable(nil); c.Enable() },
	} {
		c := nearcache.New(0, 0)
		c.Enable()
		must.Get(c.Get("k", func() (request.Value, error) { change(c); return request.Value{}, nil }))(t)
		if !isCacheMiss(t, c, "k") {
			t.Errorf("%s: the value was cached", name)
		}
		if isCacheMiss(t, c, "k") {
			t.Errorf("%s: the next value was not cached", name)
		}
	}
}

// A read that begins after a change is cached even while an older one is in flight, as one always is for a hot key.
func TestNearCache_ReadAfterChange(t *testing.T) {
	c := nearcache.New(0, 0)
	c.Enable()
	must.Get(c.Get("k", func() (request.Value, error) {
		c.ApplyEvent(request.Event{Key: "k"})
		isCacheMiss(t, c, "k")
		return request.Value{}, nil
	}))(t)
	if isCacheMiss(t, c, "k") {
		t.Error("the value was not cached")
	}
}

func TestNearCache_KeyLimit(t *testing.T) {
	c := nearcache.New(2, 0)
	c.Enable()
	for _, key := range []string{"a", "b", "a", "c"} {
		isCacheMiss(t, c, key)
	}
	if isCacheMiss(t, c, "a") || isCacheMiss(t, c, "c") {
		t.Error("a recently read key was evicted")
	}
	if !isCacheMiss(t, c, "b") {
		t.Error("the least recently read key was not evicted")
	}
}

// The cache limits the total size of its values, so that large ones cannot exhaust memory.
func TestNearCache_ByteLimit(t *testing.T) {
	c := nearcache.New(0, 0)
	c.Enable()
	large := func() (request.Value, error) {
		return request.Value{Siblings: []request.Sibling{{Size: 100 << 20}}}, nil
	}
	for _, key := range []string{"a", "b", "c"} {
		must.Get(c.Get(key, large))(t)
	}
	if isCacheMiss(t, c, "b") || isCacheMiss(t, c, "c") {
		t.Error("a value within the size limit was evicted")
	}
	if !isCacheMiss(t, c, "a") {
		t.Error("300 MiB are cached")
	}
}
