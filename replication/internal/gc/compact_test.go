package gc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// Deleting a large fraction of the data frees its space without further writes, while the tombstones remain.
func TestCompaction_AfterDeletes(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		deleted, live      int
		expedite, compacts bool
	}{
		"everything":         {deleted: 40, compacts: true},
		"half the keys":      {deleted: 40, live: 40, compacts: true},
		"a sixth":            {deleted: 40, live: 200},
		"a sixth, expedited": {deleted: 40, live: 200, expedite: true, compacts: true},
		"very few keys":      {deleted: 4},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			m, value := c.members[c.Nodes[0].ID], make([]byte, 32<<10)
			must.Get(rand.NewChaCha8([32]byte{}).Read(value))(t)
			for i := range tc.deleted + tc.live {
				m.storeObject(t, c.placeKey(fmt.Sprint(i)), oldObject(1, string(value)), false)
			}
			must.Get(m.Store.Partitions.Reclaim(t.Context(), 0, 7))(t) // flush to SSTables
			for i := range tc.deleted {
				m.storeObject(t, c.placeKey(fmt.Sprint(i)), tombstoneObject(2), false)
			}
			before, deleted := m.tableBytes(t), uint64(tc.deleted*len(value))
			if tc.expedite {
				m.Reclaimer.Expedite()
			}
			m.Reclaimer.lastCompaction = time.Now().Add(-compactInterval)
			must.Do(t, m.Reclaimer.compactGarbage(m.ClusterState()))
			after, report := m.tableBytes(t), m.Report()
			if freed := after < before-deleted*9/10; freed != tc.compacts || (report.GarbageBytes == 0) != tc.compacts {
				t.Errorf("SSTables went from %d to %d bytes after %d were deleted; report %+v", before, after, deleted, report)
			}
		})
	}
}

func (m *testMember) tableBytes(t *testing.T) uint64 {
	t.Helper()
	return must.Get(m.Store.Stats(t.Context()))(t).TableBytes
}

// tableFileBytes returns the size of the sstable files. Pebble's estimates omit the unreferenced parts of those.
func (m *testMember) tableFileBytes(t *testing.T) (size int64) {
	t.Helper()
	synctest.Wait() // obsolete files are deleted in the background
	for _, name := range must.Get(m.Disk.List("store/db"))(t) {
		if strings.HasSuffix(name, ".sst") {
			size += must.Get(m.Disk.Stat("store/db/" + name))(t).Size()
		}
	}
	return size
}

// moveAway hands a partition of m to the member that lacks it, and deletes m's copy.
func (c *testCluster) moveAway(t *testing.T, m *testMember, k placedKey) {
	t.Helper()
	c.Install(c.Next(func(d *ring.State) {
		serving := slices.Clone(d.Layout[k.partition].Serving)
		serving[slices.Index(serving, m.ID)] = k.other.ID
		slices.Sort(serving)
		d.Layout[k.partition] = ring.Entry{Serving: serving, Changed: d.Version}
	}))
	must.Do(t, m.Store.Partitions.Drop(t.Context(), k.partition, m.ClusterState().Entry(k.partition).Changed))
}

// Files shrink by what a node no longer stores, without further writes, even if its disk is full.
func TestCompaction_FreesFiles(t *testing.T) {
	must.SkipUnlessLong(t)
	const valueBytes = 16 << 10
	dropOne := func(t *testing.T, c *testCluster, m *testMember, keys []placedKey) (removed int) {
		c.moveAway(t, m, keys[0])
		return len(keys) - len(slices.DeleteFunc(slices.Clone(keys), func(k placedKey) bool { return k.partition == keys[0].partition }))
	}
	removals := map[string]func(t *testing.T, c *testCluster, m *testMember, keys []placedKey) (removed int){
		"partition moves away": dropOne,
		"restart after a move": func(t *testing.T, c *testCluster, m *testMember, keys []placedKey) int {
			removed := dropOne(t, c, m, keys)
			must.Do(t, m.Store.Close())
			m.Open()
			must.Do(t, m.Store.Install(m.ClusterState()))
			m.restart()
			return removed
		},
		"smaller values": func(t *testing.T, _ *testCluster, m *testMember, keys []placedKey) int {
			for _, k := range keys[:len(keys)/2] {
				m.storeObject(t, k, oldObject(2, "tiny"), false)
			}
			return len(keys) / 2
		},
	}

	for name, remove := range removals {
		for _, free := range []uint64{1 << 40, 8 << 20} {
			t.Run(fmt.Sprint(name, "/", free), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					m, random := c.members[c.Nodes[0].ID], rand.NewChaCha8([32]byte{})
					var keys []placedKey
					for i := 0; len(keys) < 600; i++ {
						if k := c.placeKey(fmt.Sprint(i)); k.other != m {
							value := make([]byte, valueBytes)
							must.Get(random.Read(value))(t)
							m.storeObject(t, k, oldObject(1, string(value)), false)
							keys = append(keys, k)
						}
					}
					must.Get(m.Store.Partitions.Reclaim(t.Context(), 0, 7))(t) // flush to SSTables
					before := m.tableFileBytes(t)

					removed := int64(remove(t, c, m, keys) * valueBytes)
					m.Free.Store(free)
					time.Sleep(compactInterval)
					must.Do(t, m.Reclaimer.compactGarbage(m.ClusterState()))

					if after := m.tableFileBytes(t); after > before-removed*9/10 {
						t.Errorf("the files went from %d to %d bytes after %d were removed", before, after, removed)
					}
					for _, k := range keys {
						if m.ClusterState().Entry(k.partition).StoresWrites(m.ID) && !m.hasKey(t, k) {
							t.Fatalf("%v was lost", k.key)
						}
					}
				})
			})
		}
	}
}
