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

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/ring"
)

var clusterX, clusterY = strings.Repeat("0a", 16), strings.Repeat("0b", 16)

// of gives a process a cluster.
func of(cluster string) func(*Options) { return func(o *Options) { o.Self.Cluster = cluster } }

// seeds gives a process other seeds.
func seeds(addrs ...string) func(*Options) { return func(o *Options) { o.Seeds = addrs } }

// mustSee demands whom processes list, all along.
func (w *world) mustSee(d time.Duration, want map[int]string) {
	w.Helper()
	for range int(d / time.Second) {
		time.Sleep(time.Second)
		for i, names := range want {
			if got := w.sees(i); got != names {
				w.Fatalf("%d sees %q, want %q", i, got, names)
			}
		}
	}
}

func TestAReusedSeedAddressMergesNoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.form(4, of(clusterX))
		w.close(1)
		w.start(11, of(clusterY), func(o *Options) { o.Bind = address(1) })
		w.start(12, of(clusterY))
		w.within(time.Minute, "the other cluster forms", func() bool { return w.sees(12) == "n11 n12" })
		w.within(time.Minute, "the death is seen", func() bool { return w.sees(2) == "n2 n3 n4" })
		w.net.dialled()
		w.close(4) // who starts again meets the stranger like everybody
		w.start(4, of(clusterX), func(o *Options) { o.Self.Nonce++ })
		w.within(time.Minute, "it is back", func() bool { return w.sees(4) == "n2 n3 n4" && w.sees(2) == "n2 n3 n4" })
		x, y := "n2 n3 n4", "n11 n12"
		w.mustSee(3*time.Minute, map[int]string{2: x, 3: x, 4: x, 11: y, 12: y})
		if seed, cluster := w.open[4].Stray(); seed != address(1) || cluster != clusterY {
			t.Errorf("the stray seed is %q of %q", seed, cluster)
		}
		if n := w.net.dialled()[address(1)]; n > 40 { // memberlist's own are among them
			t.Errorf("the stranger was dialled %d times", n)
		}
		told := slices.DeleteFunc(w.logs.all(), func(line string) bool { return line != "refused gossip of another process" })
		if len(told) == 0 || len(told) > 40 {
			t.Errorf("it was told %d times", len(told))
		}
	})
}

// A new process that has an address of another cluster's former member is found by that
// one first: neither may take the other for its own.
func TestANewProcessWaitsForTheClusterOfItsSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start(11, of(clusterY), seeds(address(4)))
		w.start(12, of(clusterY), seeds(address(11)))
		w.start(4, seeds(address(1)))
		time.Sleep(time.Second)
		w.mustSee(time.Minute, map[int]string{4: "n4", 11: "n11 n12", 12: "n11 n12"})
		w.start(1, of(clusterX))
		w.start(2, of(clusterX))
		w.within(time.Minute, "it finds its cluster", func() bool { return w.sees(4) == "n1 n2 n4" })
		w.join(4, clusterX)
		w.within(time.Minute, "its cluster finds it", func() bool { return w.sees(1) == "n1 n2 n4" && w.sees(2) == "n1 n2 n4" })
		w.mustSee(3*time.Minute, map[int]string{1: "n1 n2 n4", 4: "n1 n2 n4", 11: "n11 n12", 12: "n11 n12"})
	})
}

// join has a process tell that it holds a cluster's document.
func (w *world) join(i int, cluster string) {
	self := process(i)
	self.Cluster = cluster
	w.open[i].Announce(self)
}

// Who waits for a cluster together is not parted when it begins, in whatever order they
// hear of it.
func TestAClusterBeginsAmongThoseWhoWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.form(4)
		for _, i := range []int{1, 3, 4, 2} {
			w.join(i, clusterX)
			for range 50 {
				time.Sleep(10 * time.Millisecond)
				if !w.allSee(4) {
					t.Fatalf("after %d: 1 sees %q, 2 sees %q, 3 sees %q, 4 sees %q", i, w.sees(1), w.sees(2), w.sees(3), w.sees(4))
				}
			}
		}
		w.start(5)
		w.within(time.Second, "a newcomer finds it", func() bool { return w.sees(5) == "n1 n2 n3 n4 n5" })
	})
}

