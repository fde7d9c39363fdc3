package integration

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// openShuffled opens the named nodes of an in-memory cluster and waits until they are ready.
func openAll(t *testing.T, m *henge.Memory, o henge.Options, names ...string) (nodes []*henge.Node) {
	t.Helper()
	for _, name := range names {
		node := must.Get(m.Open(t.Context(), name, o))(t)
		t.Cleanup(func() { _ = node.Close() }) // the test may have closed it
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		must.Do(t, node.Ready(t.Context()))
	}
	return nodes
}

func TestMemory_ClusterWithRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := henge.NewMemory(3)
		nodes := openAll(t, m, henge.Options{}, "a", "b", "c")
		for i, node := range nodes {
			if r, err := node.Bucket("default").Put(t.Context(), node.Status(t.Context()).Name, nil, henge.WriteOptions{W: henge.All}); err != nil || r.Acks != 3 {
				t.Errorf("put at node %d: %+v, %v", i, r, err)
			}
		}
		id := nodes[0].ID()
		if err := nodes[0].Close(); err != nil { // the bootstrap node
			t.Fatal(err)
		}
		if _, err := m.Open(t.Context(), "b", henge.Options{}); !errors.Is(err, henge.ErrLocked) {
			t.Errorf("a node was opened twice: %v", err)
		}
		if _, err := nodes[1].Bucket("default").Put(t.Context(), "while a is down", nil, henge.WriteOptions{}); err != nil {
			t.Error(err)
		}
		again := openAll(t, m, henge.Options{}, "a")[0]
		if again.ID() != id {
			t.Errorf("node a restarted with ID %s, want %s", again.ID(), id)
		}
		time.Sleep(time.Minute)
		keys := 0
		for _, err := range again.Bucket("default").Scan(t.Context(), henge.ScanOptions{}) {
			if keys++; err != nil {
				t.Fatal(err)
			}
		}
		if members := len(again.Status(t.Context()).Members); keys != 4 || members != 3 {
			t.Errorf("%d keys at %d members; want 4 at 3", keys, members)
		}
	})
}

// An in-memory node can serve HTTP on a real port, for testing a program's own HTTP calls.
func TestMemory_ServesHTTP(t *testing.T) {
	for name, node := range map[string]*henge.Node{
		"in a cluster": openAll(t, henge.NewMemory(1), henge.Options{HTTP: "127.0.0.1:0"}, "a")[0],
		"alone":        openInMemory(t, henge.Options{HTTP: "127.0.0.1:0"}),
	} {
		r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+node.Addrs().HTTP+"/readyz", http.NoBody))(t)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: status %d, %v", name, resp.StatusCode, err)
		}
	}
}
