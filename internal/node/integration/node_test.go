package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// A node with seeds is not ready until it has received the cluster state.
func TestReady_WaitsForSeeds(t *testing.T) {
	node := openNode(t, t.TempDir(), henge.Options{RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", Join: []string{"127.0.0.1:1"}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := node.Ready(ctx); !errors.Is(err, henge.ErrNotReady) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	if _, err := node.Bucket("default").Put(t.Context(), "k", nil, henge.WriteOptions{}); !errors.Is(err, henge.ErrNotReady) || henge.OutcomeOf(err) != henge.None {
		t.Errorf("put: %v", err)
	}
}

// A failed Open releases the directory lock and all listeners.
func TestOpen_FailureReleasesResources(t *testing.T) {
	taken := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer func() { _ = taken.Close() }()
	busy := taken.Addr().String()
	port, err := cluster.FreePorts(t.Context(), 1) // outside the ephemeral port range
	if err != nil {
		t.Fatal(err)
	}
	spare := fmt.Sprintf("127.0.0.1:%d", port)
	dir := t.TempDir()

	for name, o := range map[string]henge.Options{
		"HTTP":   {HTTP: busy},
		"RPC":    {HTTP: spare, RPC: busy, Gossip: "127.0.0.1:0"},
		"gossip": {HTTP: spare, RPC: "127.0.0.1:0", Gossip: busy},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 { // the second attempt would hit anything that the first leaked
				node, err := henge.Open(t.Context(), dir, o)
				if err == nil {
					_ = node.Close()
					t.Fatal("opened on an address in use")
				}
				if !strings.Contains(err.Error(), busy) || !errors.Is(err, syscall.EADDRINUSE) {
					t.Errorf("the error does not name the address in use: %v", err)
				}
			}
		})
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := henge.Open(canceled, dir, henge.Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("Open with a canceled context: %v", err)
	}

	node := openNode(t, dir, henge.Options{HTTP: spare})
	if err := node.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	if again, err := henge.Open(t.Context(), dir, henge.Options{}); err == nil {
		_ = again.Close()
		t.Error("one directory was opened twice")
	} else if !strings.Contains(err.Error(), dir) {
		t.Errorf("a locked directory: %v", err)
	}
}

func TestOptions_Invalid(t *testing.T) {
	for name, tc := range map[string]struct {
		o    henge.Options
		word string
	}{
		"an address without a port":     {henge.Options{HTTP: "localhost"}, "HTTP"},
		"an invalid TLS name":           {henge.Options{TLSNames: []string{"ü ü"}}, "TLS name"},
		"partitions not a power of two": {henge.Options{Partitions: 100}, "partitions"},
		"too few partitions":            {henge.Options{Partitions: 4}, "partitions"},
		"replicas below one":            {henge.Options{Replicas: -1}, "replicas"},
		"more nodes than partitions":    {henge.Options{Init: true, Expect: 40, RPC: "x:1", Gossip: "x:2"}, "expect"},
		"expect without init":           {henge.Options{Expect: 3, RPC: "x:1", Gossip: "x:2"}, "Init"},
		"RPC without gossip":            {henge.Options{RPC: "127.0.0.1:0"}, "Gossip"},
		"seeds without an address":      {henge.Options{Join: []string{"x:1"}}, "address"},
		"negative MaxInFlight":          {henge.Options{MaxInFlight: -1}, "MaxInFlight"},
		"negative CacheBytes":           {henge.Options{CacheBytes: -1}, "CacheBytes"},
		"a memtable in MiB, not bytes":  {henge.Options{MemTableBytes: 64}, "MemTableBytes"},
		"a name that is too long":       {henge.Options{Name: strings.Repeat("n", 600)}, "name"},
		"a zone that is too long":       {henge.Options{Zone: strings.Repeat("z", 600)}, "zone"},
	} {
		t.Run(name, func(t *testing.T) {
			tc.o.Seams.FS = vfs.NewMem()
			node, err := henge.Open(t.Context(), "node", tc.o)
			if err == nil {
				_ = node.Close()
				t.Fatal("Open succeeded")
			}
			if !strings.Contains(err.Error(), tc.word) {
				t.Errorf("the error does not mention %s: %v", tc.word, err)
			}
		})
	}
	both := henge.Options{Partitions: 100, Replicas: 99}
	both.EnsureDefaults()
	if err := both.Validate(); err == nil || !strings.Contains(err.Error(), "partitions") || !strings.Contains(err.Error(), "replicas") {
		t.Errorf("Validate does not report both problems: %v", err)
	}
	var zero henge.Options
	zero.EnsureDefaults()
	if err := zero.Validate(); err != nil || zero.Logger == nil || zero.Registry == nil {
		t.Errorf("the zero value: %v", err)
	}
}

