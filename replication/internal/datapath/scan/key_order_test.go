//go:build long

package scan

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Merging pages yields every key once and in order, in either direction, however the replicas' keys differ and
// wherever their pages are truncated.
func TestKeyOrder_MergePages(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		const partitions = 8
		state := &ring.State{Partitions: partitions}
		keys := rapid.SliceOfNDistinct(rapid.StringMatching(`[a-c]{1,4}`), 0, 40, rapid.ID).Draw(t, "keys")
		slices.Sort(keys)
		reverse := rapid.Bool().Draw(t, "reverse")
		if reverse {
			slices.Reverse(keys)
		}

		var copies [3][]string // the keys on each node
		for _, key := range keys {
			holders := rapid.IntRange(1, 7).Draw(t, "holders")
			for i := range copies {
				if holders&(1<<i) != 0 {
					copies[i] = append(copies[i], key)
				}
			}
		}

		k := &keyOrder{scanRequest: &scanRequest{Placement: placement.List{State: state}}}
		k.options.Reverse = reverse
		isRead := func(key string) bool { return slices.Index(keys, key) <= slices.Index(keys, string(k.after)) }

		var got []string
		for pages := 0; k.hasMore(); pages++ {
			if pages > len(keys)+1 {
				t.Fatalf("no end after %d pages: %q", pages, got)
			}
			for i, stored := range copies {
				rest := slices.DeleteFunc(slices.Clone(stored), isRead)
				h := nodePage{node: ring.NodeID(i + 1), partitions: ring.NewPartitionSet(partitions)}
				for p := range partitions {
					h.partitions.Add(ring.Partition(p))
				}
				n := rapid.IntRange(1, 9).Draw(t, "n")
				if n < len(rest) {
					rest = rest[:n]
					h.page.End = []byte(rest[n-1])
				}
				for _, key := range rest {
					object := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: causal.Actor(i + 1), Counter: 1}, Policy: causal.Siblings, Generation: 1, Value: []byte(key)})
					h.page.Rows = append(h.page.Rows, message.Row{Pos: message.ScanPosition{Position: ring.PositionOf("b", key), Key: []byte(key)}, Object: object})
				}
				k.pages = append(k.pages, h)
			}

			for _, row := range k.mergePages() {
				got = append(got, string(row.Pos.Key))
				siblings := 0
				for _, stored := range copies {
					if slices.Contains(stored, got[len(got)-1]) {
						siblings++
					}
				}
				if len(row.Object.Siblings) != siblings {
					t.Fatalf("%q has %d values, want those of %d nodes", row.Pos.Key, len(row.Object.Siblings), siblings)
				}
			}
		}

		if !slices.Equal(got, keys) {
			t.Fatalf("listed %q, want %q", got, keys)
		}
	})
}
