package gossip

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

var clusterX, clusterY = strings.Repeat("0a", 16), strings.Repeat("0b", 16)

func withCluster(cluster string) func(*Options) { return func(o *Options) { o.Self.Cluster = cluster } }

func withSeeds(addrs ...string) func(*Options) { return func(o *Options) { o.Seeds = addrs } }

// mustKeepPeers checks every second for d that each process lists exactly the given peers.
func (w *testCluster) mustKeepPeers(d time.Duration, want map[int]string) {
	w.Helper()
	for range int(d / time.Second) {
		time.Sleep(time.Second)
		for i, names := range want {
			if got := w.peerNames(i); got != names {
				w.Fatalf("%d sees %q, want %q", i, got, names)
			}
		}
	}
}

func TestFilter_ReusedSeedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(4, withCluster(clusterX))

		w.close(1)
		w.start(11, withCluster(clusterY), func(o *Options) { o.Bind = testAddr(1) })
		w.start(12, withCluster(clusterY))
		w.waitFor(time.Minute, "the other cluster forms", func() bool { return w.peerNames(12) == "n11 n12" })
		w.waitFor(time.Minute, "n1's departure is detected", func() bool { return w.peerNames(2) == "n2 n3 n4" })

		w.net.takeDialCounts()
		w.close(4) // a restarted node also finds the foreign node at its seed address
		w.start(4, withCluster(clusterX), func(o *Options) { o.Self.Nonce++ })
		w.waitFor(time.Minute, "n4 rejoins", func() bool { return w.peerNames(4) == "n2 n3 n4" && w.peerNames(2) == "n2 n3 n4" })
		x, y := "n2 n3 n4", "n11 n12"
		w.mustKeepPeers(3*time.Minute, map[int]string{2: x, 3: x, 4: x, 11: y, 12: y})

		if seed, cluster := w.open[4].Stray(); seed != testAddr(1) || cluster != clusterY {
			t.Errorf("Stray returned seed %q in cluster %q", seed, cluster)
		}
		if n := w.net.takeDialCounts()[testAddr(1)]; n > 40 { // includes memberlist's own dials
			t.Errorf("foreign node was dialled %d times", n)
		}
		warnings := slices.DeleteFunc(w.logs.all(), func(line string) bool { return line != "rejected gossip from another process" })
		if len(warnings) == 0 || len(warnings) > 40 {
			t.Errorf("rejection was logged %d times", len(warnings))
		}
	})
}

// A new process reuses the address of a former member of another cluster, which contacts it before its seeds are up.
// Neither side may accept the other.
func TestFilter_NewNodeWaitsForSeedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.start(11, withCluster(clusterY), withSeeds(testAddr(4)))
		w.start(12, withCluster(clusterY), withSeeds(testAddr(11)))
		w.start(4, withSeeds(testAddr(1)))
		time.Sleep(time.Second)
		w.mustKeepPeers(time.Minute, map[int]string{4: "n4", 11: "n11 n12", 12: "n11 n12"})
		w.start(1, withCluster(clusterX))
		w.start(2, withCluster(clusterX))
		w.waitFor(time.Minute, "n4 finds its cluster", func() bool { return w.peerNames(4) == "n1 n2 n4" })
		w.announceCluster(4, clusterX)
		w.waitFor(time.Minute, "the cluster finds n4", func() bool { return w.peerNames(1) == "n1 n2 n4" && w.peerNames(2) == "n1 n2 n4" })
		w.mustKeepPeers(3*time.Minute, map[int]string{1: "n1 n2 n4", 4: "n1 n2 n4", 11: "n11 n12", 12: "n11 n12"})
	})
}

// announceCluster makes process i announce that it has joined cluster.
func (w *testCluster) announceCluster(i int, cluster string) {
	self := testPeer(i)
	self.Cluster = cluster
	w.open[i].Announce(self)
}

// Processes that wait for bootstrap together keep seeing each other, in whatever order they learn the cluster ID.
func TestFilter_BootstrapKeepsPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(4)
		for _, i := range []int{1, 3, 4, 2} {
			w.announceCluster(i, clusterX)
			for range 50 {
				time.Sleep(10 * time.Millisecond)
				if !w.allSee(4) {
					t.Fatalf("after %d: 1 sees %q, 2 sees %q, 3 sees %q, 4 sees %q", i, w.peerNames(1), w.peerNames(2), w.peerNames(3), w.peerNames(4))
				}
			}
		}
		w.start(5)
		w.waitFor(time.Second, "a new node finds the cluster", func() bool { return w.peerNames(5) == "n1 n2 n3 n4 n5" })
	})
}

