package integration

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/released"
	"github.com/hengedb/henge/ring"
)

// gatherMetrics returns a node's metrics by name, summed over labels. A histogram is represented by its sample count.
func gatherMetrics(t *testing.T, n *henge.Node) map[string]float64 {
	t.Helper()
	families, err := n.Metrics().Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			values[family.GetName()] += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	return values
}

func TestMetrics_PhasesAndGovernor(t *testing.T) {
	families, err := openInMemory(t, henge.Options{Partitions: 8}).Metrics().Gather()
	if err != nil {
		t.Fatal(err)
	}
	phases, paused, factor := map[string]float64{}, map[string]float64{}, 0.0
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "henge_change_partitions" {
				phases[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
			if f.GetName() == "henge_governor_paused" {
				paused[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
			if f.GetName() == "henge_governor_factor" {
				factor = m.GetGauge().GetValue()
			}
		}
	}
	if len(phases) != 6 || phases["steady"] != 8 || phases[string(ring.PhaseCopy)] != 0 {
		t.Errorf("partitions by phase: %v", phases)
	}
	if len(paused) != 5 || paused["transfers"] != 0 || factor != 1 {
		t.Errorf("paused %v, factor %v", paused, factor)
	}
}

func TestMetrics_SharedRegistryRejected(t *testing.T) {
	registry := prometheus.NewRegistry()
	openNode(t, "node", henge.Options{Partitions: 8, Registry: registry, Seams: henge.Seams{FS: vfs.NewMem()}})
	other, err := henge.Open(t.Context(), "node", henge.Options{Partitions: 8, Registry: registry, Seams: henge.Seams{FS: vfs.NewMem()}})
	if err == nil || !strings.Contains(err.Error(), "another open node") {
		t.Errorf("a second node on the registry: %v, %v", other, err)
	}
	if _, err := registry.Gather(); err != nil {
		t.Errorf("gather after the failed Open: %v", err)
	}
}

func TestMetrics_RegistryReusedAfterClose(t *testing.T) {
	registry, fs := prometheus.NewRegistry(), vfs.NewMem()
	o := henge.Options{Partitions: 8, Registry: registry, Seams: henge.Seams{FS: fs}}
	first, err := henge.Open(t.Context(), "node", o)
	if err != nil {
		t.Fatal(err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	closed, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range closed { // HTTP metrics stay registered for the next node
		if !strings.HasPrefix(f.GetName(), "henge_http_") {
			t.Errorf("a closed node still exports %s", f.GetName())
		}
	}
	if err := openNode(t, "node", o).Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if families, err := registry.Gather(); len(families) < 50 || err != nil {
		t.Errorf("reopened node: %d metrics, %v", len(families), err)
	}
}

// After a store failure the quarantine gauge is omitted, because 0 would suggest that the data had been discarded.
func TestMetrics_QuarantineUnknownAfterStoreFailure(t *testing.T) {
	var broken atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log") {
			return syscall.EIO
		}
		return nil
	}))
	node := openNode(t, "node", henge.Options{Partitions: 8, Seams: henge.Seams{FS: fs}})
	if err := node.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if kept, known := gatherMetrics(t, node)["henge_set_aside_objects"]; !known || kept != 0 {
		t.Errorf("healthy node: gauge = %v, present = %v", kept, known)
	}
	broken.Store(true)
	if _, err := node.Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}); err == nil {
		t.Fatal("a put succeeded on a failing disk")
	}
	after := gatherMetrics(t, node)
	if kept, known := after["henge_set_aside_objects"]; known || after["henge_store_failed"] != 1 {
		t.Errorf("store_failed = %v, set_aside_objects = %v; want 1 and absent", after["henge_store_failed"], kept)
	}
}

// Several nodes can share a Registerer if each has its own labels.
func TestMetrics_SharedRegisterer(t *testing.T) {
	registry := prometheus.NewRegistry()
	of := func(store string) henge.Options {
		return henge.Options{Partitions: 8, Registerer: prometheus.WrapRegistererWith(prometheus.Labels{"store": store}, registry)}
	}
	countNodes := func() (n int) {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "henge_ready" {
				n = len(f.GetMetric())
			}
		}
		return n
	}
	openInMemory(t, of("carts"))
	second := openInMemory(t, of("prices"))
	if n := countNodes(); n != 2 {
		t.Errorf("%d nodes are exported, want 2", n)
	}
	if _, err := henge.OpenInMemory(t.Context(), of("carts")); err == nil || !strings.Contains(err.Error(), "WrapRegistererWith") {
		t.Errorf("third node with duplicate labels: %v", err)
	}
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	if n := countNodes(); n != 1 {
		t.Errorf("%d nodes are exported after one was closed, want 1", n)
	}
}

// Every released metric still exists, with the same type and labels.
func TestReleased_Metrics(t *testing.T) {
	families, err := openInMemory(t, henge.Options{Partitions: 8}).Metrics().Gather()
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, f := range families {
		lines = append(lines, fmt.Sprintf("%s %s", f.GetName(), strings.ToLower(f.GetType().String())))
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetName())
			}
			slices.Sort(labels)
			lines = append(lines, fmt.Sprintf("%s {%s}", f.GetName(), strings.Join(labels, ",")))
		}
	}
	released.Check(t, "metrics", lines)
}

// Every embedded call is timed, and counts as failed only if the cluster could not serve it.
func TestMetrics_EmbeddedCalls(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, b := t.Context(), c.nodes[0].Bucket("default")
		callAll := func() {
			_, _ = b.Get(ctx, "missing", henge.ReadOptions{})
			_, _ = b.Put(ctx, "k", nil, henge.WriteOptions{})
			_, _ = b.Put(ctx, "", nil, henge.WriteOptions{}) // invalid
			b.Batch(ctx, []henge.Item{{Get: "k"}, {Get: "missing"}}, henge.BatchOptions{})
			b.Scan(ctx, henge.ScanOptions{})(func(henge.Entry, error) bool { return true })
		}
		check := func(calls, failures float64) {
			t.Helper()
			m := gatherMetrics(t, c.nodes[0])
			if got, failed := m["henge_embedded_call_seconds"], m["henge_embedded_failures_total"]; got != calls || failed != failures {
				t.Errorf("%v of %v calls failed, want %v of %v", failed, got, failures, calls)
			}
		}

		callAll()
		check(5, 0)

		c.close(1)
		c.close(2)
		time.Sleep(time.Second) // until the read leases have expired
		callAll()
		check(10, 4)
	})
}
