package rebalance

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

func TestCopy_MergesAllOldReplicas(t *testing.T) {
	must.SkipUnlessLong(t)
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 5000, 0, 1, 2) // more than one page per partition
		env.putKeys(5000, 100, 1, 2)  // missing on the first source
		env.enterCopyPhase()
		time.Sleep(10 * time.Second)
		if got := env.nodes[3].Count(); got != 5100 {
			t.Errorf("joining node has %d objects, want 5,100", got)
		}
		r := env.nodes[3].mustReport()
		if len(r.Copied) != 8 || len(r.Waiting) != 0 || len(r.Copied[0].Sources) != 3 || r.Copied[0].Changed != env.clusterState().Version {
			t.Errorf("report = %+v, want 8 partitions copied from 3 sources", r)
		}
		if s := env.nodes[3].rb.Stats(); s.Copied != 8 || s.Failed != 0 {
			t.Errorf("stats %+v", s)
		}
	})
}

// When a set shrinks, the remaining replicas fetch the writes that they have missed, and nothing else.
func TestTransfer_SetShrinks(t *testing.T) {
	for _, remaining := range [][]int{{0}, {0, 1}} {
		runTest(t, func(t *testing.T, env *testEnv) {
			env.putKeys(0, 200, 0, 1, 2)
			env.putKeys(200, 10, 1, 2)
			env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 2), Next: env.IDs(remaining...), Phase: ring.PhaseCopy}))
			time.Sleep(10 * time.Second)

			if got := env.nodes[0].Count(); got != 210 {
				t.Errorf("%d remain: the replica has %d objects, want 210", len(remaining), got)
			}
			if fetched := env.nodes[0].mustReport().Fetched; fetched == 0 || fetched > 100*100 {
				t.Errorf("%d remain: fetched %d bytes for 10 values of 100", len(remaining), fetched)
			}
		})
	}
}

// The nearest replica sends the objects, which are ingested. The others are compared by leaves, so nobody looks up more
// than the few keys near a difference.
func TestTransfer_ComparesByLeaves(t *testing.T) {
	const keys = streaming.MaxPageRows + 100
	runTest(t, func(t *testing.T, env *testEnv) {
		env.nearest = env.IDs(1)[0]

		next := 0
		putInOnePartition := func(n int, at ...int) {
			for ; n > 0; next++ {
				if testKey(next).Position().Partition(8) == 0 {
					env.putKeys(next, 1, at...)
					n--
				}
			}
		}

		putInOnePartition(keys, 0, 1, 2)
		putInOnePartition(10, 0)
		joining, former := env.nodes[3], env.nodes[2]

		env.enterCopyPhaseWithTrees()
		time.Sleep(10 * time.Second)
		putInOnePartition(10, 2)
		env.enterDropPhase()
		time.Sleep(10 * time.Second)

		lookups, ingested := joining.Store.Counters.Reads.Load(), joining.Store.Counters.Ingested.Load()
		if got := joining.Count(); got != keys+20 || ingested < keys || former.Count() != 0 {
			t.Errorf("%d objects, %d ingested, %d left behind; want %d, nearly all, none", got, ingested, former.Count(), keys+20)
		}
		if lookups > keys/4 {
			t.Errorf("the joining node looked up %d keys", lookups)
		}
		if near, in := env.nodes[1].rb.Stats().BytesOut, joining.rb.Stats().BytesIn; near < in*9/10 {
			t.Errorf("the nearest replica sent %d of %d bytes", near, in)
		}
	})
}

func TestEstimateTransfer_CountsKeysAndBytes(t *testing.T) {
	const rate = 64 << 20
	if small, large := EstimateTransfer(1e7, 10*rate, rate), EstimateTransfer(1000, 10*rate, rate); small != 100*time.Second || large.Round(time.Second) != 10*time.Second {
		t.Errorf("640 MiB take %v in ten million objects and %v in a thousand, want 100 s and 10 s", small, large)
	}
}

func TestPageScale_FollowsDuration(t *testing.T) {
	rb := &Rebalancer{}
	for i, step := range []struct {
		took time.Duration
		more bool
		want int64
	}{{0, true, 2}, {0, false, 2}, {220 * time.Millisecond, true, 4}, {0, true, 8}, {0, true, 16}, {0, true, 16}, {time.Second, true, 16}, {rpcTimeout, false, 8}} {
		if rb.adaptPageScale(max(1, int(rb.pageScale.Load())), step.took, responseHeader{More: step.more}); rb.pageScale.Load() != step.want {
			t.Errorf("step %d: scale %d, want %d", i, rb.pageScale.Load(), step.want)
		}
	}
}

