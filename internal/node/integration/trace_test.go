package integration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/replication/trace"
)

// spanCollector collects the spans of all nodes.
type spanCollector struct {
	mu    sync.Mutex
	spans []trace.Span
	nodes []string // the node that emitted each span
}

// install sets a node's Tracer.
func (l *spanCollector) install(o *henge.Options) {
	name := o.Name
	o.Tracer = func(s trace.Span) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.spans, l.nodes = append(l.spans, s), append(l.nodes, name)
	}
}

// drain waits for late replica responses, and returns the spans collected since the last call, along with their sorted
// "node: name" labels.
func (l *spanCollector) drain() (spans []trace.Span, names []string) {
	time.Sleep(time.Minute)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, s := range l.spans {
		names = append(names, l.nodes[i]+": "+s.Name)
	}
	slices.Sort(names)
	spans, l.spans, l.nodes = l.spans, nil, nil
	return spans, names
}

// checkTree verifies that the spans belong to one trace and form a tree under root.
func checkTree(t *testing.T, spans []trace.Span, traceID [16]byte, root [8]byte) {
	t.Helper()
	known := map[[8]byte]bool{root: true}
	for _, s := range spans {
		if known[s.ID] {
			t.Errorf("two spans have the id %x", s.ID)
		}
		known[s.ID] = true
	}
	for _, s := range spans {
		if s.Trace != traceID || !known[s.Parent] || s.End.Before(s.Start) {
			t.Errorf("orphaned or invalid span: %+v", s)
		}
	}
}

// sampled is a client's traceparent with the sampled flag set.
const sampled = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

var (
	sampledTrace  = [16]byte{0x4b, 0xf9, 0x2f, 0x35, 0x77, 0xb3, 0x4d, 0xa6, 0xa3, 0xce, 0x92, 0x9d, 0x0e, 0x0e, 0x47, 0x36}
	sampledParent = [8]byte{0x00, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7}
)

func TestTrace_SpansPerReplica(t *testing.T) {
	var l spanCollector
	withClusterOptions(t, 3, l.install, func(t *testing.T, c *testCluster) {
		l.drain()
		forwarded := 0
		for i, node := range c.nodes {
			if _, err := node.Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{Trace: sampled}); err != nil {
				t.Fatal(err)
			}
			spans, names := l.drain()
			checkTree(t, spans, sampledTrace, sampledParent)

			coordinator := fmt.Sprintf("n%d", i+1)
			var want []string
			if at := slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, "forward") }); at >= 0 {
				forwarded++
				from, to, _ := strings.Cut(names[at], ": forward to ")
				want, coordinator = append(want, from+": forward to "+to, to+": put"), to
			}
			for _, name := range []string{"n1", "n2", "n3"} {
				want = append(want, name+": apply", name+": sync")
				if name != coordinator {
					want = append(want, coordinator+": replica "+name)
				}
			}
			slices.Sort(want)
			if !slices.Equal(names, want) {
				t.Errorf("a put through n%d has spans\n%q, want\n%q", i+1, names, want)
			}

			if _, err := node.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{Trace: sampled}); err != nil {
				t.Fatal(err)
			}
			spans, names = l.drain()
			checkTree(t, spans, sampledTrace, sampledParent)
			if !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "replica") }) {
				t.Errorf("a get has spans %q, want one for a replica", names)
			}
		}

		if forwarded != 2 {
			t.Errorf("%d puts were forwarded, want 2 of 3", forwarded)
		}
	})
}

func TestTrace_UnsampledOnlyIfSlow(t *testing.T) {
	var l spanCollector
	withClusterOptions(t, 3, l.install, func(t *testing.T, c *testCluster) {
		l.drain()
		keys := c.nodes[0].Bucket("default")
		for _, sent := range []string{"", sampled[:54] + "0", "01", strings.Repeat("1", 200)} {
			if _, err := keys.Put(t.Context(), "k", []byte("v"), henge.WriteOptions{Trace: sent}); err != nil {
				t.Fatal(err)
			}
		}
		if _, names := l.drain(); len(names) > 0 {
			t.Errorf("fast unsampled requests produced spans %q", names)
		}
		c.net.Cut("n1", "n3")
		c.net.Cut("n2", "n3")
		if _, err := keys.Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: henge.All, Trace: sampled[:54] + "0"}); err == nil {
			t.Fatal("a put with W=all succeeded although a replica is unreachable")
		}
		spans, names := l.drain()
		if len(spans) != 4 || spans[0].Name != "put" || spans[0].Err == "" || spans[0].Parent != [8]byte{} {
			t.Fatalf("a timed-out put has spans %q, the first being %+v", names, spans[0])
		}
		checkTree(t, spans[1:], sampledTrace, spans[0].ID)
	})
}

// A replica's span ends when its response arrives, and excludes the time that the coordinator then waits for the
// others.
func TestTrace_IdentifiesSlowDisk(t *testing.T) {
	var l spanCollector
	var slow atomic.Pointer[string]
	withClusterOptions(t, 3, func(o *henge.Options) {
		l.install(o)
		name := o.Name
		o.Seams.FS = errorfs.Wrap(o.Seams.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if at := slow.Load(); at != nil && *at == name && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo) {
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		}))
	}, func(t *testing.T, c *testCluster) {
		for i := range c.nodes {
			name := fmt.Sprintf("n%d", i+1)
			l.drain()
			slow.Store(&name)
			if _, err := c.nodes[0].Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: henge.All}); err != nil {
				t.Fatal(err)
			}
			slow.Store(nil)
			spans, names := l.drain()
			if len(spans) != 4 {
				t.Fatalf("a put with a slow disk on %s has spans %q", name, names)
			}
			for _, s := range spans[1:] {
				if took := s.End.Sub(s.Start); took >= 50*time.Millisecond != (s.Name == "replica "+name) {
					t.Errorf("the disk of %s was slow, but the trace shows %v for %s", name, took, s.Name)
				}
			}
		}
	})
}