// Strangers that were met before they had a cluster stay in memberlist's states, here as
// the most of them: nobody is led to their cluster, or kept from his own.
func TestStrangersThatWereMetMisleadNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := 12; i <= 14; i++ {
			w.start(i, seeds(address(11)))
		}
		w.start(1, of(clusterX), seeds(address(12), address(13), address(14)))
		time.Sleep(10 * time.Second)
		w.start(11, of(clusterY))
		time.Sleep(10 * time.Second)
		for i := 12; i <= 14; i++ {
			w.join(i, clusterY)
		}
		w.within(2*time.Minute, "1 hears of it", func() bool {
			g := w.open[1]
			g.mu.Lock()
			defer g.mu.Unlock()
			strangers := 0
			for _, m := range g.members {
				if m.peer.Cluster == clusterY {
					strangers++
				}
			}
			return strangers == 3
		})
		w.start(2, of(clusterX), seeds(address(1)))
		w.within(5*time.Second, "a member finds 1", func() bool { return w.sees(1) == "n1 n2" && w.sees(2) == "n1 n2" })
		w.start(3, seeds(address(1))) // not at once: who joins amid the news of another may hear it with the next exchange of states only
		w.within(5*time.Second, "a newcomer finds both", func() bool { return w.sees(3) == "n1 n2 n3" })
		w.mustSee(3*time.Minute, map[int]string{1: "n1 n2", 2: "n1 n2", 3: "n1 n2 n3", 11: "n11 n12 n13 n14"})
	})
}

func TestSeedsOfTwoClustersAreNoneToJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start(1, of(clusterX), seeds())
		w.start(2, of(clusterY), seeds())
		w.start(4)
		w.mustSee(3*time.Minute, map[int]string{4: "n4"})
		if !slices.Contains(w.logs.all(), "refused gossip of another process") {
			t.Errorf("it said %q", w.logs.all())
		}
	})
}

// What a seed calls itself need not be where it is dialled: it may listen on all
// interfaces.
func TestASeedMayHaveAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.form(2, of(clusterX))
		const alias = "192.168.0.1:7422"
		w.net.mu.Lock()
		w.net.nodes[alias] = w.net.nodes[address(1)]
		w.net.mu.Unlock()
		w.start(3, seeds(alias))
		w.within(time.Second, "it finds the cluster", func() bool { return w.sees(3) == "n1 n2 n3" })
	})
}

// A process without seeds belongs to whoever finds it: it was a member before its disk
// was lost.
func TestAProcessWithoutSeedsIsFound(t *testing.T) {
	for name, own := range map[string][]string{"none": nil, "itself": {address(1)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.start(2, of(clusterX))
				w.start(3, of(clusterX))
				w.start(1, seeds(own...))
				w.within(time.Minute, "it is found", func() bool { return w.sees(1) == "n1 n2 n3" })
			})
		})
	}
}

// TestOneStreamCannotFillTheList: memberlist takes a million states from one stream, of
// processes that live or have ended.
func TestOneStreamCannotFillTheList(t *testing.T) {
	must.HaveTime(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.form(2)
		const alive, left = 0, 3
		w.push(address(1), 3*maxNames, func(i int) uint64 { return uint64(i % 2 * left) })
		w.push(address(1), 3*maxNames, func(int) uint64 { return alive })
		g := w.open[1]
		if n := g.list.NumMembers(); n > maxNames || n < maxNames/2 {
			t.Errorf("%d processes are known", n)
		}
		time.Sleep(10 * time.Second)
		if !slices.Contains(w.logs.all(), "refused gossip of another process") {
			t.Errorf("it said %q", w.logs.all())
		}
	})
}

// push sends a process one stream of states, of so many others.
func (w *world) push(to string, n int, state func(i int) uint64) {
	w.Helper()
	meta := must.Get(encodeMeta(ring.Peer{ID: 99}))(w)
	const pushPull = 6
	b := append([]byte{244, byte(len(label))}, label...)
	b = append(b, pushPull)
	b = pack(b, "Nodes", uint64(n), "UserStateLen", uint64(0))
	for i := range n {
		b = pack(b, "Name", []byte(fmt.Sprintf("p%d", i/2)), "Addr", []byte{10, 9, byte(i >> 8), byte(i)}, "Port", uint64(7422),
			"Meta", meta, "Incarnation", uint64(1+i), "State", state(i), "Vsn", []byte{1, 5, 2, 0, 0, 0})
	}
	c := must.Get(w.net.attach(address(99)).DialTimeout(to, time.Second))(w)
	go func() { _, _ = io.Copy(io.Discard, c) }() // ends with the stream
	must.Get(c.Write(b))(w)
	synctest.Wait()
}

// pack appends a map of names and values in MessagePack.
func pack(b []byte, pairs ...any) []byte {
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

// Two clusters that were begun by nodes which knew each other are told apart by both.
func TestProcessesThatWaitedTogetherSeeTheirTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.form(2)
		w.join(1, clusterX)
		w.join(2, clusterY)
		time.Sleep(time.Minute)
		for i, want := range map[int][2]string{1: {address(2), clusterY}, 2: {address(1), clusterX}} {
			if seed, cluster := w.open[i].Stray(); [2]string{seed, cluster} != want {
				t.Errorf("process %d sees %q of %q, want %q", i, seed, cluster, want)
			}
		}
	})
}