func TestCopy_IncludesReturningReplica(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 100, 0, 1, 2)
		env.putKeys(100, 10, 2)
		env.nodes[2].Down.Store(true)
		env.enterCopyPhase()
		time.Sleep(5 * time.Second)
		if r := env.nodes[3].mustReport(); len(r.Copied[0].Sources) != 2 {
			t.Fatalf("copied from %d sources with one down, want 2", len(r.Copied[0].Sources))
		}
		env.nodes[2].Down.Store(false)
		time.Sleep(5 * time.Second)
		if got := env.nodes[3].Count(); got != 110 {
			t.Errorf("joining node has %d objects, want 110", got)
		}
	})
}

func TestCopy_RetriesCorruptPage(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 300, 0, 1, 2)
		n := 0
		env.After(func(b []byte) []byte {
			env.mu.Lock()
			defer env.mu.Unlock()
			if n++; n%3 == 0 {
				b[len(b)/2] ^= 1
			}
			return b
		})
		env.enterCopyPhase()
		time.Sleep(20 * time.Second)
		s := env.nodes[3].rb.Stats()
		if got := env.nodes[3].Count(); got != 300 || s.BadChecksums == 0 || s.Copied != 8 {
			t.Errorf("%d objects, %+v; want 300, some checksum errors, and all partitions copied", got, s)
		}
	})
}

// A source that keeps returning empty pages with More set must make the copy fail rather than loop forever.
func TestCopy_FailsOnEndlessEmptyPages(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 100, 0, 1, 2)
		env.After(func(b []byte) []byte {
			var a responseHeader
			if _, err := decode(b, &a); err != nil || a.Report != nil {
				return b
			}
			b, err := encode(responseHeader{More: true}, nil)
			if err != nil {
				t.Error(err)
			}
			return b
		})
		env.enterCopyPhase()
		time.Sleep(10 * time.Second)
		if s := env.nodes[3].rb.Stats(); s.Failed == 0 || s.Copied > 0 {
			t.Errorf("%+v; want failed copies only", s)
		}
	})
}

func TestCopy_ResumesAfterRestart(t *testing.T) {
	must.SkipUnlessLong(t)
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 2000, 0, 1, 2)
		env.enterCopyPhase()
		time.Sleep(10 * time.Second)
		n := env.nodes[3]
		n.rb.Close()
		n.Disk = n.Disk.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}) //nolint:errcheck // runTest uses MemFS
		n.Open()
		n.start()
		time.Sleep(10 * time.Second)
		if s := n.rb.Stats(); s.Resumed != 8 || s.Pages != 0 || n.Count() != 2000 {
			t.Errorf("%+v, %d objects; want 8 copies resumed without fetching a page", s, n.Count())
		}
		if r := n.mustReport(); r.Fetched < 2000*100 {
			t.Errorf("received bytes were reset by the restart: %+v", r)
		}
	})
}

func TestDrop_WaitsForAllReplicasToAck(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 500, 0, 1, 2)
		env.putKeys(500, 50, 2)
		env.rejectPushes(true)
		env.enterDropPhase()
		time.Sleep(5 * time.Second)
		former := env.nodes[2]
		if got := former.Count(); got < 50 || len(former.mustReport().Dropped) == 8 {
			t.Fatalf("former replica has only %d objects left, although 50 exist nowhere else", got)
		}
		env.rejectPushes(false)
		time.Sleep(5 * time.Second)
		r := former.mustReport()
		if former.Count() != 0 || len(r.Dropped) != 8 || r.Leftovers != 0 {
			t.Errorf("%d objects, report %+v; want all dropped", former.Count(), r)
		}
		for _, i := range []int{0, 1, 3} {
			if got := env.nodes[i].Count(); got != 550 {
				t.Errorf("replica %d has %d objects, want 550", i, got)
			}
		}
	})
}

// While the store still uses the previous cluster state, a put may add an object that no other node has.
func TestDrop_WaitsForStateInstall(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		former := env.nodes[2]
		env.putKeys(0, 50, 2)
		former.StateNotInstalled.Store(true)
		env.enterDropPhase()
		time.Sleep(5 * time.Second)
		if got := former.Count(); got != 50 {
			t.Errorf("%d of 50 objects remain while the previous state is in use", got)
		}
		former.StateNotInstalled.Store(false)
		time.Sleep(5 * time.Second)
		if got := former.Count(); got != 0 {
			t.Errorf("%d objects remain after the state was installed", got)
		}
	})
}

