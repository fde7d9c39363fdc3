package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/ring"
)

// testCluster runs several Gossip instances in a synctest bubble. Process i listens on testAddr(i) unless its options
// say otherwise.
type testCluster struct {
	*testing.T
	net  *testNetwork
	open map[int]*Gossip
	logs *logRecorder
}

// newTestCluster returns an empty cluster. It must be called in a bubble, and its cleanup waits for memberlist's
// goroutines.
func newTestCluster(t *testing.T) *testCluster {
	w := &testCluster{T: t, net: newNetwork(), open: map[int]*Gossip{}, logs: &logRecorder{}}
	t.Cleanup(func() {
		for i := range w.open {
			w.close(i)
		}
		time.Sleep(2 * time.Minute)
	})
	return w
}

// kill stops process i without a leave broadcast.
func (w *testCluster) kill(i int) {
	g := w.open[i]
	delete(w.open, i)
	w.net.mu.Lock()
	delete(w.net.nodes, g.Addr())
	w.net.mu.Unlock()
	w.Cleanup(func() { _ = g.Close() }) // already disconnected, so no peer receives the leave
}

func testAddr(i int) string { return fmt.Sprintf("10.0.0.%d:7422", i) }

func testPeer(i int) ring.Peer {
	return ring.Peer{
		ID: ring.NodeID(i), Name: fmt.Sprintf("n%d", i), Zone: "z", Nonce: uint64(1000 + i),
		HTTP: fmt.Sprintf("10.0.0.%d:7420", i), RPC: fmt.Sprintf("10.0.0.%d:7421", i),
	}
}

// start opens process i with processes 1 and 2 as seeds, after applying changes to its options.
func (w *testCluster) start(i int, changes ...func(*Options)) *Gossip {
	w.Helper()
	o := Options{Self: testPeer(i), Bind: testAddr(i), Seeds: []string{testAddr(1), testAddr(2)}, Logger: slog.New(w.logs)}
	for _, change := range changes {
		change(&o)
	}
	o.Transport = w.net.attach(o.Bind)
	g, err := Open(context.Background(), o)
	if err != nil {
		w.Fatal(err)
	}
	w.open[i] = g
	return g
}

func (w *testCluster) close(i int) {
	w.Helper()
	g := w.open[i]
	delete(w.open, i)
	if err := g.Close(); err != nil {
		w.Errorf("close %d: %v", i, err)
	}
}

// startAll starts processes 1 to n and waits until all see each other. A node that misses a broadcast catches up at the
// next push/pull, after 30 s.
func (w *testCluster) startAll(n int, changes ...func(*Options)) {
	w.Helper()
	for i := 1; i <= n; i++ {
		w.start(i, changes...)
	}
	w.waitFor(time.Minute, "all nodes see each other", func() bool { return w.allSee(n) })
}

func (w *testCluster) allSee(n int) bool {
	for _, g := range w.open {
		if len(g.Peers()) != n {
			return false
		}
	}
	return true
}

// peerNames returns the space-separated names of process i's peers.
func (w *testCluster) peerNames(i int) string {
	var names []string
	for _, p := range w.open[i].Peers() {
		names = append(names, p.Name)
	}
	return strings.Join(names, " ")
}

// waitFor polls cond in virtual time, and returns how long it took to become true.
func (w *testCluster) waitFor(limit time.Duration, what string, cond func() bool) time.Duration {
	w.Helper()
	begin := time.Now()
	for !cond() {
		if time.Since(begin) > limit {
			for i := range w.open {
				w.Logf("%d sees %s", i, w.peerNames(i))
			}
			w.Fatalf("%s: not within %v", what, limit)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(begin)
}

// logRecorder is a slog.Handler that records messages above debug level.
type logRecorder struct {
	mu    sync.Mutex
	lines []string // guarded by mu
}

func (c *logRecorder) Enabled(_ context.Context, level slog.Level) bool {
	return level > slog.LevelDebug
}
func (c *logRecorder) WithAttrs([]slog.Attr) slog.Handler { return c }
func (c *logRecorder) WithGroup(string) slog.Handler      { return c }
func (c *logRecorder) Handle(_ context.Context, r slog.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = append(c.lines, r.Message)
	return nil
}

func (c *logRecorder) all() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.lines)
}

