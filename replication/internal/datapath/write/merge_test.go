package write_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// setupCart creates a merge bucket with one document, and returns a node that has lost its copy but coordinates writes
// to it anyway.
func setupCart(t *testing.T, c *nodetest.Cluster) *nodetest.Node {
	t.Helper()
	state := c.Nodes[0].Agent.ClusterState()
	coordinator := state.Primaries(storage.Key{Bucket: "carts", Key: "alice"}.Position().Partition(state.Partitions))[0]
	i := slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Self == coordinator })
	ctx, first, third := t.Context(), c.Nodes[(i+1)%3], c.Nodes[i]
	must.Get(first.CreateBucket(ctx, ring.Bucket{Name: "carts", Policy: ring.PolicyMerge}))(t)
	nodetest.Settle()
	edits := []request.Edit{request.Inc("apples", 2), request.Add("coupons", "X"), request.Set("note", "ring")}
	editCart(t, c, first, request.WriteOptions{W: request.All}, edits...)
	must.Get(third.Store.Write(ctx, storage.Key{Bucket: "carts", Key: "alice"}, storage.KindRepair, func(tx *storage.Tx) error {
		tx.SetObject(nil)
		return nil
	}))(t)
	return third
}

func editCart(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, o request.WriteOptions, edits ...request.Edit) {
	t.Helper()
	update, err := request.EncodeEdits(edits...)
	if err == nil {
		_, err = n.Merge(t.Context(), "carts", "alice", update, o)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// expectCart checks the document that a read with r=all returns.
func expectCart(t *testing.T, c *nodetest.Cluster, want string) {
	t.Helper()
	value, err := c.Nodes[0].Get(t.Context(), "carts", "alice", request.ReadOptions{R: request.All})
	if err != nil || len(value.Siblings) != 1 || string(value.Siblings[0].Data) != want {
		t.Errorf("%v, %v; want %s", value.Siblings, err, want)
	}
}

func TestMerge_RemovesEntriesMissingLocally(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		third := setupCart(t, c)
		editCart(t, c, third, request.WriteOptions{}, request.Remove("coupons", "X"), request.Drop("note"))
		expectCart(t, c, `{"apples":2}`)
	})
}

func TestMerge_KeepsEntriesMissingLocally(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		third := setupCart(t, c)
		editCart(t, c, third, request.WriteOptions{}, request.Inc("apples", 1))
		expectCart(t, c, `{"apples":3,"coupons":["X"],"note":"ring"}`)
	})
}

// The client has read the document on another node, so its context covers fields that the coordinator lacks. Those that
// the update does not touch must survive.
func TestMerge_ContextKeepsUntouchedFields(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		third := setupCart(t, c)
		value := must.Get(c.Nodes[0].Get(t.Context(), "carts", "alice", request.ReadOptions{R: 1}))(t)
		editCart(t, c, third, request.WriteOptions{Context: value.Context}, request.Set("note", "knock"))
		expectCart(t, c, `{"apples":2,"coupons":["X"],"note":"knock"}`)
	})
}

