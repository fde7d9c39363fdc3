package replication

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath/scan"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const (
	// manyKeys is more than two pages.
	manyKeys = 4 * scan.FirstPageKeys
	// firstKeyCursor is a key-order cursor before the first key. It keeps an unlimited scan from switching to ring
	// order.
	firstKeyCursor = scan.KeyCursorPrefix + "AA"
)

// storeManyKeys stores manyKeys keys directly on their replicas, and returns them sorted.
func (c *cluster) storeManyKeys(t *testing.T) (keys []string) {
	t.Helper()
	for i := range manyKeys {
		key, p, _ := c.nthKey(i)
		storeVersion(t, key, "v", 1, p...)
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// scanKeys returns the keys of a scan at n, and calls each, if not nil, after every key.
func (n *testNode) scanKeys(t *testing.T, o request.ScanOptions, each func(i int, e request.Entry)) (keys []string) {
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

// setKeysHandler replaces the node's handler for key-order page requests.
func (n *testNode) setKeysHandler(h func(ctx context.Context, req *rpc.Request) ([]byte, error)) {
	n.rpc.Handle(message.MethodKeyScan, rpc.Spawn, h)
}

func TestKeyOrder_SortedByBytes(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		for _, n := range c.nodes {
			if got := n.scanKeys(t, request.ScanOptions{Cursor: firstKeyCursor}, nil); !slices.Equal(got, want) {
				t.Errorf("%s lists %d keys, %q", n.host, len(got), got)
			}
		}
		prefixed := slices.DeleteFunc(slices.Clone(want), func(k string) bool { return !strings.HasPrefix(k, "key-1") })
		if got := c.nodes[0].scanKeys(t, request.ScanOptions{Prefix: "key-1", Limit: manyKeys}, nil); !slices.Equal(got, prefixed) {
			t.Errorf("with a prefix: %q", got)
		}
		var pages []string
		for cursor, i := "", 0; len(pages) < len(want); i++ { // each page from a different node
			got := c.nodes[i%5].scanKeys(t, request.ScanOptions{Limit: 10, Cursor: cursor}, func(_ int, e request.Entry) { cursor = e.Cursor })
			if len(got) == 0 {
				break
			}
			pages = append(pages, got...)
		}
		if !slices.Equal(pages, want) {
			t.Errorf("in pages: %q", pages)
		}
	})
}

// A scan with a limit reads no more than it returns, and sends one message per node.
func TestKeyOrder_CostProportionalToLimit(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		n := c.nodes[0]
		n.scanKeys(t, request.ScanOptions{Limit: 1}, nil) // caches which nodes support key order
		messages, reads := n.Counters.Messages.Load(), n.store.Counters.Reads.Load()
		if got := n.scanKeys(t, request.ScanOptions{Limit: 1}, nil); !slices.Equal(got, want[:1]) {
			t.Errorf("listed %q", got)
		}
		if got := n.Counters.Messages.Load() - messages; got != 1 {
			t.Errorf("one key took %d messages, want 1", got)
		}
		if got := n.store.Counters.Reads.Load() - reads; got > 1 {
			t.Errorf("one key took %d reads", got)
		}
	})
}