// waitForStop waits until a node stops by itself, and returns the reason.
func waitForStop(t *testing.T, node *henge.Node) error {
	t.Helper()
	select {
	case <-node.Done():
		return node.Err()
	case <-time.After(30 * time.Second):
		t.Fatal("the node did not stop")
		return nil
	}
}

// A data directory cannot be used to join a different cluster.
func TestForeignSeed_WrongDirectoryStopsNode(t *testing.T) {
	dir := t.TempDir()
	on := henge.Options{RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", LocalGossip: true}
	foreign := openNode(t, filepath.Join(dir, "foreign"), on)
	must.Do(t, foreign.Ready(t.Context()))
	must.Do(t, foreign.Close())
	home := openNode(t, filepath.Join(dir, "home"), on)
	must.Do(t, home.Ready(t.Context()))
	on.Join = []string{home.Addrs().Gossip}
	foreign = openNode(t, filepath.Join(dir, "foreign"), on)
	err := waitForStop(t, foreign)
	if !errors.Is(err, henge.ErrWrongCluster) || !strings.Contains(err.Error(), "belongs to cluster") || !strings.Contains(err.Error(), on.Join[0]) {
		t.Errorf("%v", err)
	}
	if err := home.Err(); err != nil {
		t.Errorf("the seed node stopped: %v", err)
	}
}

// A restarted node accepts no connections until its cluster state is installed in the store. Before that it cannot
// store anything, and it may have been expelled.
func TestOpen_InstallsStateBeforeServing(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.close(2)
		var accepting, announced atomic.Bool
		c.configure = func(o *henge.Options) {
			o.HTTP = o.Name + ":7420"
			o.Seams.Network = acceptWatcher{o.Seams.Network, &accepting}
			o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
				m, err := c.join(self)
				return announceHook{m, func(self ring.Peer) {
					if !self.Doc.IsZero() && !announced.Swap(true) {
						time.Sleep(time.Second) // give a premature listener time to start
						if accepting.Load() {
							t.Error("the node accepts connections before it has announced its cluster state")
						}
					}
				}}, err
			}
		}
		c.open(2)
		c.waitReady()
		if time.Sleep(time.Second); !announced.Load() || !accepting.Load() {
			t.Errorf("cluster state announced: %v, accepting connections: %v", announced.Load(), accepting.Load())
		}
	})
}

// Ready blocks until a quorum is reachable, which makes it suitable for rolling restarts. A node that finds no peers
// becomes ready after ten seconds.
func TestReady_WaitsForQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i := range c.nodes {
			c.close(i)
		}

		begun := time.Now()
		opened := make(chan struct{})
		time.AfterFunc(3*time.Second, func() { c.open(1); close(opened) })
		c.open(0)
		if err := c.nodes[0].Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun); took < 3*time.Second || took > 4*time.Second {
			t.Errorf("ready after %s, want just after the second node started at 3s", took)
		}
		<-opened

		c.close(0)
		c.close(1)
		begun = time.Now()
		c.open(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := c.nodes[0].Ready(ctx); !errors.Is(err, henge.ErrNotReady) || !strings.Contains(err.Error(), "n2 (") {
			t.Errorf("Ready without peers: %v; want the names of the missing nodes", err)
		}

		if err := c.nodes[0].Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun).Round(time.Second); took != 10*time.Second {
			t.Errorf("without peers, ready after %s, want 10s", took)
		}
	})
}

// announceHook calls before ahead of each gossip announcement.
type announceHook struct {
	replication.Membership
	before func(self ring.Peer)
}