// A node reports what it stores, or no longer stores, only after an fsync (protocol rule R2).
func TestRebalancer_FsyncsBeforeResponding(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		for name, respond := range map[string]func() error{
			"report": func() error { _, err := n.rb.Report(t.Context()); return err },
			"lack": func() error {
				_, err := n.rb.serveMissing(t.Context(), env.clusterState().Version, requestHeader{Partition: testKey(1).Position().Partition(8)}, []streaming.Row{{Key: testKey(1)}})
				return err
			},
		} {
			before := n.Store.Counters.Barriers.Load()
			if err := respond(); err != nil || n.Store.Counters.Barriers.Load() == before {
				t.Errorf("%s: responded without an fsync, or failed: %v", name, err)
			}
		}
	})
}

func FuzzDecode(f *testing.F) {
	good, _ := encode(requestHeader{Kind: kindMissing}, []streaming.Row{{Key: testKey(1)}})
	f.Add(good)
	f.Fuzz(func(_ *testing.T, b []byte) {
		var header requestHeader
		_, _ = decode(b, &header)
	})
}

// unusedCluster fails the test if the Rebalancer reads the cluster state.
type unusedCluster struct {
	Cluster
	t *testing.T
}

func (u unusedCluster) ClusterState() *ring.State {
	u.t.Error("Rebalancer used the cluster before Start")
	return nil
}

// A Rebalancer does nothing before Start. Otherwise a node that restarts during a layout change could propose an edit
// before its transport is ready.
func TestRebalancer_IdleBeforeStart(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[3]
		rb := New(Options{Store: n.Store, Cluster: unusedCluster{n, t}, Budget: n, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)})
		time.Sleep(time.Minute)
		rb.Close()
	})
}

// Each node is charged for the bytes that it receives, sends and reads to compute digests.
func TestBudget_ChargedForTransfersAndDigests(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 300, 0, 1, 2)
		env.enterCopyPhaseWithTrees()
		time.Sleep(10 * time.Second)
		sources := int64(0)
		for _, n := range env.nodes[:3] {
			sources += n.BytesCharged.Load()
		}
		// One source sends the objects. The other two have the same Merkle leaves, and read nothing.
		in := env.nodes[3].rb.Stats().BytesIn
		if paid := env.nodes[3].BytesCharged.Load(); in < 30_000 || paid != in {
			t.Errorf("joining node received %d bytes but was charged %d", in, paid)
		}
		if want := in; sources < want*9/10 || sources > want*11/10 {
			t.Errorf("sources were charged %d bytes, want about %d", sources, want)
		}
		former := env.nodes[2]
		before := former.BytesCharged.Load() // sample before the phase change, because the push starts immediately
		env.enterDropPhase()
		time.Sleep(10 * time.Second)
		if paid := former.BytesCharged.Load() - before; paid < in/8*9/10 || former.Count() != 0 {
			t.Errorf("former replica was charged %d bytes, want at least %d; %d objects remain", paid, in/8, former.Count())
		}
	})
}

func TestBudget_BlocksTransfers(t *testing.T) {
	for name, blocked := range map[string]int{"source node": 0, "joining node": 3} {
		runTest(t, func(t *testing.T, env *testEnv) {
			env.putKeys(0, 300, 0)
			env.nodes[blocked].BudgetBlocked.Store(true)
			env.enterCopyPhase()
			time.Sleep(20 * time.Second)
			if got := env.nodes[3].Count(); got != 0 {
				t.Errorf("budget of %s is blocked, but %d objects were copied", name, got)
			}
		})
	}
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 300, 0, 1, 2)
		env.enterCopyPhase()
		time.Sleep(20 * time.Second) // the new replicas now have everything
		env.nodes[2].BudgetBlocked.Store(true)
		env.enterDropPhase()
		time.Sleep(20 * time.Second)
		if got := env.nodes[2].Count(); got != 300 {
			t.Errorf("former replica with a blocked budget has %d objects, want 300", got)
		}
	})
}

// A node whose disk is full does not keep fetching pages that it cannot store, and continues once it has space.
func TestTransfer_BacksOffOnFullDisk(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		const keys, rounds = 100, 4
		joining := env.nodes[3]
		free := joining.Free.Swap(0)
		time.Sleep(3 * time.Second) // until the store has noticed

		env.putKeys(0, keys, 0, 1, 2)
		env.enterCopyPhase()
		time.Sleep(rounds * failureTTL)
		if failed := joining.rb.Stats().Failed; failed == 0 || failed > (rounds+1)*maxConcurrentJobs {
			t.Errorf("%d copies have failed", failed)
		}

		joining.Free.Store(free)
		time.Sleep(rounds * failureTTL)
		if got := joining.Count(); got != keys {
			t.Errorf("the node has %d objects, want %d", got, keys)
		}
	})
}
