package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/feature/indexterm"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// The key index matches a model of the stored keys, and the secondary indexes match the stored values, under every
// operation that can create or remove an object. A query lists the spellings of a number in one order, in pages of any size.
func TestIndex_MatchesModel(t *testing.T) {
	reduceRapidChecks(t)
	property.Check(t, func(r *rapid.T) {
		m := &indexModel{version: 1, storeModel: &storeModel{ctx: t.Context(), fs: vfs.NewCrashableMem(), values: map[Key][]byte{}, hints: map[Key]Hint{}}}
		m.indexes = []ring.Index{tagIndex("a", 1), tagIndex("b", 1)}
		m.indexes = slices.Insert(m.indexes, 0, customerIndex(formatlevel.CompleteIndexes), customerIndex(formatlevel.NumberSpellings))
		m.open(r)
		defer m.close(r)
		r.Repeat(map[string]func(*rapid.T){
			"":           m.checkIndex,
			"put":        m.put,
			"orders":     m.putOrders,
			"remove":     m.remove,
			"unit":       m.writeUnit,
			"merge":      m.merge,
			"redefine":   m.redefine,
			"drop":       m.dropPartition,
			"quarantine": m.quarantine,
			"rebuild":    m.rebuildSpan,
			"flush":      m.flush,
			"restart":    func(r *rapid.T) { m.close(r); m.open(r) },
			"crash":      m.crash,
			"release":    m.runOldRelease,
		})
	})
}

// indexModel extends storeModel with operations on whole partitions.
type indexModel struct {
	*storeModel
	version    uint64
	lastActor  causal.Actor
	needsBuild bool // the last operation should have invalidated the index
}

// listAllKeys lists a bucket in pages of two keys.
func listAllKeys(t interface {
	Fatalf(format string, args ...any)
}, m *storeModel, bucket string) (keys []string) {
	after := ""
	for more := true; more; {
		page, next, err := m.store.Index.Page(m.ctx, bucket, "", after, 2)
		if err != nil || next && len(page) != 2 {
			t.Fatalf("keys of %q after %q: %q, more=%v, %v", bucket, after, page, next, err)
		}
		if more = next; len(page) > 0 {
			after = page[len(page)-1]
		}
		keys = append(keys, page...)
	}
	return keys
}

func (m *indexModel) checkIndex(r *rapid.T) {
	if m.needsBuild && m.store.Index.Ready() {
		r.Fatalf("the index is ready, though entries are missing")
	}
	if err := m.store.Secondaries.Maintain(m.ctx, noThrottle); err != nil {
		r.Fatalf("build: %v", err)
	}
	m.needsBuild = false
	if diff := diffEntries(m.ctx, m.store); diff != "" {
		r.Fatalf("secondary indexes (-want +got):\n%s", diff)
	}

	for _, index := range m.store.Partitions.indexes.Load().of(orderBucket) {
		m.checkOrders(r, index.Index)
	}

	want := map[string][]string{}
	for k := range m.values {
		want[k.Bucket] = append(want[k.Bucket], k.Key)
	}
	for _, bucket := range []string{"a", "b", "a\x00"} {
		slices.Sort(want[bucket])
		if diff := cmp.Diff(want[bucket], listAllKeys(r, m.storeModel, bucket), cmpopts.EquateEmpty()); diff != "" {
			r.Fatalf("keys of bucket %q (-want +got):\n%s", bucket, diff)
		}
	}
}

// orderBucket has the values that putOrders writes.
const orderBucket = "orders"

func customerIndex(level int) ring.Index {
	return ring.Index{Bucket: orderBucket, Name: fmt.Sprint("level-", level), Fields: []string{"customer", "rank"}, Generation: 1, Level: level}
}

// putOrders writes values whose customer has several spellings.
func (m *indexModel) putOrders(r *rapid.T) {
	for _, key := range rapid.SliceOfN(rapid.StringMatching("[a-h]"), 1, 6).Draw(r, "keys") {
		customer := rapid.SampledFrom([]string{"42", `"42"`, "42.0", `"42.0"`}).Draw(r, "customer")
		value := fmt.Appendf(nil, `{"customer":%s,"rank":%d}`, customer, rapid.IntRange(8, 11).Draw(r, "rank"))
		m.write(r, Key{orderBucket, key}, putTx(value))
		m.values[Key{orderBucket, key}] = value
	}
}

