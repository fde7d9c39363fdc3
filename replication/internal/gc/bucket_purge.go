package gc

import (
	"encoding/binary"
	"log/slog"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// PurgeOptions configure a BucketPurger. All fields are required.
type PurgeOptions struct {
	Store    *storage.Store
	Cluster  background.StorageNode
	Clock    clock.Clock
	Logger   *slog.Logger
	OnPurged func() // called after a scan has deleted the data of dropped buckets
}

// The purge sleeps after scanning scannedPerSleep keys or removing removedPerSleep keys. That caps it at about 100,000
// keys scanned or 10,000 removed per second, a small fraction of a store's capacity.
const (
	scannedPerSleep = 512
	removedPerSleep = 64
	purgeSleep      = 5 * time.Millisecond
)

// BucketPurger deletes the objects and hints of dropped buckets from a node's store.
type BucketPurger struct {
	*background.Worker
	background.Counters[PurgeStats]
	opts           PurgeOptions
	workSinceSleep int // keys scanned since throttle last slept, with removals weighted higher; worker goroutine only
}

// PurgeStats holds the purge counters since startup and the progress of the current purge.
type PurgeStats struct {
	Objects  int64   `metric:"sweep_objects_total" help:"Objects of dropped buckets removed from disk."`
	Hints    int64   `metric:"sweep_hints_total" help:"Hints of dropped buckets removed from disk."`
	Running  bool    `metric:"sweep_running" help:"1 while the node is purging dropped buckets."`
	Progress float64 `metric:"sweep_part" help:"Progress of the purge of dropped buckets, from 0 to 1."`
}

// NewBucketPurger returns a BucketPurger. Call Start to run it.
func NewBucketPurger(opts PurgeOptions) *BucketPurger {
	bp := &BucketPurger{opts: opts}
	bp.Worker = background.NewWorker(background.WorkerOptions{
		Name: "dropped-buckets", Clock: opts.Clock, Logger: opts.Logger, WakeOn: background.StateChanged | background.DataRepaired,
		Work: func(background.Event) (time.Duration, error) { return background.UntilEvent, bp.purgeDropped() },
	})
	return bp
}

// purgedMetaKey stores the cluster state version of the last bucket drop that has been fully purged.
const purgedMetaKey = "swept"

// purgeDropped scans the store and deletes the data of all dropped buckets, unless the latest drop has already been
// purged.
func (bp *BucketPurger) purgeDropped() error {
	state := bp.opts.Cluster.ClusterState()
	if state == nil || state.Dropped == 0 {
		return nil
	}

	raw, err := bp.opts.Store.Meta.Read(purgedMetaKey)
	if err != nil {
		return err
	}
	if len(raw) == 8 && binary.BigEndian.Uint64(raw) >= state.Dropped {
		return nil
	}

	// Once the store has installed the state, no write can put a dropped key behind the scan.
	if err := bp.opts.Cluster.WaitInstalled(bp.Context()); err != nil {
		return err
	}

	bp.Update(func(st *PurgeStats) { st.Running = true })
	defer bp.Update(func(st *PurgeStats) { st.Running, st.Progress = false, 0 })
	before := bp.Stats()
	quarantined := len(bp.opts.Store.Epochs.Quarantined())
	for r, err := range background.ScanHintsAndObjects(bp.Context(), bp.opts.Store) {
		if err == nil {
			err = bp.visitRecord(state, r)
		}
		if err != nil {
			return err
		}
	}
	bp.opts.OnPurged()

	if quarantined+len(bp.opts.Store.Epochs.Quarantined()) > 0 {
		// Do not record the purge of dropped buckets as complete, because its scan skipped the partitions that are
		// quarantined after a disk rollback. The purge runs again once they are back in service.
		return nil
	}

	now := bp.Stats()
	bp.opts.Logger.Info("purged dropped buckets", slog.Uint64("document", state.Dropped),
		slog.Int64("objects", now.Objects-before.Objects), slog.Int64("hints", now.Hints-before.Hints))
	return bp.opts.Store.Meta.Save(bp.Context(), purgedMetaKey, binary.BigEndian.AppendUint64(nil, state.Dropped))
}

// visitRecord deletes a key if it belongs to a dropped bucket. A record without an object is a hint that only points at
// this node's stored object. In that case we read the stored object to check its bucket, and delete the hint and the
// object in one write.
func (bp *BucketPurger) visitRecord(state *ring.State, r storage.Record) (err error) {
	bp.Update(func(st *PurgeStats) { st.Progress = float64(r.Position) / (1 << 64) })
	if r.Object == nil {
		r.Object, err = bp.opts.Store.Read(bp.Context(), r.Key)
		if err != nil {
			return err
		}
	}

	dropped := r.Object != nil && state.Discarded(r.Key.Bucket, r.Object.Generation)
	if dropped {
		if err := bp.removeKey(r.Key); err != nil {
			return err
		}
	}
	return bp.throttle(dropped)
}

// removeKey deletes the key's object and hint, after checking under the key lock that they belong to a dropped bucket.
func (bp *BucketPurger) removeKey(key storage.Key) error {
	var objects, hints int64
	_, err := bp.opts.Store.Write(bp.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
		objects, hints = 0, 0
		state := bp.opts.Cluster.ClusterState()
		if o := tx.Object(); o != nil && state.Discarded(key.Bucket, o.Generation) {
			tx.Discard()
			objects++
		}

		// A hint without an object refers to the stored one, and is useless once that is gone.
		h := tx.Hint()
		if h == nil {
			return nil
		}
		isDangling := h.Object == nil && tx.Object() == nil
		isDropped := h.Object != nil && state.Discarded(key.Bucket, h.Object.Generation)
		if isDangling || isDropped {
			tx.SetHint(nil)
			hints++
		}
		return nil
	})

	if err == nil {
		bp.Update(func(st *PurgeStats) {
			st.Objects += objects
			st.Hints += hints
		})
	}
	return err
}

// throttle rate-limits the purge of dropped buckets. It is called for each key, and sleeps after scannedPerSleep
// scanned keys, removedPerSleep removed keys, or an equivalent mix.
func (bp *BucketPurger) throttle(removed bool) error {
	bp.workSinceSleep++
	if removed {
		bp.workSinceSleep += scannedPerSleep/removedPerSleep - 1
	}
	if bp.workSinceSleep < scannedPerSleep {
		return nil
	}
	bp.workSinceSleep = 0
	return clock.Sleep(bp.Context(), bp.opts.Clock, purgeSleep)
}
