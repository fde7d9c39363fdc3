package sim

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// A call rotates the WAL while the disk is blocked, and so holds Pebble's commit mutex when further writes arrive. They
// all wait for the disk, and virtual time still passes. Otherwise this test hangs.
func TestWALFaults_RotationDoesNotStopTime(t *testing.T) {
	const faultDuration = time.Second
	faults := map[string]func(d *memDisk) (end func()){
		"slow": func(d *memDisk) func() {
			d.setSyncDelay(faultDuration)
			return func() { d.setSyncDelay(0) }
		},
		"fsync outlasts its fault": func(d *memDisk) func() {
			d.setSyncDelay(faultDuration)
			time.AfterFunc(time.Microsecond, func() { d.setSyncDelay(0) })
			return func() {}
		},
		"full": func(d *memDisk) func() {
			d.setFull(true)
			return func() { d.setFull(false) }
		},
	}
	rotations := map[string]func(t *testing.T, s *storage.Store) error{
		"compaction": func(t *testing.T, s *storage.Store) error {
			_, err := s.Partitions.Reclaim(t.Context(), 0, 7)
			return err
		},
		"large write": func(t *testing.T, s *storage.Store) error { return putSynced(t, s, "large", 2<<20) },
	}

	for faultName, beginFault := range faults {
		for rotationName, rotate := range rotations {
			t.Run(faultName+"/"+rotationName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := newMemDisk()
					store := openSingleStore(t, disk)
					time.AfterFunc(faultDuration, beginFault(disk))
					began := time.Now()

					// Each call begins when the previous one is blocked.
					var calls sync.WaitGroup
					for _, call := range []func() error{
						func() error { return putSynced(t, store, "before", 1) },
						func() error { return rotate(t, store) },
						func() error { return putSynced(t, store, "after", 1) },
					} {
						calls.Go(func() {
							if err := call(); err != nil || time.Since(began) < faultDuration {
								t.Errorf("a call returned %v after %v, want success once the disk has responded", err, time.Since(began))
							}
						})
						time.Sleep(time.Millisecond)
					}
					calls.Wait()
				})
			})
		}
	}
}

// openSingleStore opens a store that holds all of eight partitions.
func openSingleStore(t *testing.T, disk *memDisk) *storage.Store {
	store := must.Get(storage.Open("store", storage.Options{FS: disk, CacheBytes: 1 << 20}))(t)
	t.Cleanup(func() { must.Do(t, store.Close()) })

	state := &ring.State{Version: 1, Partitions: 8, Members: []ring.Member{{ID: store.NodeID()}}}
	for range state.Partitions {
		state.Layout = append(state.Layout, ring.Entry{Serving: []ring.NodeID{store.NodeID()}, Changed: 1})
	}
	must.Do(t, store.Install(state))
	synctest.Wait()
	return store
}

func putSynced(t *testing.T, s *storage.Store, key string, size int) error {
	write := causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.LWW, Generation: 1, Value: make([]byte, size)}
	return s.WriteSynced(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindPut, func(tx *storage.Tx) error {
		tx.Join((*causal.Object)(nil).Put(write))
		return nil
	})
}