// checkOrders compares the pages of a query for the customer 42 with the model.
func (m *indexModel) checkOrders(r *rapid.T, index *indexterm.Index) {
	isReverse := rapid.Bool().Draw(r, "reverse")
	pageSize := rapid.IntRange(1, 4).Draw(r, "page size")

	var want []string
	ranks := map[string]int{}
	for k, value := range m.values {
		var order struct {
			Customer json.RawMessage
			Rank     int
		}
		if k.Bucket != orderBucket || json.Unmarshal(value, &order) != nil {
			continue
		}
		customer := string(order.Customer)
		if customer == "42" || customer == `"42"` || customer == "42.0" && index.Level >= formatlevel.NumberSpellings {
			want = append(want, k.Key)
			ranks[k.Key] = order.Rank
		}
	}
	slices.Sort(want)
	slices.SortStableFunc(want, func(a, b string) int { return ranks[a] - ranks[b] })
	if isReverse {
		slices.Reverse(want)
	}

	selected, err := index.Select([]string{"42"}, indexterm.Range{Reverse: isReverse})
	var got []string
	after := ""
	for more := true; more && err == nil && len(got) <= len(want); {
		var page []string
		page, more, err = m.store.Secondaries.Select(m.ctx, index, selected, after, pageSize)
		if len(page) > pageSize || more && len(page) < pageSize {
			r.Fatalf("%s: a page of %d has %q, and more is %t", index.Name, pageSize, page, more)
		}
		for _, entry := range page {
			got = append(got, indexterm.KeyOf(entry))
			after = entry
		}
	}
	if err != nil || !slices.Equal(got, want) {
		r.Fatalf("%s lists %q, want %q; %v", index.Name, got, want, err)
	}
}

// redefine drops the secondary index of bucket b, or creates it again.
func (m *indexModel) redefine(r *rapid.T) {
	m.version++
	if last := len(m.indexes) - 1; m.indexes[last].Bucket != "b" {
		m.indexes = append(m.indexes, tagIndex("b", m.version))
	} else {
		m.indexes = m.indexes[:last]
	}
	if err := m.store.Install(indexedState(m.version, m.store, m.indexes...)); err != nil {
		r.Fatalf("install: %v", err)
	}
}

// writeUnit stores a put as a replica does: in a unit, with or without a delta, and alone if the unit skips it.
func (m *indexModel) writeUnit(r *rapid.T) {
	k, v := anyKey.Draw(r, "key"), anyValue.Draw(r, "value")
	s := m.store
	pos := k.Position()
	if err := s.Trees.Build(m.ctx, pos.Partition(testPartitions), noThrottle); err != nil {
		r.Fatalf("build tree: %v", err)
	}

	// A transaction that is never committed stands in for the coordinator.
	sent := &Tx{ctx: context.Background(), store: s, key: k, pos: pos, state: s.Partitions.stateOf(pos)}
	if err := errors.Join(sent.loadObject(), putTx(v)(sent)); err != nil {
		r.Fatalf("coordinate: %v", err)
	}
	w := &UnitWrite{Key: k, Writer: unitFuncs{change: func(tx *Tx) error { tx.Join(sent.object); return nil }}}
	if rapid.Bool().Draw(r, "with a delta") {
		sent.computeDigests()
		w.Delta = sent.appendDelta(nil, sent.state.tree.leaves[pos.Segment(testPartitions)].Load())
	} else {
		s.Preload(w, false)
	}

	s.WriteUnit(m.ctx, KindJoin, []*UnitWrite{w})
	m.write(r, k, w.Writer.Change) // only waits for the fsync if the unit has stored the put
	m.values[k] = v
}

// remoteObject returns an object that is concurrent with all others, and large enough to be ingested alone.
func (m *indexModel) remoteObject(value []byte) *causal.Object {
	m.lastActor++
	return (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: 100 + m.lastActor, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: fmt.Appendf(nil, "%-100s", value),
	})
}

// merge merges an object from another replica, by ingestion if its key is absent.
func (m *indexModel) merge(r *rapid.T) {
	k, v := anyKey.Draw(r, "key"), anyValue.Draw(r, "value")
	before := m.store.Counters.Ingested.Load()
	_, err := m.store.Merge(m.ctx, []Record{{k, k.Position(), m.remoteObject(v)}}, mergeAll)
	if err := errors.Join(err, m.store.Commits.Barrier(m.ctx)); err != nil {
		r.Fatalf("merge: %v", err)
	}
	if _, exists := m.values[k]; !exists && m.store.Counters.Ingested.Load() == before {
		r.Fatalf("%v was not ingested", k)
	}
	m.values[k] = v
}

// removePartitionKeys removes a partition's keys from the model.
func (m *indexModel) removePartitionKeys(p ring.Partition) {
	for k := range m.values {
		if k.Position().Partition(testPartitions) == p {
			delete(m.values, k)
		}
	}
}

var anyPartition = rapid.Uint32Range(0, testPartitions-1)

// dropPartition moves a partition away, drops it and moves it back.
func (m *indexModel) dropPartition(r *rapid.T) {
	p := ring.Partition(anyPartition.Draw(r, "partition"))
	m.version++
	without := indexedState(m.version, m.store, m.indexes...)
	without.Layout[p].Serving = []ring.NodeID{m.store.NodeID() + 1}
	err := m.store.Install(without)
	if err == nil {
		err = m.store.Partitions.Drop(m.ctx, p, m.version)
	}
	if err == nil {
		m.version++
		err = m.store.Install(indexedState(m.version, m.store, m.indexes...))
	}
	if err != nil {
		r.Fatalf("drop: %v", err)
	}
	m.removePartitionKeys(p)
}