// A key that exists throughout a scan is listed exactly once, whatever happens to nodes and partitions in the meantime.
func TestKeyOrder_CompleteDespiteChanges(t *testing.T) {
	for name, happens := range map[string]func(t *testing.T, c *cluster){
		"a node dies":                       func(_ *testing.T, c *cluster) { c.net.Kill(c.nodes[1].host) },
		"a node is unresponsive":            func(_ *testing.T, c *cluster) { c.disconnect(c.nodes[1], c.nodes...) },
		"the layout changes":                func(t *testing.T, c *cluster) { c.replaceOneReplica(t, c.nodes...) },
		"the layout changes on other nodes": func(t *testing.T, c *cluster) { c.replaceOneReplica(t, c.nodes[1:]...) },
		"keys are written and deleted": func(t *testing.T, c *cluster) {
			for i := range 20 {
				c.nodes[2].mustPut(t, fmt.Sprintf("key-%d", i), "w", request.WriteOptions{})
				c.nodes[2].mustPut(t, fmt.Sprintf("new-%d", i), "v", request.WriteOptions{})
				must.Get(c.nodes[2].Delete(t.Context(), "default", fmt.Sprintf("new-%d", i), request.WriteOptions{}))(t)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 5, func(t *testing.T, c *cluster) {
				want := c.storeManyKeys(t)
				last, longest := time.Now(), time.Duration(0)
				got := c.nodes[0].scanKeys(t, request.ScanOptions{Cursor: firstKeyCursor}, func(i int, _ request.Entry) {
					longest = max(longest, time.Since(last))
					if i == scan.FirstPageKeys/2 {
						happens(t, c)
					}
					last = time.Now()
				})
				got = slices.DeleteFunc(got, func(k string) bool { return strings.HasPrefix(k, "new-") })
				if !slices.Equal(got, want) {
					t.Errorf("%d keys of %d: %q", len(got), len(want), got)
				}
				if longest > baseReplicaTimeout+10*time.Millisecond { // an unresponsive node has been replaced by then
					t.Errorf("a page took %v", longest)
				}
			})
		})
	}
}

// A scan under a stale cluster state is retried with the newer one, because the old replicas may have dropped the data
// (protocol rule R3).
func TestKeyOrder_StaleClusterState(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		c.setReplicasAt(t, key, []*testNode{p[0], others[0], others[1]}, p[1], p[2], others[0], others[1])
		storeVersion(t, key, "v", 1, others...)
		if got := p[0].scanKeys(t, request.ScanOptions{}, nil); !slices.Equal(got, []string{key}) {
			t.Errorf("listed %q, want %q", got, key)
		}
	})
}

// replaceOneReplica gives the nodes in at a cluster state in which every partition has one new, empty replica.
func (c *cluster) replaceOneReplica(t *testing.T, at ...*testNode) {
	t.Helper()
	next := at[0].agent.ClusterState().Clone()
	next.Version++
	for p := range next.Layout {
		serving := slices.Clone(next.Layout[p].Serving)
		for id := range at[0].agent.ClusterState().Fallbacks(ring.Partition(p)) {
			serving[p%3] = id
			break
		}
		next.Layout[p] = ring.Entry{Serving: serving, Changed: next.Version}
	}
	next = must.Get(next.Seal())(t)
	for _, n := range at {
		must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
	}
}

// Only an unlimited scan with AnyOrder over a large share of all keys switches to ring order.
func TestKeyOrder_FullScanUsesRingOrder(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		want, n := c.storeManyKeys(t), c.nodes[0]
		for _, values := range []bool{false, true} {
			got := n.scanKeys(t, request.ScanOptions{Values: values, AnyOrder: true, Limit: manyKeys + 1}, nil)
			if !slices.Equal(got, want) {
				t.Errorf("with a limit: %q", got)
			}
			if got = n.scanKeys(t, request.ScanOptions{Values: values}, nil); !slices.Equal(got, want) {
				t.Errorf("without AnyOrder: %q", got)
			}
			if got = n.scanKeys(t, request.ScanOptions{Values: values, AnyOrder: true}, nil); slices.Equal(got, want) {
				t.Error("a full scan used key order")
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("without a limit: %d keys of %d", len(got), len(want))
			}
			if got := n.scanKeys(t, request.ScanOptions{Values: values, AnyOrder: true, Prefix: "key-24"}, nil); !slices.IsSorted(got) || len(got) != 11 {
				t.Errorf("with a prefix: %q", got)
			}
		}
	})
}

