package combined

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backuptest"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// restorePoint is a backup that succeeded.
type restorePoint struct {
	at     time.Time
	backup *operation
}

// restoredSuffix separates the name of a restored bucket from its number.
const restoredSuffix = "-restored-"

func originalBucket(name string) string {
	original, _, _ := strings.Cut(name, restoredSuffix)
	return original
}

// takeBackups takes backups during the faults, and restores the locks over those that are in use.
func takeBackups(s *simulation, r *rand.Rand) {
	maxInterval := pick(r, 8*time.Second, 20*time.Second, 5*runLength)
	for wait := between(r, time.Second, 8*time.Second); sleep(s.load, wait); wait = between(r, 0, maxInterval) {
		s.backUp(r)

		if s.enabled["locks"] && len(s.restorePoints) > 0 && sleep(s.load, between(r, 0, 4*time.Second)) {
			s.restore(r, pick(r, s.restorePoints...), lockBucket, lockBucket)
		}
	}
}

// runBackupCommand records a command that runs against a random node.
func (s *simulation) runBackupCommand(r *rand.Rand, bucket string, command func(backuptest.Cluster) error) *operation {
	c := s.newSession(r, "backups", s.drawNode(r), bucket, "")
	o := c.start(history.Admin, "")

	cluster := backuptest.Cluster{Notify: func(text string) { s.log.Info("backup notice", "node", "backups", "command", o.id, "text", text) }}
	for _, n := range s.lab.Members() {
		if p := n.Process(); p != nil {
			cluster.Members = append(cluster.Members, p)
		}
	}

	c.finish(o, c.call(func(n *henge.Node) error {
		cluster.Node = n
		return command(cluster)
	}))
	return o
}

func (s *simulation) backUp(r *rand.Rand) *operation {
	buckets := s.checkedBuckets()
	if s.enabled["locks"] {
		buckets = append(buckets, lockBucket)
	}

	var at time.Time
	var isIncremental bool
	o := s.runBackupCommand(r, "", func(c backuptest.Cluster) (err error) {
		at, isIncremental, err = c.Backup(s.ctx, s.dir, buckets)
		return err
	})

	if o.isOK() {
		o.detail = fmt.Sprintf("restore point %v, incremental: %v", s.expiryOf(at), isIncremental)
		s.restorePoints = append(s.restorePoints, restorePoint{at, o})
		s.lab.Sometimes.SawIf(isIncremental, "an incremental backup was taken")
	}
	return o
}

func (s *simulation) restore(r *rand.Rand, point restorePoint, bucket, target string) *operation {
	return s.runBackupCommand(r, bucket, func(c backuptest.Cluster) error { return c.Restore(s.ctx, s.dir, point.at, bucket, target) })
}

// restoreBackups restores one backup from the time of the faults and a final one into new buckets. Their keys are
// recorded as reads that lasted as long as the backup.
func restoreBackups(s *simulation, r *rand.Rand) {
	var points []restorePoint
	if len(s.restorePoints) > 0 {
		points = append(points, pick(r, s.restorePoints...))
	}
	last := s.backUp(r)
	if !last.isOK() {
		s.addAnomaly("backups", last, "a backup fails after the faults have ended: %s", last.detail)
		return
	}

	for i, point := range append(points, s.restorePoints[len(s.restorePoints)-1]) {
		for _, bucket := range s.checkedBuckets() {
			target := fmt.Sprint(bucket, restoredSuffix, i)
			if o := s.restore(r, point, bucket, target); !o.isOK() {
				s.addAnomaly("backups", o, "a restore fails after the faults have ended: %s", o.detail)
				continue
			}

			time.Sleep(time.Second) // until every node has the bucket
			s.readFinally(r, target, bucket, func(o *operation) {
				o.feature, o.isFinal, o.side = "backups", point.backup == last, 0
				o.asOf, o.began, o.ended = o.ended, point.backup.began, point.backup.ended
				o.shown = slices.Clone(o.shown)
				for i := range o.shown {
					o.shown[i].dot = "" // a restore creates new versions
				}
			})
		}
	}

	if s.enabled["locks"] && len(points) > 0 {
		s.recoverLocks(r, points[0])
	}
}

// recoverLocks restores an earlier backup of the locks into a new bucket, as after the loss of a cluster, and uses them.
func (s *simulation) recoverLocks(r *rand.Rand, point restorePoint) {
	target := lockBucket + restoredSuffix + "0"
	if o := s.restore(r, point, lockBucket, target); !o.isOK() {
		s.addAnomaly("backups", o, "a restore fails after the faults have ended: %s", o.detail)
		return
	}

	time.Sleep(time.Second) // until every node has the bucket
	s.acquireAllLocks(r, target)
}

// checkBackups checks that the final backup restores the final state. The model checks the earlier one as a strong read.
func checkBackups(m *model, result *checker.Result) { m.checkCopies("backups", result) }
