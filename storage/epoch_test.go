package storage

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// raiseEpochs sets the raised epoch of all partitions.
func raiseEpochs(t testing.TB, s *Store, to causal.Epoch) {
	t.Helper()
	changeEpochs(t, s, func(e *Epochs) { e.Raised = to })
}

// changeEpochs applies how to the epochs of all partitions.
func changeEpochs(t testing.TB, s *Store, how func(*Epochs)) {
	t.Helper()
	var all []ring.Partition
	for p := range ring.Partition(testPartitions) {
		all = append(all, p)
	}
	must.Do(t, s.Epochs.Change(t.Context(), all, func(_ ring.Partition, e Epochs) (Epochs, bool) {
		how(&e)
		return e, true
	}))
}

// joinInto joins o into k's object, or into its hint if inHint is set.
func joinInto(t testing.TB, s *Store, k Key, o *causal.Object, inHint bool) error {
	t.Helper()
	_, err := s.Write(t.Context(), k, KindRepair, func(tx *Tx) error {
		if inHint {
			tx.SetHint(&Hint{Targets: []ring.NodeID{7}, Mark: 1, Object: causal.Join(tx.Hint().objectOrNil(), o)})
		} else {
			tx.Join(o)
		}
		return nil
	})
	return err
}

// An object that was read before a GC round began is rejected until it has been read again (protocol rule R5).
func TestEpochs_RejectObjectReadBeforeRound(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	before, err := s.Read(t.Context(), testKey(1))
	if err != nil || before.Epoch != (causal.Epoch{}) {
		t.Fatalf("read %+v, %v", before, err)
	}
	first := causal.Epoch{Number: 1, Round: 7}
	raiseEpochs(t, s, first)
	for _, hint := range []bool{false, true} {
		if err := joinInto(t, s, testKey(2), before, hint); !errors.Is(err, ErrEpoch) {
			t.Errorf("object read before the round, inHint=%v: %v, want ErrEpoch", hint, err)
		}
	}
	after, err := s.Read(t.Context(), testKey(1))
	if err != nil || after.Epoch != first {
		t.Fatalf("second read has epoch %v, %v", after.Epoch, err)
	}
	for _, hint := range []bool{false, true} {
		if err := joinInto(t, s, testKey(2), after, hint); err != nil {
			t.Errorf("object read again, inHint=%v: %v", hint, err)
		}
	}
	if err := joinInto(t, s, testKey(1), before, false); err != nil {
		t.Errorf("a join that changes nothing was rejected: %v", err)
	}
	raiseEpochs(t, s, causal.Epoch{Number: 2})
	hint, err := s.ReadHint(t.Context(), testKey(2))
	if err != nil || hint.Object.Epoch.Number != 2 {
		t.Errorf("hint has the wrong epoch: %+v, %v", hint, err)
	}
	for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
		if err != nil || r.Object.Epoch.Number != 2 {
			t.Errorf("scanned %+v, %v", r, err)
		}
	}
	mustPut(t, s, testKey(1), encodeUint(2))
}

func TestEpochs_SurviveCrashAndInstall(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	want := Epochs{Raised: causal.Epoch{Number: 3, Round: 1}, Committed: causal.Epoch{Number: 2, Round: 5}, Fenced: true, Known: true}
	changeEpochs(t, s, func(e *Epochs) { *e = want })
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if got := s.Epochs.Of(5); got != want {
		t.Errorf("after a crash: %+v, want %+v", got, want)
	}
	if got := s.Epochs.Quarantined(); len(got) != testPartitions {
		t.Errorf("quarantined after a crash: %v", got)
	}
	installState(t, s, 2, s.NodeID())
	if got := s.Epochs.Of(5); got != want {
		t.Errorf("after a new cluster state: %+v", got)
	}
	s.Partitions.retireAllActors()
	if got := s.Epochs.Of(5); got != want {
		t.Errorf("after retiring all actors: %+v", got)
	}
}