func (m announceHook) Announce(self ring.Peer) {
	m.before(self)
	m.Membership.Announce(self)
}

// acceptWatcher records when any of its listeners starts accepting.
type acceptWatcher struct {
	rpc.Network
	accepting *atomic.Bool
}

func (w acceptWatcher) Listen(addr string) (net.Listener, error) {
	l, err := w.Network.Listen(addr)
	return watchedListener{l, w.accepting}, err
}

type watchedListener struct {
	net.Listener
	accepting *atomic.Bool
}

func (l watchedListener) Accept() (net.Conn, error) {
	l.accepting.Store(true)
	return l.Listener.Accept()
}

func TestOpen_KeepsStoredNameAndZone(t *testing.T) {
	must.SkipUnlessLong(t)
	cases := map[string]struct {
		name, zone string
		want       []string // log fragments; nil if no warning is expected
	}{
		"as before":     {"n2", "rack1", nil},
		"not specified": {"", "", nil},
		"another name":  {"other", "rack1", []string{"ignoring new node name", "name=n2 ignored=other", "henge layout stage replace n2 NEW"}},
		"another zone":  {"n2", "rack2", []string{"ignoring new zone", "zone=rack1 ignored=rack2", "henge layout stage set n2 --zone rack2"}},
		"both changed":  {"other", "rack2", []string{"ignoring new node name", "ignoring new zone"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			withClusterOptions(t, 2, func(o *henge.Options) { o.Zone = "rack1" }, func(t *testing.T, tc *testCluster) {
				tc.close(1)
				var log bytes.Buffer
				tc.configure = func(o *henge.Options) {
					o.Name, o.Zone, o.Logger = c.name, c.zone, slog.New(slog.NewTextHandler(&log, nil))
				}
				tc.open(1)
				tc.waitReady()
				status := tc.nodes[1].Status(t.Context())
				tc.close(1) // flushes the log
				for _, want := range c.want {
					if !strings.Contains(log.String(), want) {
						t.Errorf("the log lacks %q:\n%s", want, &log)
					}
				}
				if c.want == nil && strings.Contains(log.String(), "ignoring new") {
					t.Errorf("unexpected warning in the log:\n%s", &log)
				}
				if strings.Contains(log.String(), "node=other") || status.Name != "n2" {
					t.Errorf("the status has the name %s, or the log uses the ignored name:\n%s", status.Name, &log)
				}
			})
		})
	}
}

// gatedLog counts "large value" log lines, and blocks until the gate channel is closed.
type gatedLog struct {
	gate  atomic.Pointer[chan struct{}]
	lines atomic.Int64
}

var _ slog.Handler = (*gatedLog)(nil)

func (*gatedLog) Enabled(context.Context, slog.Level) bool { return true }
func (g *gatedLog) WithAttrs([]slog.Attr) slog.Handler     { return g }
func (g *gatedLog) WithGroup(string) slog.Handler          { return g }

func (g *gatedLog) Handle(_ context.Context, r slog.Record) error {
	if gate := g.gate.Load(); gate != nil {
		<-*gate
	}
	if r.Message == "large value" {
		g.lines.Add(1)
	}
	return nil
}

// Puts that log a line complete even while the log handler is blocked.
func TestLogger_DoesNotBlockRequests(t *testing.T) {
	log := &gatedLog{}
	withClusterOptions(t, 1, func(o *henge.Options) { o.Logger = slog.New(log) }, func(t *testing.T, c *testCluster) {
		gate := make(chan struct{})
		log.gate.Store(&gate)
		for range 3 {
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, errors.New("the put is blocked on the log"))
			done := make(chan error, 1)
			go func() {
				_, err := c.nodes[0].Bucket("default").Put(ctx, "large", make([]byte, request.WarnValue+1), henge.WriteOptions{})
				done <- err
			}()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("put: %v", err)
				}
			case <-ctx.Done():
				t.Error(context.Cause(ctx))
			}
			cancel()
		}
		close(gate)
		c.close(0)
		if lines := log.lines.Load(); lines != 3 {
			t.Errorf("got %d log lines after unblocking and Close, want 3", lines)
		}
	})
}