// testNetwork carries packets and streams between transports in a bubble. Packets to another partition are dropped, and
// dials to it time out.
type testNetwork struct {
	mu           sync.Mutex // guards the fields below
	nodes        map[string]*testTransport
	part         map[string]int // partition of each address; 0 by default
	dials        map[string]int // dial count by target address
	dropsPackets bool           // only streams get through
	largest      int            // size of the largest packet
	kinds        [256]int       // packet count by first byte
}

func newNetwork() *testNetwork {
	return &testNetwork{nodes: map[string]*testTransport{}, part: map[string]int{}, dials: map[string]int{}}
}

const packetDelay = time.Millisecond

var errConnRefused = errors.New("connection refused")

func (n *testNetwork) setPartition(part int, addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, addr := range addrs {
		n.part[addr] = part
	}
}

// takeDialCounts returns the number of dials to each address since the last call.
func (n *testNetwork) takeDialCounts() map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	dials := n.dials
	n.dials = map[string]int{}
	return dials
}

// findTransport returns the transport at to, if any. ok is false if a partition separates the addresses.
func (n *testNetwork) findTransport(from, to string) (t *testTransport, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodes[to], n.part[from] == n.part[to]
}

// attach creates a transport that listens on addr.
func (n *testNetwork) attach(addr string) *testTransport {
	t := &testTransport{net: n, addr: addr, packets: make(chan *memberlist.Packet, 1024), streams: make(chan net.Conn, 64)}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[addr] = t
	return t
}

type testTransport struct {
	net     *testNetwork
	addr    string
	packets chan *memberlist.Packet
	streams chan net.Conn
}

var _ memberlist.Transport = (*testTransport)(nil)

func (t *testTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	addr, err := net.ResolveTCPAddr("tcp", t.addr)
	if err != nil {
		return nil, 0, err
	}
	return addr.IP, addr.Port, nil
}

func (t *testTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	t.net.mu.Lock()
	t.net.largest = max(t.net.largest, len(b))
	t.net.kinds[b[0]]++
	alive := t.net.nodes[t.addr] == t && !t.net.dropsPackets
	t.net.mu.Unlock()
	packet := &memberlist.Packet{Buf: slices.Clone(b), From: netAddr(t.addr)}
	if alive {
		time.AfterFunc(packetDelay, func() {
			to, ok := t.net.findTransport(t.addr, addr)
			if to == nil || !ok {
				return
			}
			packet.Timestamp = time.Now()
			select {
			case to.packets <- packet:
			default: // dropped, as by a full socket buffer
			}
		})
	}
	return time.Now(), nil
}

func (t *testTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t *testTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	t.net.mu.Lock()
	t.net.dials[addr]++
	alive := t.net.nodes[t.addr] == t
	t.net.mu.Unlock()
	to, ok := t.net.findTransport(t.addr, addr)
	if !ok || !alive {
		time.Sleep(timeout)
		return nil, fmt.Errorf("dial %s: %w", addr, context.DeadlineExceeded)
	}
	if to == nil {
		return nil, fmt.Errorf("dial %s: %w", addr, errConnRefused)
	}
	here, there := net.Pipe()
	to.streams <- there
	return here, nil
}

func (t *testTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t *testTransport) Shutdown() error {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	if t.net.nodes[t.addr] == t {
		delete(t.net.nodes, t.addr)
	}
	return nil
}

type netAddr string

func (netAddr) Network() string  { return "udp" }
func (a netAddr) String() string { return string(a) }
