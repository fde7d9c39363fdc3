package gossip

import (
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

func TestGossip_Discovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(3)
		for i, g := range w.open {
			var want []ring.Peer
			for j := 1; j <= 3; j++ {
				p := testPeer(j)
				p.Gossip = testAddr(j)
				want = append(want, p)
			}
			if diff := cmp.Diff(want, g.Peers()); diff != "" {
				t.Errorf("%d sees (-want +got):\n%s", i, diff)
			}
			if g.Addr() != testAddr(i) || g.malformed.Load() != 0 {
				t.Errorf("%d is at %s and counted %d malformed", i, g.Addr(), g.malformed.Load())
			}
		}
	})
}

// Nodes that start together, with the seed last, find each other without waiting for the normal rejoin interval.
func TestRejoin_FastWhenStartedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.start(3)
		w.start(2)
		time.Sleep(time.Second / 4)
		w.start(1)
		w.waitFor(time.Second, "the seed is found", func() bool {
			return strings.HasPrefix(w.peerNames(2), "n1 n2") && strings.HasPrefix(w.peerNames(3), "n1") && strings.HasSuffix(w.peerNames(3), "n3")
		})
	})
}

func TestClose_BroadcastsLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(3)
		begin := time.Now()
		w.close(2)
		if took := time.Since(begin); took > leaveTimeout {
			t.Errorf("Close took %v", took)
		}
		w.waitFor(time.Second, "the others see the departure", func() bool { return w.allSee(2) })
	})
}

func TestGossip_DetectsFailure(t *testing.T) {
	for name, c := range map[string]struct {
		local  bool
		within time.Duration
	}{"on one machine": {true, 6 * time.Second}, "in a network": {false, 30 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.startAll(5, func(o *Options) { o.Local = c.local })
				w.kill(5)
				took := w.waitFor(c.within, "the others detect the failure", func() bool { return w.allSee(4) })
				t.Logf("detected after %v", took)
			})
		})
	}
}

// A node restarts with the same ID and a new nonce while the others still consider its previous process alive.
func TestGossip_Restart(t *testing.T) {
	for name, bind := range map[string]string{"at its address": testAddr(3), "at another address": testAddr(9)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.startAll(3)
				w.kill(3)
				w.start(3, func(o *Options) { o.Self.Nonce, o.Bind = 77, bind })
				w.waitFor(2*time.Second, "the new process is seen", func() bool {
					return slices.ContainsFunc(w.open[1].Peers(), func(p ring.Peer) bool { return p.ID == 3 && p.Nonce == 77 && p.Gossip == bind })
				})
				w.waitFor(time.Minute, "the old process is removed", func() bool { return w.allSee(3) })
				for range 60 {
					time.Sleep(time.Second)
					if got := w.peerNames(1); got != "n1 n2 n3" {
						t.Fatalf("1 sees %s", got)
					}
				}
			})
		})
	}
}

func TestPeers_ListsDuplicateIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(3)
		w.start(4, func(o *Options) { o.Self.ID, o.Self.Nonce = 3, 5 })
		w.waitFor(5*time.Second, "all see both", func() bool { return w.allSee(4) })
		time.Sleep(5 * time.Minute)
		for i, g := range w.open {
			var nonces []uint64
			for _, p := range g.Peers() {
				if p.ID == 3 {
					nonces = append(nonces, p.Nonce)
				}
			}
			if !slices.Equal(nonces, []uint64{5, 1003}) {
				t.Errorf("%d sees processes %v of node 3, want both, by nonce", i, nonces)
			}
		}
	})
}