// A GC round that begins during a read may delete the object, so the object must carry the earlier epoch.
func TestEpochs_ReadCarriesEarlierEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The value exceeds the block cache, so the read needs the disk even if the store has read that block before.
		faulty := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, faulty, Options{})
		mustPut(t, s, testKey(1), make([]byte, 4<<20))
		must.Do(t, s.db.pebble.Flush())
		synctest.Wait() // no background read may begin the round

		var once sync.Once
		faulty.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
				once.Do(func() { raiseEpochs(t, s, causal.Epoch{Number: 1}) })
			}
			return nil
		})

		o, err := s.Read(t.Context(), testKey(1))
		if err != nil || s.Epochs.Of(0).Raised.Number != 1 {
			t.Fatalf("read: %v, at %+v", err, s.Epochs.Of(0))
		}
		if o.Epoch != (causal.Epoch{}) {
			t.Errorf("object read before the round has epoch %v", o.Epoch)
		}
	})
}

// Raising the epoch returns only after the writes admitted under the old epoch have been applied.
func TestEpochs_RaiseWaitsForWritesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		inside, proceed := make(chan struct{}), make(chan struct{})
		var working sync.WaitGroup
		working.Go(func() {
			_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
				close(inside)
				<-proceed
				return putTx(encodeUint(1))(tx)
			})
			if err != nil {
				t.Error(err)
			}
		})
		<-inside
		raised := false
		working.Go(func() {
			raiseEpochs(t, s, causal.Epoch{Number: 1})
			raised = true
			if readValue(t, s, testKey(1)) == nil {
				t.Error("the epoch was raised before an admitted write became visible")
			}
		})
		synctest.Wait()
		if raised {
			t.Error("the epoch was raised while a write was in flight")
		}
		close(proceed)
		working.Wait()
		if !raised {
			t.Error("the epoch was not raised")
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// enableGC installs a cluster state in which garbage collection is enabled.
func enableGC(t *testing.T, s *Store, version uint64, nodes ...ring.NodeID) *ring.State {
	t.Helper()
	d := clusterState(version, nodes...)
	d.Reaping = true
	must.Do(t, s.Install(d))
	return d
}

// Once GC is enabled, a store without epochs rejects writes to its empty partitions until it has fetched
// them.
func TestEpochs_AwaitedForEmptyPartition(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	must.Do(t, s.Close())
	s = must.Get(Open("store", Options{FS: fs}))(t)
	defer s.Close() //nolint:errcheck // not under test
	other := testKey(2)
	for n := 3; other.Position().Partition(testPartitions) == testKey(1).Position().Partition(testPartitions); n++ {
		other = testKey(n)
	}
	enableGC(t, s, 2, s.NodeID())
	mustPut(t, s, testKey(1), encodeUint(2)) // the partition has data, so it keeps its zero epochs
	if err := syncPut(t.Context(), s, other, encodeUint(1)); !errors.Is(err, ErrNoEpochs) {
		t.Errorf("write without epochs: %v, want ErrNoEpochs", err)
	}
	if !s.Epochs.Of(other.Position().Partition(testPartitions)).Awaited {
		t.Error("Awaited is not set")
	}
	raiseEpochs(t, s, causal.Epoch{Number: 9})
	mustPut(t, s, other, encodeUint(1))
}

func TestEpochs_KnownIfMemberWhenGCEnabled(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	d := enableGC(t, s, 2, s.NodeID())
	after := must.Get(Open("store", Options{FS: fs.CrashClone(vfs.CrashCloneCfg{})}))(t)
	defer after.Close() //nolint:errcheck // not under test
	must.Do(t, after.Install(d))
	for _, s := range []*Store{s, after} {
		if e := s.Epochs.Of(1); e.Awaited || !e.Known {
			t.Errorf("epochs %+v", e)
		}
	}
}

// A store that was not a member when GC was enabled has missed rounds, so it must fetch its epochs, whatever cluster
// state it had.
func TestEpochs_AwaitedByNewMember(t *testing.T) {
	for name, between := range map[string]bool{"via the cluster state that enabled GC": true, "skipping that cluster state": false} {
		s := openTestStore(t, vfs.NewMem(), Options{})
		installState(t, s, 2, s.NodeID()+1)
		if between {
			enableGC(t, s, 3, s.NodeID()+1)
		}
		enableGC(t, s, 4, s.NodeID(), s.NodeID()+1)
		if e := s.Epochs.Of(1); !e.Awaited || e.Known {
			t.Errorf("%s: epochs %+v", name, e)
		}
	}
}

// A store that rejoins has missed rounds, so its low epochs do not indicate a rollback. It must fetch new ones, even
// after a restart. Only a partition that still has data keeps its old epochs.
func TestEpochs_AwaitedAfterRejoin(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	by := func(version uint64, members ...ring.NodeID) {
		t.Helper()
		enableGC(t, s, version, members...)
	}
	by(2, s.NodeID(), 1)
	old := causal.Epoch{Number: 3}
	raiseEpochs(t, s, old)
	mustPut(t, s, testKey(1), encodeUint(1))
	left := testKey(1).Position().Partition(testPartitions)
	check := func(when string) {
		t.Helper()
		for p := range ring.Partition(testPartitions) {
			if e := s.Epochs.Of(p); e.Awaited != (p != left) || p == left && e.Raised != old {
				t.Errorf("%s, partition %d: epochs %+v", when, p, e)
			}
		}
	}
	by(3, 1)
	by(4, s.NodeID(), 1)
	by(5, s.NodeID(), 1)
	check("after rejoining")
	s = must.Get(Open("store", Options{FS: fs.CrashClone(vfs.CrashCloneCfg{})}))(t)
	defer s.Close() //nolint:errcheck // not under test
	by(5, s.NodeID(), 1)
	check("after a crash")
}

func TestQuarantine_AcceptsOnlyRefill(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	before := s.Partitions.layout.Load().stateAt(testKey(1).Position()).ownership
	changeEpochs(t, s, func(e *Epochs) { e.Fenced = true })
	if err := syncPut(t.Context(), s, testKey(1), encodeUint(2)); !errors.Is(err, ErrQuarantined) {
		t.Errorf("a put: %v", err)
	}
	if _, err := s.Write(t.Context(), testKey(1), KindRefill, putTx(encodeUint(3))); err != nil {
		t.Errorf("a refill: %v", err)
	}
	if s.Partitions.layout.Load().stateAt(testKey(1).Position()).ownership == before {
		t.Error("the partition's actor was not retired (R1)")
	}
}

func TestActor_SurvivesGCButNotRemoval(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	currentOwnership := func() *ownership { return s.Partitions.layout.Load().stateAt(testKey(1).Position()).ownership }
	before := currentOwnership()
	for _, reap := range []bool{true, false} {
		mustPut(t, s, testKey(1), encodeUint(1))
		_, err := s.Write(t.Context(), testKey(1), KindRepair, func(tx *Tx) error {
			if reap {
				tx.Purge(nil)
			} else {
				tx.SetObject(nil)
			}
			return nil
		})
		if err != nil || (currentOwnership() == before) != reap {
			t.Errorf("reap=%v: actor kept=%v, %v", reap, currentOwnership() == before, err)
		}
	}
}

func FuzzDecodeEpochs(f *testing.F) {
	f.Add(Epochs{Raised: causal.Epoch{Number: 1, Round: 2}, Committed: causal.Epoch{Number: 3}, Fenced: true}.encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		if e, err := decodeEpochs(raw); err == nil && string(e.encode()) != string(raw) {
			t.Errorf("%x became %+v", raw, e)
		}
	})
}
