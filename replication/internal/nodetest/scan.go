package nodetest

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/replication/internal/datapath/scan"
	"github.com/hengedb/henge/replication/request"
)

const (
	// ManyKeys is more than two pages.
	ManyKeys = 4 * scan.FirstPageKeys
	// FirstKeyCursor is a key-order cursor before the first key. It keeps an unlimited scan from switching to ring
	// order.
	FirstKeyCursor = scan.KeyCursorPrefix + "AA"
)

// StoreManyKeys stores ManyKeys keys directly on their replicas, and returns them sorted.
func (c *Cluster) StoreManyKeys(t *testing.T) (keys []string) {
	t.Helper()
	for i := range ManyKeys {
		key, p, _ := c.NthKey(i)
		StoreVersion(t, key, "v", 1, p...)
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// ScanKeys returns the keys of a scan at n, and calls each, if not nil, after every key.
func (n *Node) ScanKeys(t *testing.T, o request.ScanOptions, each func(i int, e request.Entry)) (keys []string) {
	t.Helper()
	for e, err := range n.Scan(t.Context(), "default", o) {
		if err != nil {
			t.Fatalf("after %d keys: %v", len(keys), err)
		}
		if keys = append(keys, e.Key); each != nil {
			each(len(keys), e)
		}
	}
	return keys
}