// While a node of the first releases is in the cluster, scans use ring order so that it can resume their cursors. Such
// a scan stays complete if the node is upgraded halfway.
func TestKeyOrder_OldNodeForcesRingOrder(t *testing.T) {
	inClusterAt(t, ring.FirstLevel, 3, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		c.nodes[2].setKeysHandler(nil)
		var cursor string
		first := c.nodes[0].scanKeys(t, request.ScanOptions{Limit: manyKeys / 2}, func(_ int, e request.Entry) { cursor = e.Cursor })
		if key, err := base64.RawURLEncoding.DecodeString(cursor); err != nil || string(key) != first[len(first)-1] {
			t.Errorf("cursor %q is not in the format of the first releases", cursor)
		}
		c.nodes[2].setKeysHandler(c.nodes[2].replica.HandleKeyScan)
		all := append(first, c.nodes[1].scanKeys(t, request.ScanOptions{Cursor: cursor}, nil)...)
		if slices.Sort(all); !slices.Equal(all, want) {
			t.Errorf("%d keys of %d: %q", len(all), len(want), all)
		}
		c.nodes[1].scanKeys(t, request.ScanOptions{Limit: 1}, func(_ int, e request.Entry) { cursor = e.Cursor })
		if _, err := base64.RawURLEncoding.DecodeString(cursor); err == nil {
			t.Errorf("a node of the first releases would accept the key-order cursor %q", cursor)
		}
	})
}

// A scan avoids nodes whose key index is incomplete, or else uses ring order. If it has already begun in key order, it
// waits for them.
func TestKeyOrder_IncompleteIndex(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		n := c.nodes[0]

		var indexing [3]atomic.Bool
		for i := range c.nodes[1:] {
			other, builds := c.nodes[i+1], &indexing[i+1]
			other.setKeysHandler(func(ctx context.Context, req *rpc.Request) ([]byte, error) {
				if builds.Load() {
					return nil, message.Rejection{Err: storage.ErrIndexing}
				}
				return other.replica.HandleKeyScan(ctx, req)
			})
		}

		indexing[1].Store(true)
		if got := n.scanKeys(t, request.ScanOptions{Limit: manyKeys + 1}, nil); !slices.Equal(got, want) {
			t.Errorf("with one incomplete index: %q", got)
		}

		indexing[2].Store(true)
		got := n.scanKeys(t, request.ScanOptions{Limit: manyKeys + 1}, nil)
		if slices.Equal(got, want) {
			t.Error("the scan used key order although two indexes are incomplete")
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("in ring order: %d keys of %d", len(got), len(want))
		}

		indexing[2].Store(false)
		got = n.scanKeys(t, request.ScanOptions{Cursor: firstKeyCursor}, func(i int, _ request.Entry) {
			if i == scan.FirstPageKeys/2 {
				indexing[2].Store(true)
				time.AfterFunc(500*time.Millisecond, func() { indexing[2].Store(false) })
			}
		})
		if !slices.Equal(got, want) {
			t.Errorf("with an index that became unavailable: %d keys of %d: %q", len(got), len(want), got)
		}
	})
}

// A scan that loses its quorum ends with a QuorumError, and its cursor resumes it later.
func TestKeyOrder_QuorumLost(t *testing.T) {
	inClusterAtEachLevel(t, 3, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		var cursor string
		var got []string
		var last error
		for e, err := range c.nodes[0].Scan(t.Context(), "default", request.ScanOptions{Cursor: firstKeyCursor}) {
			if last = err; err != nil {
				break
			}
			if got, cursor = append(got, e.Key), e.Cursor; len(got) == scan.FirstPageKeys/2 {
				c.disconnect(c.nodes[0], c.nodes[1:]...)
			}
		}
		lost, is := errors.AsType[*request.QuorumError](last)
		if !is || lost.Need != 2 || lost.Got != 1 || len(lost.Replicas) != 3 {
			t.Errorf("after %d keys: %+v", len(got), last)
		}
		c.reconnect(c.nodes[0], c.nodes[1:]...)
		time.Sleep(5 * time.Second)
		if got = append(got, c.nodes[0].scanKeys(t, request.ScanOptions{Cursor: cursor}, nil)...); !slices.Equal(got, want) {
			t.Errorf("%d keys of %d: %q", len(got), len(want), got)
		}
	})
}
