package integration

import (
	"bytes"
	"io"
	"log/slog"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// requestCost is the cost of one request, summed over all nodes.
type requestCost struct {
	allocations float64 // including those of the in-memory network and disks
	messages    float64 // requests between nodes
	keysWritten float64 // in Pebble
	keysRead    float64
}

// The budget of the most common requests, as the Go client sends them to the key's coordinator in a cluster of three.
// Messages and keys are exact. Allocations are upper bounds, a little above the measured counts, which -v prints. Lower
// a bound after an optimization, and raise one only for a feature that is worth its cost on every request.
func TestCost_Budget(t *testing.T) {
	must.SkipUnlessLong(t)                          // under the race detector, sync.Pool drops items at random
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // sync.Pool has a cache for each processor
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	noAntiEntropy := func(o *henge.Options) { o.AntiEntropyInterval = -1 }
	withClusterOptions(t, 3, noAntiEntropy, func(t *testing.T, c *testCluster) {
		send := dialFrames(t, c.nodes[0])
		key := keysCoordinatedBy(c.nodes[0], "key", 1)[0]
		put := wire.Call{Op: wire.OpPut, Bucket: "default", Key: key, Value: bytes.Repeat([]byte("v"), 1024)}
		get := wire.Call{Op: wire.OpGet, Bucket: "default", Key: key}
		strictGet := get
		strictGet.Read.Strict = request.On

		for _, tc := range []struct {
			name string
			call wire.Call
			want requestCost
		}{
			// Each replica writes the object and a record of the leaf log.
			{"put", put, requestCost{allocations: 107, messages: 2, keysWritten: 6}},
			{"get under a lease", get, requestCost{allocations: 13}},
			{"quorum get", strictGet, requestCost{allocations: 36, messages: 1}},
		} {
			time.Sleep(time.Second) // leases are granted only some time after a start or a write
			frame := encodeCall(t, nil, 1, true, &tc.call)
			got := measureCost(t, c, func() { send(frame) })
			t.Logf("%s: %+v", tc.name, got)

			got.allocations = max(got.allocations, tc.want.allocations)
			if got != tc.want {
				t.Errorf("a %s costs %+v, want %+v", tc.name, got, tc.want)
			}
		}
	})
}

// Under load, puts share the allocations of their unit. With 64 callers on real processes, a unit has about six puts.
func TestCost_PutsOfUnit(t *testing.T) {
	must.SkipUnlessLong(t) // see TestCost_Budget
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	noAntiEntropy := func(o *henge.Options) { o.AntiEntropyInterval = -1 }
	withClusterOptions(t, 3, noAntiEntropy, func(t *testing.T, c *testCluster) {
		const puts, maxAllocations = 6, 35
		var frames []byte
		for i, key := range keysCoordinatedBy(c.nodes[0], "key", puts) {
			put := wire.Call{Op: wire.OpPut, Bucket: "default", Key: key, Value: make([]byte, 1024)}
			frames = encodeCall(t, frames, uint32(i), false, &put)
		}

		conn := upgradeConn(t, c.nodes[0])
		response := make([]byte, 1<<16)
		got := measureCost(t, c, func() {
			must.Get(conn.Write(frames))(t)
			for received := 0; received < puts; {
				n := must.Get(conn.Read(response))(t)
				received += countSuccesses(response[:n])
			}
		})

		t.Logf("%d puts: %+v", puts, got)
		if got.allocations > puts*maxAllocations {
			t.Errorf("a put makes %.1f allocations, want at most %d", got.allocations/puts, maxAllocations)
		}
	})
}

// measureCost returns the cost of a request that runs alone. Each count is the lowest of several rounds, because the
// first round fills caches and pools, and background work can add to any other.
func measureCost(t *testing.T, c *testCluster, do func()) requestCost {
	t.Helper()
	const rounds, requests = 5, 20
	sumMetrics := func() map[string]float64 {
		sum := make(map[string]float64)
		for _, n := range c.nodes {
			for name, value := range gatherMetrics(t, n) {
				sum[name] += value
			}
		}
		return sum
	}

	lowest := requestCost{math.Inf(1), math.Inf(1), math.Inf(1), math.Inf(1)}
	for range rounds {
		var start, end runtime.MemStats
		before := sumMetrics()
		runtime.ReadMemStats(&start)
		for range requests {
			do()
			synctest.Wait() // for the third replica
		}
		runtime.ReadMemStats(&end)
		after := sumMetrics()

		perRequest := func(metric string) float64 { return (after[metric] - before[metric]) / requests }
		lowest = requestCost{
			allocations: min(lowest.allocations, float64(end.Mallocs-start.Mallocs)/requests),
			messages:    min(lowest.messages, perRequest("henge_messages_total")),
			keysWritten: min(lowest.keysWritten, perRequest("henge_store_keys_written_total")),
			keysRead:    min(lowest.keysRead, perRequest("henge_store_reads_total")),
		}
	}
	return lowest
}

// encodeCall appends a frame with a call to dst.
func encodeCall(t *testing.T, dst []byte, id uint32, alone bool, m *wire.Call) []byte {
	t.Helper()
	dst, ok := wire.AppendCall(dst, id, alone, m)
	if !ok {
		t.Fatalf("cannot encode %+v", m)
	}
	return dst
}

// countSuccesses returns the number of successful replies in a sequence of frames, without allocating.
func countSuccesses(frames []byte) (count int) {
	const statusOffset, encodedOK = 4, "\x90\x03" // the first field of a wire.Reply
	for {
		f, size, err := wire.ReadFrame(frames)
		if err != nil || size == 0 {
			return count
		}
		if bytes.HasPrefix(f.Data[statusOffset:], []byte(encodedOK)) {
			count++
		}
		frames = frames[size:]
	}
}

// upgradeConn returns a connection to a node that uses the multiplexing protocol.
func upgradeConn(t *testing.T, node *henge.Node) net.Conn {
	t.Helper()
	server, ok := node.Handler().(*api.Server)
	if !ok {
		t.Fatal("the node's handler serves no calls")
	}
	lane := &quick.Lane{
		Server: api.NewServer(server, slog.New(slog.DiscardHandler)).Server, Calls: server.Calls(),
		Takes: func(string) bool { return true }, HungUp: request.HungUp, Ended: func() {},
	}
	conn, served := net.Pipe()
	lane.Take(served)
	t.Cleanup(func() {
		must.Do(t, lane.Close())
		time.Sleep(time.Second) // let the lane's disconnect check finish
	})
	must.Get(io.WriteString(conn, wire.Upgrade))(t)
	must.Get(io.ReadFull(conn, make([]byte, len(wire.Upgraded))))(t)
	return conn
}

// dialFrames connects to a node with the multiplexing protocol. The result sends one frame and waits for a successful
// response, without allocating.
func dialFrames(t *testing.T, node *henge.Node) (send func(frame []byte)) {
	t.Helper()
	conn := upgradeConn(t, node)
	response := make([]byte, 1<<16)
	return func(frame []byte) {
		_, err := conn.Write(frame)
		if err != nil {
			t.Fatal(err)
		}
		n, err := conn.Read(response)
		if err != nil || countSuccesses(response[:n]) != 1 {
			t.Fatalf("response %q, error %v", response[:n], err)
		}
	}
}
