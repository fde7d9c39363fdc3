package admin

import (
	"cmp"
	"log/slog"
	"maps"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const (
	// expireInterval is the least time between two searches for expired values in buckets that have a quota.
	expireInterval = time.Second
	// While no bucket is full, those searches are idleExpireFactor times their own duration apart.
	idleExpireFactor = 20
	// fullBucketLogInterval limits the warnings for each full bucket.
	fullBucketLogInterval = 10 * time.Minute
)

// CheckQuota is datapath.CheckQuota for this node's store.
func (op *Operator) CheckQuota(b ring.Bucket) error {
	return datapath.CheckQuota(op.opts.Store.Usage, b)
}

func bucketsWithQuota(state *ring.State) map[storage.BucketID]bool {
	limited := map[storage.BucketID]bool{}
	for _, b := range state.Buckets {
		if b.QuotaBytes > 0 {
			limited[storage.BucketID{Name: b.Name, Generation: b.Generation}] = true
		}
	}
	return limited
}

// subtractExpired removes the expired values from the sizes of buckets that have a quota, and logs the buckets that are
// still full. It returns the delay before the next call.
func (op *Operator) subtractExpired(state *ring.State) (pause time.Duration, err error) {
	started := op.opts.Clock.Now()
	pace := background.Throttle(op.opts.Governor.For(background.Rebuilds))
	for p := ring.Partition(0); int(p) < state.Partitions && !op.UsageCounter.IsClosed(); p++ {
		now := op.opts.Skew.Now().UnixMilli()
		err = cmp.Or(err, op.opts.Store.Usage.Expire(op.UsageCounter.Context(), p, now, pace))
	}

	finished := op.opts.Clock.Now()
	maps.DeleteFunc(op.loggedFull, func(_ string, at time.Time) bool { return finished.Sub(at) >= fullBucketLogInterval })
	pause = min(max(expireInterval, idleExpireFactor*finished.Sub(started)), recountInterval)
	for _, b := range state.Buckets {
		quotaErr := op.CheckQuota(b)
		if quotaErr == nil {
			continue
		}
		pause = expireInterval
		if _, logged := op.loggedFull[b.Name]; !logged {
			op.loggedFull[b.Name] = finished
			op.opts.Logger.Warn("bucket is full; rejecting writes that would grow it", slog.String("bucket", b.Name), slog.String("error", quotaErr.Error()))
		}
	}
	return pause, err
}

// quotaAlarms returns an alarm for each bucket in which this node rejects writes.
func (op *Operator) quotaAlarms(state *ring.State) (alarms []string) {
	for _, b := range state.Buckets {
		if err := op.CheckQuota(b); err != nil {
			alarms = append(alarms, err.Error())
		}
	}
	return alarms
}
