package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/internal/testutil/must"
)

// partitionFor separates processes 1 and 2 from the other three for d.
func (w *testCluster) partitionFor(d time.Duration) {
	w.Helper()
	w.net.setPartition(1, testAddr(1), testAddr(2))
	time.Sleep(d)
	if w.peerNames(1) != "n1 n2" || w.peerNames(3) != "n3 n4 n5" {
		w.Fatalf("after %v 1 sees %s and 3 sees %s", d, w.peerNames(1), w.peerNames(3))
	}
	w.net.setPartition(0, testAddr(1), testAddr(2))
}

// Memberlist forgets dead nodes after GossipToTheDeadTime (30 s), but the rejoin loop must still find them.
func TestRejoin_HealsPartition(t *testing.T) {
	for _, d := range []time.Duration{45 * time.Second, 5 * time.Minute} {
		t.Run(d.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.startAll(5, func(o *Options) { o.Seeds = []string{testAddr(1)} })
				w.partitionFor(d)
				took := w.waitFor(time.Minute, "all nodes see each other", func() bool { return w.allSee(5) })
				t.Logf("merged %v after the partition healed", took)
			})
		})
	}
}

// The only seed is gone, so the partition can heal only through previously seen addresses.
func TestRejoin_HealsPartitionWithoutSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(5, func(o *Options) { o.Seeds = []string{testAddr(1)} })
		w.close(1)
		w.net.setPartition(1, testAddr(2), testAddr(3))
		time.Sleep(5 * time.Minute)
		if w.peerNames(2) != "n2 n3" || w.peerNames(4) != "n4 n5" {
			t.Fatalf("2 sees %s and 4 sees %s", w.peerNames(2), w.peerNames(4))
		}
		w.net.setPartition(0, testAddr(2), testAddr(3))
		w.waitFor(time.Minute, "all nodes see each other", func() bool { return w.allSee(4) })
	})
}

// After all nodes restart at new addresses, only the persisted peer addresses connect them.
func TestRejoin_MassRestartAtNewAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		known := func() []string { return []string{testAddr(3), testAddr(104)} }
		for i := 3; i <= 5; i++ { // the seeds never start
			w.start(i, func(o *Options) { o.Bind, o.Known = testAddr(100+i), known })
		}
		w.waitFor(time.Minute, "all nodes see each other", func() bool { return w.allSee(3) })
	})
}

// One live address is found among 200 that each take two seconds to time out.
func TestRejoin_ManyDeadAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		var known []string
		for i := range 200 {
			known = append(known, fmt.Sprintf("10.1.0.%d:7422", i))
		}
		w.net.setPartition(1, known...)
		w.start(4, func(o *Options) { o.Seeds = nil })
		w.start(5, func(o *Options) {
			o.Seeds = known[:100]
			o.Known = func() []string { return append(slices.Clone(known[100:]), testAddr(4)) }
		})
		took := w.waitFor(10*time.Minute, "the live node is found", func() bool { return w.allSee(2) })
		t.Logf("found after %v", took)
	})
}

func TestRejoin_IdleInHealthyCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(5, withCluster(strings.Repeat("ab", 16)))
		w.net.takeDialCounts()
		time.Sleep(10 * time.Minute)
		// Memberlist's own push/pull runs every 30 s, which makes 100 dials for five members.
		total := 0
		for n := range maps.Values(w.net.takeDialCounts()) {
			total += n
		}
		if total > 110 {
			t.Errorf("%d dials in ten minutes", total)
		}
	})
}

// A node without peers retries indefinitely, but logs only one warning.
func TestRejoin_LoneNodeWarnsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.start(3)
		time.Sleep(time.Hour)
		if got := w.logs.all(); !slices.Equal(got, []string{"cannot reach any other node; retrying"}) {
			t.Errorf("log after an hour: %q", got)
		}
		if dials := w.net.takeDialCounts(); dials[testAddr(1)] < 3600 {
			t.Errorf("dials in an hour: %v", dials)
		}
		w.start(1)
		w.waitFor(2*time.Second, "the node finds its seed", func() bool { return w.allSee(2) })
	})
}

// The node that bootstraps the cluster may start last. The others must keep the short rejoin interval although they
// have found each other.
func TestRejoin_BootstrapNodeStartsLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		noSeeds := func(o *Options) { o.Seeds = nil }
		w.start(2)
		w.start(3)
		time.Sleep(2 * time.Second)
		w.start(1, noSeeds)
		w.waitFor(time.Second, "the others find n1", func() bool { return w.allSee(3) })
	})
}

