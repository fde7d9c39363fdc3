package features

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

const lockCount = 4

// lockClient is a contender's connection to its node. Locks need only Get and Put.
type lockClient struct {
	kv.Bucket
	session *session
	bucket  string // LockBucket, or a restored copy of it
	isDead  atomic.Bool
}

func (l *lockClient) Get(ctx context.Context, key string, o henge.ReadOptions) (value henge.Value, err error) {
	if l.isDead.Load() {
		return value, errNodeDown
	}
	err = l.session.call(func(n Process) (err error) {
		value, err = n.Bucket(l.bucket).Get(ctx, key, o)
		return err
	})
	return value, err
}

func (l *lockClient) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (receipt henge.Receipt, err error) {
	err = l.session.call(func(n Process) (err error) {
		receipt, err = n.Bucket(l.bucket).Put(ctx, key, value, o)
		return err
	})
	return receipt, err
}

// holdLock tries to acquire a lock, and then releases it at once, renews it for a while, or dies.
func holdLock(c *session) {
	c.bucket, c.quorums = model.LockBucket, model.StrongQuorums
	client, name := &lockClient{session: c, bucket: model.LockBucket}, keyName(c.r.IntN(lockCount))

	o := c.start(history.Lock, name)
	lease, err := kv.TryLock(c.ctx, client, name, kv.LockOptions{TTL: draw.Pick(c.r, 2*time.Second, 5*time.Second), Holder: o.ID})
	c.finish(o, err)
	if err != nil {
		return
	}

	sleep(lease.Context(), draw.Pick(c.r, draw.Between(c.r, 0, 50*time.Millisecond), draw.Between(c.r, 0, 4*time.Second)))
	if c.r.IntN(20) == 0 {
		client.isDead.Store(true)
		<-lease.Context().Done()
	}

	o.Number, o.HeldTo = lease.Token(), c.Now()
	o.Detail = fmt.Sprintf("token %d, held until %v, released with the error %v", o.Number, o.HeldTo, lease.Unlock(c.ctx))
}

// acquireLocksFinally acquires every lock once more, which no fault may have made impossible.
func acquireLocksFinally(w *Workload, r *rand.Rand) { w.acquireAllLocks(r, model.LockBucket) }

// acquireAllLocks acquires and releases every lock in a bucket. The grants are recorded as those of LockBucket, because
// the tokens in a restored copy must exceed those that the original has granted since the backup.
func (w *Workload) acquireAllLocks(r *rand.Rand, bucket string) {
	for i := range lockCount {
		c := w.newSession(r, "locks", w.DrawNode(r), model.LockBucket, keyName(i))
		o := c.start(history.Lock, c.key)

		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		lease, err := kv.Lock(ctx, &lockClient{session: c, bucket: bucket}, c.key, kv.LockOptions{TTL: 2 * time.Second, Holder: o.ID})
		c.finish(o, err)
		if err == nil {
			o.Number, o.HeldTo = lease.Token(), c.Now()
			err = lease.Unlock(ctx)
		}
		cancel()

		if err != nil {
			w.AddAnomaly("locks", o, "a lock is unavailable after the faults have ended: %v", err)
		}
	}
}
