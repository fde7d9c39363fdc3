package gc

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// Deleting a large fraction of the data frees its space without further writes, while the tombstones remain.
func TestCompaction_AfterDeletes(t *testing.T) {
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