func TestAnnounce_Propagates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(3)
		var calls atomic.Int64
		w.open[3].Subscribe(func() { calls.Add(1) })
		self := testPeer(1)
		self.Cluster, self.Leaving = strings.Repeat("ab", 16), true
		for v := range uint64(3) {
			self.Doc = ring.Name{Era: ring.Era{Number: 1, Random: 1 << 63}, Version: 7 + v, Hash: ring.Hash{1, 2, 15: 9}}
			w.open[1].Announce(self)
		}
		self.Gossip = testAddr(1)
		w.waitFor(2*time.Second, "all nodes have the latest metadata", func() bool {
			return !slices.ContainsFunc([]int{1, 2, 3}, func(i int) bool { return w.open[i].Peers()[0] != self })
		})
		if calls.Load() == 0 {
			t.Error("the subscriber was not called")
		}
		self.Name = strings.Repeat("x", 256)
		w.open[1].Announce(self)
		time.Sleep(10 * time.Second)
		if p := w.open[3].Peers()[0]; p.Name != "n1" || !slices.Contains(w.logs.all(), "cannot gossip this node's new metadata") {
			t.Errorf("after an oversized announcement the name is %q, log %q", p.Name, w.logs.all())
		}
	})
}

// fixedMetaDelegate publishes arbitrary bytes as its metadata.
type fixedMetaDelegate struct {
	delegate
	meta []byte
}

func (s fixedMetaDelegate) NodeMeta(int) []byte { return s.meta }

func TestPeers_OmitsMalformedMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(2)
		c := memberlist.DefaultLANConfig()
		c.Name, c.Label, c.Transport = "foreign", gossipLabel, w.net.attach(testAddr(7))
		c.Delegate, c.LogOutput, c.DNSConfigPath = fixedMetaDelegate{meta: []byte("hello")}, t.Output(), ""
		list := must.Get(memberlist.Create(c))(t)
		must.Get(list.Join([]string{testAddr(1)}))(t)
		w.waitFor(time.Minute, "both count the malformed metadata", func() bool { return w.open[1].malformed.Load() > 0 && w.open[2].malformed.Load() > 0 })
		before := w.open[1].malformed.Load()
		for range 100 {
			if got := w.peerNames(1); got != "n1 n2" {
				t.Fatalf("1 sees %s", got)
			}
		}
		if got := w.open[1].malformed.Load(); got != before {
			t.Errorf("100 calls to Peers counted %d more", got-before)
		}
		if err := list.Shutdown(); err != nil {
			t.Error(err)
		}
	})
}

// Even with the largest metadata, packets are small enough to avoid IP fragmentation.
func TestGossip_PacketsFitMTU(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, secured := range map[string]func(*Options){"plain": func(*Options) {}, "sealed": withSecret(t, secret.New(), &atomic.Bool{})} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.startAll(12, secured, func(o *Options) {
					// Random, and therefore incompressible, strings that fill the 512 bytes.
					o.Self.Name, o.Self.Zone = randomText(o.Self.ID, 200), randomText(o.Self.ID+99, 170)
					o.Self.Cluster = strings.Repeat("ab", 16)
				})
				time.Sleep(time.Minute)
				w.net.mu.Lock()
				defer w.net.mu.Unlock()
				if w.net.largest > 1400 || w.net.largest < 500 {
					t.Errorf("the largest packet had %d bytes", w.net.largest)
				}
			})
		})
	}
}

func randomText(seed ring.NodeID, size int) string {
	rng, b := rand.New(rand.NewPCG(uint64(seed), 0)), make([]byte, size)
	for i := range b {
		b[i] = byte(' ' + rng.IntN(95))
	}
	return string(b)
}

func TestClose_UnreachableSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.net.setPartition(1, testAddr(1), testAddr(2)) // the seeds are unreachable
		g := w.start(3)
		synctest.Wait()
		begin := time.Now()
		w.close(3)
		if took := time.Since(begin); took > dialTimeout+leaveTimeout {
			t.Errorf("close took %v", took)
		}
		if err := g.Close(); !errors.Is(err, ErrClosed) {
			t.Errorf("a second close: %v", err)
		}
		if peers := g.Peers(); len(peers) > 1 {
			t.Errorf("Peers after Close: %v", peers)
		}
	})
}