// Foreign nodes that were admitted before they had a cluster remain in memberlist's state, here as the majority. They
// must neither draw a node into their cluster nor keep it out of its own.
func TestFilter_ForeignNodesInState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		for i := 12; i <= 14; i++ {
			w.start(i, withSeeds(testAddr(11)))
		}
		w.start(1, withCluster(clusterX), withSeeds(testAddr(12), testAddr(13), testAddr(14)))
		time.Sleep(10 * time.Second)
		w.start(11, withCluster(clusterY))
		time.Sleep(10 * time.Second)

		for i := 12; i <= 14; i++ {
			w.announceCluster(i, clusterY)
		}
		w.waitFor(2*time.Minute, "n1 learns their cluster ID", func() bool {
			g := w.open[1]
			g.mu.Lock()
			defer g.mu.Unlock()
			foreign := 0
			for _, m := range g.members {
				if m.peer.Cluster == clusterY {
					foreign++
				}
			}
			return foreign == 3
		})

		w.start(2, withCluster(clusterX), withSeeds(testAddr(1)))
		w.waitFor(5*time.Second, "a member finds 1", func() bool { return w.peerNames(1) == "n1 n2" && w.peerNames(2) == "n1 n2" })
		w.start(3, withSeeds(testAddr(1))) // started later: a node that joins during another's broadcast may miss it until the next push/pull
		w.waitFor(5*time.Second, "a new node finds both", func() bool { return w.peerNames(3) == "n1 n2 n3" })
		w.mustKeepPeers(3*time.Minute, map[int]string{1: "n1 n2", 2: "n1 n2", 3: "n1 n2 n3", 11: "n11 n12 n13 n14"})
	})
}

func TestFilter_SeedsOfTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.start(1, withCluster(clusterX), withSeeds())
		w.start(2, withCluster(clusterY), withSeeds())
		w.start(4)
		w.mustKeepPeers(3*time.Minute, map[int]string{4: "n4"})
		if !slices.Contains(w.logs.all(), "rejected gossip from another process") {
			t.Errorf("log is %q", w.logs.all())
		}
	})
}

// A seed that listens on all interfaces may advertise a different address than the one dialled.
func TestFilter_SeedAlias(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(2, withCluster(clusterX))
		const alias = "192.168.0.1:7422"
		w.net.mu.Lock()
		w.net.nodes[alias] = w.net.nodes[testAddr(1)]
		w.net.mu.Unlock()
		w.start(3, withSeeds(alias))
		w.waitFor(time.Second, "n3 finds the cluster", func() bool { return w.peerNames(3) == "n1 n2 n3" })
	})
}

// A process without seeds joins whichever cluster contacts it, because it may be a member that lost its disk.
func TestFilter_NodeWithoutSeeds(t *testing.T) {
	for name, own := range map[string][]string{"none": nil, "itself": {testAddr(1)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.start(2, withCluster(clusterX))
				w.start(3, withCluster(clusterX))
				w.start(1, withSeeds(own...))
				w.waitFor(time.Minute, "n1 is found", func() bool { return w.peerNames(1) == "n1 n2 n3" })
			})
		})
	}
}

// Memberlist accepts a million live or dead node states from a single stream. The member list must stay bounded.
func TestFilter_BoundsMemberCount(t *testing.T) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(2)
		const alive, left = 0, 3
		w.pushStates(testAddr(1), 3*maxProcesses, func(i int) uint64 { return uint64(i % 2 * left) })
		w.pushStates(testAddr(1), 3*maxProcesses, func(int) uint64 { return alive })
		g := w.open[1]
		if n := g.list.NumMembers(); n > maxProcesses || n < maxProcesses/2 {
			t.Errorf("%d processes are known", n)
		}
		time.Sleep(10 * time.Second)
		if !slices.Contains(w.logs.all(), "rejected gossip from another process") {
			t.Errorf("log is %q", w.logs.all())
		}
	})
}

// pushStates sends a process one push/pull stream with n node states.
func (w *testCluster) pushStates(to string, n int, state func(i int) uint64) {
	w.Helper()
	meta := must.Get(encodeMeta(ring.Peer{ID: 99}))(w)
	const pushPull = 6
	b := append([]byte{244, byte(len(gossipLabel))}, gossipLabel...)
	b = append(b, pushPull)
	b = appendMsgpackMap(b, "Nodes", uint64(n), "UserStateLen", uint64(0))
	for i := range n {
		b = appendMsgpackMap(b, "Name", []byte(fmt.Sprintf("p%d", i/2)), "Addr", []byte{10, 9, byte(i >> 8), byte(i)}, "Port", uint64(7422),
			"Meta", meta, "Incarnation", uint64(1+i), "State", state(i), "Vsn", []byte{1, 5, 2, 0, 0, 0})
	}
	c := must.Get(w.net.attach(testAddr(99)).DialTimeout(to, time.Second))(w)
	go func() { _, _ = io.Copy(io.Discard, c) }() // ends with the stream
	must.Get(c.Write(b))(w)
	synctest.Wait()
}

// appendMsgpackMap appends alternating keys and values as a MessagePack map.
func appendMsgpackMap(b []byte, pairs ...any) []byte {
	b = append(b, 0x80|byte(len(pairs)/2))
	for _, v := range pairs {
		switch v := v.(type) {
		case string:
			b = append(append(b, 0xa0|byte(len(v))), v...)
		case []byte:
			b = append(binary.BigEndian.AppendUint16(append(b, 0xda), uint16(len(v))), v...)
		case uint64:
			b = binary.BigEndian.AppendUint64(append(b, 0xcf), v)
		}
	}
	return b
}

// If two nodes that already know each other bootstrap different clusters, both detect it.
func TestStray_SplitBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(2)
		w.announceCluster(1, clusterX)
		w.announceCluster(2, clusterY)
		time.Sleep(time.Minute)
		for i, want := range map[int][2]string{1: {testAddr(2), clusterY}, 2: {testAddr(1), clusterX}} {
			if seed, cluster := w.open[i].Stray(); [2]string{seed, cluster} != want {
				t.Errorf("process %d sees %q of %q, want %q", i, seed, cluster, want)
			}
		}
	})
}