// A client has read a set element that only some nodes store. Once its removal is acknowledged, the element never
// reappears.
func TestMerge_RemovesWhatClientRead(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes   int
		back    []int // indexes, in preference order, of the nodes that regain contact with those nodes
		refused bool  // the removal is rejected until the network has fully recovered
	}{
		"on a replica": {nodes: 3, back: []int{0, 1}},
		"on a replica that the coordinator cannot reach": {nodes: 3, back: []int{1}},
		"on a replica that is down":                      {nodes: 3, refused: true},
		"in hints on reachable fallbacks":                {nodes: 5, back: []int{0, 1, 2}},
		"in hints on fallbacks that are down":            {nodes: 5, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, tc.nodes, func(t *testing.T, c *nodetest.Cluster) {
				key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
				c.UpdateSettings(t, func(s *ring.Settings) { s.R = 1 }, p...)
				must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"keep":1}}`, request.WriteOptions{W: request.All}))
				rest, down := p[:tc.nodes/2+1], p[tc.nodes/2+1:]
				c.SplitNetwork(rest, down)
				must.Do(t, down[0].MergeUpdate(t, key, `{"add":{"tags":["x"]}}`, request.WriteOptions{W: request.Count(len(down))}))
				seen := must.Get(down[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
				for _, i := range tc.back {
					c.Reconnect(p[i], down...)
				}
				remove := func() error {
					return p[1].MergeUpdate(t, key, `{"remove":{"tags":["x"]}}`, request.WriteOptions{Context: seen.Context})
				}
				if err := remove(); errors.Is(err, request.ErrQuorum) != tc.refused || err != nil && request.OutcomeOf(err) != request.None {
					t.Errorf("the removal: %v", err)
				}
				for _, n := range rest {
					c.Reconnect(n, down...)
				}
				time.Sleep(time.Minute)
				if tc.refused {
					must.Do(t, remove())
					time.Sleep(time.Minute)
				}
				for _, n := range p {
					expectDocument(t, n, key, `{"keep":1}`)
				}
			})
		})
	}
}

// Every kind of update takes effect on top of what its client has read: here n=5, from a replica that is now down.
func TestMerge_ReplacesWhatClientRead(t *testing.T) {
	for text, want := range map[string]string{
		`{"drop":["n"]}`:         `{"keep":1}`,
		`{"patch":{"n":null}}`:   `{"keep":1}`,
		`{"patch":{"n":1}}`:      `{"keep":1,"n":1}`,
		`{"set":{"n":1}}`:        `{"keep":1,"n":1}`,
		`{"inc":{"n":1}}`:        `{"keep":1,"n":6}`,
		`{"add":{"tags":["x"]}}`: `{"keep":1,"n":5,"tags":["x"]}`,
	} {
		nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"keep":1}}`, request.WriteOptions{W: request.All}))
			c.SplitNetwork(p[:2], p[2:])
			must.Do(t, p[2].MergeUpdate(t, key, `{"inc":{"n":5}}`, request.WriteOptions{W: 1}))
			seen := must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: 1}))(t)
			update := func() error { return p[1].MergeUpdate(t, key, text, request.WriteOptions{Context: seen.Context}) }
			err := update()
			c.Reconnect(p[2], p[:2]...)
			time.Sleep(time.Minute)
			if err != nil {
				must.Do(t, update())
			}
			expectDocument(t, p[0], key, want)
		})
	}
}

