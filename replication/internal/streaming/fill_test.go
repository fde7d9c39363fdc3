package streaming

import (
	"context"
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// directReader returns a PageReader that calls the replicas' Sources directly.
func directReader(replicas map[ring.NodeID]*testNode) PageReader {
	return func(ctx context.Context, id ring.NodeID, req *Request) (Page, error) {
		n := replicas[id]
		page, err := n.newSource().Serve(ctx, n.ClusterState().Version, req)
		if err == nil {
			err = req.ValidatePage(&page, testPartitions)
		}
		page.PartitionBytes = 1 << 20
		return page, err
	}
}

func (n *testNode) newFiller(t *testing.T, f *FillProgress, read PageReader) *Filler {
	t.Helper()
	return &Filler{FillProgress: f, Partition: 3, Changed: n.ClusterState().Entry(3).Changed, Kind: storage.KindRepair, Node: n, Budget: n, Read: read}
}

func mustLoadProgress(t *testing.T, n *testNode, version uint64, resumed bool) *FillProgress {
	t.Helper()
	f, got, err := LoadFillProgress(n.Store, "test", version)
	if err != nil || got != resumed {
		t.Fatalf("resumed: %v, %v, want %v", got, err, resumed)
	}
	return f
}

func TestFiller_MultipleSources(t *testing.T) {
	n, first, second := newNode(t), newNode(t), newNode(t)
	all := partitionKeys(3, MaxPageRows+100)
	for i, k := range all {
		if i < MaxPageRows+50 {
			first.Put(k, testObject("v"))
		}
		if i%10 == 0 || i >= MaxPageRows+50 {
			second.Put(k, testObject("v"))
		}
	}
	read := directReader(map[ring.NodeID]*testNode{1: first, 2: second})
	fill := mustLoadProgress(t, n, 5, false)
	if received, remaining := fill.Estimate(); received != 0 || remaining != 0 {
		t.Errorf("initial progress: %d bytes received, %d remaining", received, remaining)
	}
	joined := 0
	f := n.newFiller(t, fill, read)
	f.OnMerged = func(n int) { joined += n }
	if up, err := f.FillFromAll(t.Context(), []ring.NodeID{n.Store.NodeID(), 1, 2}); up != 2 || err != nil {
		t.Fatalf("filled from %d replicas, %v", up, err)
	}
	received, remaining := fill.Estimate()
	if joined != len(all) || !fill.Done(1) || !fill.Done(2) || fill.Done(3) || received < int64(100*len(all)) || remaining != 0 {
		t.Errorf("merged %d of %d objects; %d bytes received, %d remaining", joined, len(all), received, remaining)
	}
	again := mustLoadProgress(t, n, 5, true)
	if now, _ := again.Estimate(); !again.Done(1) || !again.Done(2) || now != received {
		t.Error("progress was not persisted")
	}
	mustLoadProgress(t, n, 6, false) // progress for another version is not resumed
}

// Progress saved by the first release must still load.
func TestFillProgress_LoadsFirstReleaseFormat(t *testing.T) {
	n := newNode(t)
	raw := `{"changed":5,"sources":{"` + ring.NodeID(1).String() + `":{"done":true},"` + ring.NodeID(2).String() + `":{"after":{"bucket":"b","key":"aw=="}}},"bytes":7}`
	if err := n.Store.Meta.Save(t.Context(), "test", []byte(raw)); err != nil {
		t.Fatal(err)
	}
	f := mustLoadProgress(t, n, 5, true)
	if next, first := f.beginSource(2); !f.Done(1) || first || next.After.StorageKey() != testKey("k") {
		t.Errorf("resumes at %+v", next)
	}
	if received, _ := f.Estimate(); received != 7 {
		t.Errorf("%d bytes received, want 7", received)
	}
}

func TestFiller_StopsWhenPartitionMoves(t *testing.T) {
	n, source := newNode(t), newNode(t)
	source.Put(partitionKeys(3, 1)[0], testObject("v"))
	f := n.newFiller(t, mustLoadProgress(t, n, 5, false), directReader(map[ring.NodeID]*testNode{1: source}))
	f.Changed++
	if _, err := f.FillFromAll(t.Context(), []ring.NodeID{1}); !errors.Is(err, background.ErrPartitionMoved) {
		t.Errorf("%v, want %v", err, background.ErrPartitionMoved)
	}
}

func TestFillProgress_NothingRemainsAfterOneSource(t *testing.T) {
	f := &FillProgress{Sources: map[ring.NodeID]sourceProgress{1: {}}, Bytes: 60, partitionBytes: 100}
	if _, remaining := f.Estimate(); remaining != 40 {
		t.Errorf("%d bytes remaining, want 40", remaining)
	}
	f.Sources[1] = sourceProgress{Done: true}
	if _, remaining := f.Estimate(); remaining != 0 {
		t.Errorf("%d bytes remaining after one source completed, want 0", remaining)
	}
}
