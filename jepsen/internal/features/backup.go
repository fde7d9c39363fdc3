package features

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// restorePoint is a backup that succeeded.
type restorePoint struct {
	at      time.Time
	backup  *model.Operation
	buckets []string // those that the model checks
	doubt   error    // the backup's ErrDoubtful, or nil
}

// restoredSuffix separates the name of a restored bucket from its number.
const restoredSuffix = "-restored-"

func originalBucket(name string) string {
	original, _, _ := strings.Cut(name, restoredSuffix)
	return original
}

// takeBackups takes backups during the faults, and restores the locks over those that are in use.
func takeBackups(w *Workload, r *rand.Rand) {
	maxInterval := draw.Pick(r, 8*time.Second, 20*time.Second, 5*w.Length)
	for wait := draw.Between(r, time.Second, 8*time.Second); sleep(w.load, wait); wait = draw.Between(r, 0, maxInterval) {
		w.backUp(r)

		if w.Enabled["locks"] && len(w.restorePoints) > 0 && sleep(w.load, draw.Between(r, 0, 4*time.Second)) {
			w.restore(r, draw.Pick(r, w.restorePoints...), model.LockBucket, model.LockBucket)
		}
	}
}

// runBackupCommand records a command that runs against a random node.
func (w *Workload) runBackupCommand(r *rand.Rand, bucket string, command func(Process) error) *model.Operation {
	c := w.newSession(r, "backups", w.DrawNode(r), bucket, "")
	o := c.start(history.Admin, "")
	c.finish(o, c.call(command))
	return o
}

func (w *Workload) backUp(r *rand.Rand) *model.Operation {
	checked := w.CheckedBuckets()
	buckets := slices.Clone(checked)
	if w.Enabled["locks"] {
		buckets = append(buckets, model.LockBucket)
	}

	var point backup.Point
	var doubt error
	o := w.runBackupCommand(r, "", func(p Process) (err error) {
		point, err = backup.Create(w.ctx, p.Backups(), w.BackupDir, backup.Options{Buckets: buckets, Notify: w.logBackupNotice})
		if errors.Is(err, backup.ErrDoubtful) { // it still has what a majority has acknowledged, which the model checks
			w.logBackupNotice(err.Error())
			doubt = err
			return nil
		}
		return err
	})

	if o.IsOK() {
		o.Detail = fmt.Sprintf("restore point %v, incremental: %v", w.ExpiryOf(point.Time), point.Incremental)
		w.restorePoints = append(w.restorePoints, restorePoint{point.Time, o, checked, doubt})
		w.cluster.SawIf(doubt != nil, "a backup was doubtful")
		w.cluster.SawIf(len(point.Incremental) > 0, "an incremental backup was taken")
	}
	return o
}

func (w *Workload) restore(r *rand.Rand, point restorePoint, bucket, target string) *model.Operation {
	options := backup.RestoreOptions{At: point.at, Buckets: []string{bucket}, As: target, Replace: true, Concurrency: 1, Notify: w.logBackupNotice}
	return w.runBackupCommand(r, bucket, func(p Process) error { return backup.Restore(w.ctx, p.Backups(), w.BackupDir, options) })
}

func (w *Workload) logBackupNotice(text string) {
	w.log.Info("backup notice", "node", "backups", "text", text)
}

// restoreBackups restores one backup from the time of the faults and a final one into new buckets. Their keys are
// recorded as reads that lasted as long as the backup.
func restoreBackups(w *Workload, r *rand.Rand) {
	var points []restorePoint
	if len(w.restorePoints) > 0 {
		points = append(points, draw.Pick(r, w.restorePoints...))
	}
	last := w.backUp(r)
	if !last.IsOK() {
		w.AddAnomaly("backups", last, "a backup fails after the faults have ended: %s", last.Detail)
		return
	}

	lastPoint := w.restorePoints[len(w.restorePoints)-1]
	if lastPoint.doubt != nil {
		w.AddAnomaly("backups", last, "a backup is doubtful after the faults have ended: %v", lastPoint.doubt)
	}

	for i, point := range append(points, lastPoint) {
		for _, bucket := range point.buckets {
			target := fmt.Sprint(bucket, restoredSuffix, i)
			if o := w.restore(r, point, bucket, target); !o.IsOK() {
				w.AddAnomaly("backups", o, "a restore fails after the faults have ended: %s", o.Detail)
				continue
			}

			w.pause(time.Second) // until every node has the bucket
			w.readFinally(r, target, bucket, func(o *model.Operation) {
				o.Feature = "backups"
				o.IsFinal = point.backup == last
				o.AsOf, o.Began, o.Ended = o.Ended, point.backup.Began, point.backup.Ended
				o.Shown = slices.Clone(o.Shown)
				for i := range o.Shown {
					o.Shown[i].Dot = "" // a restore creates new versions
				}
			})
		}
	}

	if w.Enabled["locks"] && len(points) > 0 {
		w.recoverLocks(r, points[0])
	}
}

// recoverLocks restores an earlier backup of the locks into a new bucket, as after the loss of a cluster, and uses them.
func (w *Workload) recoverLocks(r *rand.Rand, point restorePoint) {
	target := model.LockBucket + restoredSuffix + "0"
	if o := w.restore(r, point, model.LockBucket, target); !o.IsOK() {
		w.AddAnomaly("backups", o, "a restore fails after the faults have ended: %s", o.Detail)
		return
	}

	w.pause(time.Second) // until every node has the bucket
	w.acquireAllLocks(r, target)
}