// An update succeeds even if GC has pruned the document's version vector since the client read it.
func TestMerge_ContextPredatesGC(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		for _, text := range []string{`{"add":{"tags":["x","y"]}}`, `{"remove":{"tags":["y"]}}`} {
			must.Do(t, p[0].MergeUpdate(t, key, text, request.WriteOptions{W: request.All}))
		}
		seen := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		for _, n := range p {
			must.Get(n.Store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
				tx.Purge(tx.Object().PruneContext())
				return nil
			}))(t)
		}
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"keep":1},"remove":{"tags":["x"]}}`, request.WriteOptions{Context: seen.Context}))
		expectDocument(t, p[0], key, `{"keep":1}`)
	})
}

// expectDocument checks the document that a read with r=all at n returns.
func expectDocument(t *testing.T, n *nodetest.Node, key storage.Key, want string) {
	t.Helper()
	value, err := n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All})
	if data, _ := value.Bytes(); err != nil || string(data) != want {
		t.Errorf("%s returns %s, %v; want %s", n.Host, data, err, want)
	}
}

// After concurrent updates to one field, a normal read returns the winner, and a read with Conflicts returns both
// values.
func TestMerge_ConflictsOnRequest(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		setupCart(t, c)
		seen := must.Get(c.Nodes[0].Get(t.Context(), "carts", "alice", request.ReadOptions{}))(t)
		for i, note := range []string{"knock", "call"} {
			// Both updates use the same context, so neither replaces the other.
			editCart(t, c, c.Nodes[i], request.WriteOptions{Context: seen.Context, W: request.All}, request.Set("note", note))
		}
		expectCart(t, c, `{"apples":2,"coupons":["X"],"note":"call"}`)
		for i, n := range c.Nodes {
			value, err := n.Get(t.Context(), "carts", "alice", request.ReadOptions{Conflicts: true})
			if data, _ := value.Bytes(); err != nil || string(data) != `{"note":["call","knock"]}` {
				t.Errorf("node %d returns %s, %v", i, data, err)
			}
		}
		c.Nodes[0].MustPut(t, "k", "v", request.WriteOptions{})
		if _, err := c.Nodes[0].Get(t.Context(), "default", "k", request.ReadOptions{Conflicts: true}); !errors.Is(err, request.ErrBadParam) {
			t.Errorf("conflicts in a bucket without the merge policy: %v", err)
		}
	})
}

func TestMerge_EmptyUpdateClearsExpiry(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "carts", Policy: ring.PolicyMerge}))(t)
		nodetest.Settle()
		for _, n := range c.Nodes { // one of them coordinates the key, and the others forward the update
			editCart(t, c, n, request.WriteOptions{TTL: time.Minute}, request.Set("note", "ring"))
			editCart(t, c, n, request.WriteOptions{TTL: request.NoTTL}, request.Patch([]byte("{ }")))
			time.Sleep(2 * time.Minute)
			expectCart(t, c, `{"note":"ring"}`)
		}
	})
}

// An isolated node applies a write that it cannot acknowledge. The client retries on another node, reads the result and
// removes it. When the first node returns, its duplicate version must not resurrect the data.
func TestMerge_DuplicateWriteStaysRemoved(t *testing.T) {
	type send func(t *testing.T, n *nodetest.Node, o request.WriteOptions) error
	merge := func(update string) send {
		return func(t *testing.T, n *nodetest.Node, o request.WriteOptions) error {
			_, err := n.Merge(t.Context(), "b", "k", []byte(update), o)
			return err
		}
	}
	put := func(value string) send {
		return func(t *testing.T, n *nodetest.Node, o request.WriteOptions) error {
			_, err := n.Put(t.Context(), "b", "k", []byte(value), o)
			return err
		}
	}
	erase := func(t *testing.T, n *nodetest.Node, o request.WriteOptions) error {
		_, err := n.Delete(t.Context(), "b", "k", o)
		return err
	}
	for name, tc := range map[string]struct {
		write, remove send
		want          string
	}{
		"a set element":            {merge(`{"add":{"tags":["x"]}}`), merge(`{"remove":{"tags":["x"]}}`), `{"keep":1}`},
		"a field":                  {merge(`{"set":{"note":"x"}}`), merge(`{"drop":["note"]}`), `{"keep":1}`},
		"a field of a merge patch": {merge(`{"patch":{"note":"x"}}`), merge(`{"patch":{"note":null}}`), `{"keep":1}`},
		"a counter":                {merge(`{"inc":{"n":1}}`), merge(`{"drop":["n"]}`), `{"keep":1}`},
		"a field of a put":         {put(`{"keep":1,"note":"x"}`), put(`{"keep":1}`), `{"keep":1}`},
		"the whole document":       {merge(`{"set":{"note":"x"}}`), erase, ""},
	} {
		for _, back := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, removed by the isolated node: %v", name, back), func(t *testing.T) {
				nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
					must.Do(t, merge(`{"set":{"keep":1}}`)(t, p[0], request.WriteOptions{W: request.All}))
					once := request.WriteOptions{OpID: "once"}

					// Isolate the coordinator after it has read and stored the write.
					replication := p[0].Machine.Hold(message.MethodJoin)
					result := make(chan error)
					go func() { result <- tc.write(t, p[0], once) }()
					replication.Await()
					c.Disconnect(p[0], p[1:]...)
					replication.Release()
					if err := <-result; request.OutcomeOf(err) != request.Unknown {
						t.Fatalf("write on the isolated node: %v", err)
					}

					must.Do(t, tc.write(t, p[1], once))
					read := func(n *nodetest.Node) request.Value {
						value, err := n.Get(context.WithoutCancel(t.Context()), key.Bucket, key.Key, request.ReadOptions{})
						if err != nil && request.CodeOf(err) != request.CodeOf(request.ErrNotFound) {
							t.Fatal(err)
						}
						return value
					}
					for i := range 10 { // more operations than an object remembers
						must.Do(t, merge(`{"set":{"keep":1}}`)(t, p[1+i%2], request.WriteOptions{OpID: fmt.Sprint(i)}))
					}
					seen, remover := read(p[1]).Context, p[2]
					if back {
						c.Reconnect(p[0], p[1:]...)
						for remover = p[0]; !remover.Health.Up(p[1].Self) || !remover.Health.Up(p[2].Self); {
							time.Sleep(time.Millisecond)
						}
					}
					must.Do(t, tc.remove(t, remover, request.WriteOptions{Context: seen}))
					c.Reconnect(p[0], p[1:]...)
					time.Sleep(time.Minute)
					for _, n := range p {
						if data, _ := read(n).Bytes(); string(data) != tc.want {
							t.Errorf("%s returns %s, want %s", n.Host, data, tc.want)
						}
					}
				})
			})
		}
	}
}