func TestOpen_InvalidOptions(t *testing.T) {
	long := testPeer(1)
	long.Name, long.Zone = strings.Repeat("n", 255), strings.Repeat("z", 160) // fits only as long as there is no cluster ID
	for name, c := range map[string]struct {
		opts Options
		want string
	}{
		"nothing":                                    {Options{}, "Self has no id\ngossip.Options: Bind is not set"},
		"an address without a port":                  {Options{Self: testPeer(1), Bind: "127.0.0.1"}, "want host:port"},
		"a port that is not a number":                {Options{Self: testPeer(1), Bind: "127.0.0.1:http"}, `"http" is not a port`},
		"a port that is too high":                    {Options{Self: testPeer(1), Bind: "127.0.0.1:65536"}, `"65536" is not a port`},
		"a negative rejoin interval":                 {Options{Self: testPeer(1), Bind: "127.0.0.1:0", Rejoin: -time.Second}, "Rejoin is -1s"},
		"metadata too long once it has a cluster id": {Options{Self: long, Bind: "127.0.0.1:0"}, "bytes too long for gossip"},
	} {
		t.Run(name, func(t *testing.T) {
			g, err := Open(t.Context(), c.opts)
			if err == nil {
				t.Fatal("Open succeeded", g.Close())
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %q, want %q", err, c.want)
			}
		})
	}
	if _, err := encodeMeta(long); err != nil {
		t.Errorf("the long metadata should fit without a cluster id: %v", err)
	}
}

// Two processes find each other over real UDP and TCP.
func TestOpen_RealNetwork(t *testing.T) {
	open := func(i int, seeds ...string) (*Gossip, chan struct{}) {
		t.Helper()
		g, err := Open(t.Context(), Options{Self: testPeer(i), Bind: "127.0.0.1:0", Seeds: seeds, Local: true, Rejoin: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		news := make(chan struct{}, 1)
		g.Subscribe(func() { trySignal(news) })
		return g, news
	}
	wait := func(what string, news chan struct{}, holds func() bool) {
		t.Helper()
		timeout := time.After(30 * time.Second)
		for !holds() {
			select {
			case <-news:
			case <-timeout:
				t.Fatalf("%s: not within 30 s", what)
			}
		}
	}
	a, newsA := open(1)
	b, newsB := open(2, a.Addr())
	see := func(g *Gossip, n int) func() bool {
		return func() bool { return len(g.Peers()) == n }
	}
	wait("1 sees 2", newsA, see(a, 2))
	wait("2 sees 1", newsB, see(b, 2))

	self := testPeer(2)
	self.Doc = ring.Name{Version: 7}
	b.Announce(self)
	wait("1 sees the new cluster state version", newsA, func() bool { return a.Peers()[1].Doc.Version == 7 })

	_, err := Open(t.Context(), Options{Self: testPeer(3), Bind: a.Addr()})
	if host, _, _ := net.SplitHostPort(a.Addr()); err == nil || !strings.Contains(err.Error(), a.Addr()) || host != "127.0.0.1" {
		t.Errorf("a port in use: %v", err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	wait("1 sees 2 leave", newsA, see(a, 1))
	if err := a.Close(); err != nil {
		t.Error(err)
	}
}

// A wildcard address cannot be dialled, so a concrete address of the machine is advertised.
func TestOpen_WildcardBind(t *testing.T) {
	for _, bind := range []string{"0.0.0.0:0", "[::]:0", ":0"} {
		t.Run(bind, func(t *testing.T) {
			self := testPeer(1)
			self.RPC = "[::]:7421"
			g, err := Open(t.Context(), Options{Self: self, Bind: bind})
			if err != nil {
				if !strings.Contains(err.Error(), "name an address") { // the machine may have no suitable address
					t.Errorf("error has no remedy: %v", err)
				}
				return
			}
			defer func() {
				if err := g.Close(); err != nil {
					t.Error(err)
				}
			}()
			host, port, err := net.SplitHostPort(g.Addr())
			if ip := net.ParseIP(host); err != nil || ip == nil || ip.IsUnspecified() || port == "0" {
				t.Errorf("advertised gossip address is %s", g.Addr())
			}
			if rpc := g.Peers()[0].RPC; rpc != net.JoinHostPort(host, "7421") {
				t.Errorf("advertised RPC address is %s", rpc)
			}
		})
	}
}
