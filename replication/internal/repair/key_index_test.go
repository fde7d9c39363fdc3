//go:build long

package repair_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/repair"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// openSingleNodeStore opens a store whose node serves all keys.
func openSingleNodeStore(t *testing.T, fs vfs.FS) *storage.Store {
	t.Helper()
	s := must.Get(storage.Open("store", storage.Options{FS: fs, CacheBytes: 1 << 20}))(t)
	id := s.NodeID()
	state := &ring.State{Version: 1, Partitions: 1, Members: []ring.Member{{ID: id}}, Layout: []ring.Entry{{Serving: []ring.NodeID{id}, Changed: 1}}}
	must.Do(t, s.Install(state))
	return s
}

func TestKeyIndex_BuiltAfterUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, k := vfs.NewMem(), storage.Key{Bucket: "fruit", Key: "apple"}
		s := openSingleNodeStore(t, fs)
		o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 9, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1})
		must.Do(t, s.WriteSynced(t.Context(), k, storage.KindJoin, func(tx *storage.Tx) error { tx.SetObject(o); return nil }))
		must.Do(t, s.Close())

		db, err := pebble.Open("store/db", &pebble.Options{FS: fs})
		if err == nil {
			err = db.DeleteRange([]byte{'i'}, []byte{'i' + 1}, pebble.Sync) // mimics a release without the index
		}
		if err == nil {
			err = db.Close()
		}
		if err != nil {
			t.Fatal(err)
		}

		s = openSingleNodeStore(t, fs)
		if s.Index.Ready() {
			t.Fatal("the index is complete without a build")
		}

		budget := background.NewGovernor(background.GovernorOptions{Clock: clock.System{}, Budget: func() float64 { return 1 << 20 }})
		b := repair.NewIndexBuilder(repair.IndexOptions{Store: s, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Governor: budget})
		b.Start()
		time.Sleep(time.Second)

		keys, more, err := s.Index.Page(t.Context(), k.Bucket, "", "", 9)
		if err != nil || more || len(keys) != 1 || keys[0] != k.Key {
			t.Errorf("the index has %q, more=%v, %v", keys, more, err)
		}

		b.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