// quarantine moves a partition's data to a quarantine set and lifts the quarantine.
func (m *indexModel) quarantine(r *rapid.T) {
	p := ring.Partition(anyPartition.Draw(r, "partition"))
	err := m.store.Epochs.Change(m.ctx, []ring.Partition{p}, func(_ ring.Partition, e Epochs) (Epochs, bool) {
		e.Fenced = true
		return e, true
	})
	var a QuarantineSet
	if err == nil {
		a, err = m.store.Quarantine.Open(m.ctx, p, "a test")
	}
	for err == nil && !a.Moved {
		a, err = m.store.Quarantine.Move(m.ctx, a.Set)
	}
	if err == nil {
		err = m.store.Quarantine.Lift(m.ctx, a.Set)
	}
	if err != nil {
		r.Fatalf("quarantine: %v", err)
	}
	m.removePartitionKeys(p)
}

// rebuildSpan runs a rebuild that adds an object or a sibling from another replica.
func (m *indexModel) rebuildSpan(r *rapid.T) {
	k, v := anyKey.Draw(r, "key"), anyValue.Draw(r, "value")
	sp := Span{lower: appendPosition(nil, sectionObject, k.Position()), upper: positionEnd(sectionObject, k.Position())}
	if m.needsBuild = rapid.Bool().Draw(r, "with the index"); m.needsBuild {
		sp.lower = []byte{byte(sectionIndex)}
	}
	o := m.remoteObject(v)
	others := func() []Record { return []Record{{Key: k, Position: k.Position(), Object: o}} }
	if _, err := m.store.Repair.Rebuild(m.ctx, sp, others, m.version); err != nil {
		r.Fatalf("rebuild: %v", err)
	}
	m.values[k] = v
}

// runOldRelease simulates a run of a release without the index, which writes one object.
func (m *indexModel) runOldRelease(r *rapid.T) {
	k, v := anyKey.Draw(r, "key"), []byte("released")
	o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 9, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: v})
	b := m.store.db.pebble.NewBatch()
	_, err := encodeObject(b, appendKey(nil, sectionObject, k.Position(), k), o)
	if err == nil {
		err = setOrDelete(b, metaKey(metaStarts), encodeUint(m.store.engine.startCount+1))
	}
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	if err != nil {
		r.Fatalf("write: %v", err)
	}
	m.close(r)
	m.open(r)
	m.values[k], m.needsBuild = v, true
}

// Every object has an index entry after a power failure that interrupts concurrent puts, deletes and an index build.
func TestIndex_CompleteAfterCrash(t *testing.T) {
	const keys = 2 * pageRecords
	seed := seeds.Next(t)
	t.Logf("seed %d", seed)
	fs := unindexedFS(t, keys)
	s := openTestStore(t, fs, tinyMemTable)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() { churnKeys(t, s, rand.New(rand.NewPCG(seed, uint64(w))), keys, stop) })
	}
	rng := rand.New(rand.NewPCG(seed, 1000))
	crash := func(context.Context, int) error {
		for target := s.Counters.Commits.Load() + rng.Int64N(100); s.Counters.Commits.Load() < target && !t.Failed(); {
			runtime.Gosched() // let the writers run if GOMAXPROCS is 1
		}
		checkIndexCovers(t, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng}))
		return nil
	}
	if err := s.Index.Build(t.Context(), crash); err != nil {
		t.Error(err)
	}
	for range seeds.Count(t, 3) {
		if err := crash(t.Context(), 0); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	wg.Wait()
}

// churnKeys puts and deletes random keys until stop is closed.
func churnKeys(t *testing.T, s *Store, rng *rand.Rand, keys int, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		change := putTx(make([]byte, rng.IntN(512)))
		if rng.IntN(2) == 0 {
			change = func(tx *Tx) error { tx.SetObject(nil); return nil }
		}
		if _, err := s.Write(t.Context(), testKey(rng.IntN(2*keys)), KindRepair, change); err != nil {
			t.Errorf("write: %v", err)
			return
		}
	}
}

// checkIndexCovers opens a store, finishes its index build, and checks that every object has an entry.
func checkIndexCovers(t *testing.T, fs vfs.FS) {
	t.Helper()
	s := must.Get(Open("store", Options{FS: fs, CacheBytes: 1 << 20}))(t)
	defer func() { _ = s.Close() }()
	must.Do(t, s.Index.Build(t.Context(), noThrottle))
	entries := map[string]bool{}
	listed, _ := indexPage(t, s, testKey(0).Bucket, "", "", 1<<20)
	for _, k := range listed {
		entries[k] = true
	}
	objects, err := readAll(t, s)
	if err != nil || len(objects) == 0 {
		t.Fatalf("%d objects, %v", len(objects), err)
	}
	for _, r := range objects {
		if !entries[r.Key.Key] {
			t.Errorf("%v is not in the index of %d keys", r.Key, len(entries))
			return
		}
	}
}