// The node that bootstraps the cluster finds the others within seconds, even if it has missed their announcements.
func TestRejoin_BootstrapNodeMissesGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.net.dropsPackets = true
		withSeeds := func(seeds ...string) func(*Options) {
			return func(o *Options) { o.Seeds = seeds }
		}
		w.start(1, withSeeds())
		w.start(2, withSeeds(testAddr(1)))
		time.Sleep(time.Second)
		w.start(3, withSeeds(testAddr(2)))
		w.waitFor(7*time.Second, "n1 finds n3", func() bool { return w.allSee(3) })
	})
}

func TestSampleAddrs_Uniform(t *testing.T) {
	g := &Gossip{opts: Options{}}
	g.opts.EnsureDefaults()
	var addrs []string
	for i := range 20 {
		addrs = append(addrs, testAddr(i), testAddr(i))
	}
	drawn := map[string]int{}
	for range 1000 {
		got := g.sampleAddrs(slices.Clone(addrs), map[string]bool{testAddr(0): true})
		for _, addr := range got {
			drawn[addr]++
		}
		slices.Sort(got)
		if len(slices.Compact(got)) != maxJoinsPerRound {
			t.Fatalf("sampled %v", got)
		}
	}
	for i := range 20 { // expect about 421 of 1,000 each
		if n := drawn[testAddr(i)]; (i == 0) != (n == 0) || (i > 0 && (n < 300 || n > 550)) {
			t.Errorf("%s was sampled %d times", testAddr(i), n)
		}
	}
}

// If nodes keep restarting at new addresses, the set of seen addresses stays bounded and includes the newest.
func TestRejoin_SeenAddrsAreBounded(t *testing.T) {
	g := &Gossip{
		members: map[string]member{}, seenAddrs: map[string]bool{}, changed: make(chan struct{}, 1), log: slog.New(slog.DiscardHandler),
		deadSince: map[string]time.Time{},
	}
	for i := range 2 * maxSeenAddrs {
		n := &memberlist.Node{Name: "n", Addr: net.IPv4(10, 0, byte(i>>8), byte(i)), Port: 7422}
		g.recordMember(n)
		if len(g.seenAddrs) > maxSeenAddrs || !g.seenAddrs[n.Address()] {
			t.Fatalf("%d addresses remembered; includes the newest: %v", len(g.seenAddrs), g.seenAddrs[n.Address()])
		}
	}
	delegate{g}.NotifyLeave(&memberlist.Node{Name: "n"})
	if len(g.members) != 0 || len(g.seenAddrs) != maxSeenAddrs {
		t.Errorf("%d members, %d remembered", len(g.members), len(g.seenAddrs))
	}
}

// dnsQueries is signalled on every DNS query.
var dnsQueries = make(chan struct{}, 1)

// TestMain installs a DNS resolver that never responds. It does so for all tests, because memberlist's goroutines
// outlive their test and would race with a later change.
func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		trySignal(dnsQueries)
		c, _ := net.Pipe()
		return c, nil
	}}
	os.Exit(m.Run())
}

// With DNS down, as after a power outage, a node still finds its persisted peers and still closes promptly.
func TestRejoin_UnresponsiveDNS(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	a := must.Get(Open(t.Context(), Options{Self: testPeer(1), Bind: "127.0.0.1:0", Local: true}))(t)
	defer a.Close() //nolint:errcheck // the test is over
	found := make(chan struct{}, 1)
	a.Subscribe(func() {
		if len(a.Peers()) == 2 {
			trySignal(found)
		}
	})
	b := must.Get(Open(t.Context(), Options{
		Self: testPeer(2), Bind: "127.0.0.1:0", Local: true, Rejoin: 10 * time.Millisecond,
		Seeds: []string{"n1.example:1", "n2.example:1", "n3.example:1", "n4.example:1", "n5.example:1"},
		Known: func() []string { return []string{a.Addr()} },
	}))(t)
	select {
	case <-found:
	case <-time.After(2 * dialTimeout):
		t.Errorf("known peer not found after %v", 2*dialTimeout)
	}
	<-dnsQueries // may be a stale signal
	<-dnsQueries
	begin := time.Now()
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if took := time.Since(begin); took > 3*dialTimeout {
		t.Errorf("Close took %v", took)
	}
}
