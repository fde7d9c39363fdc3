package features

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

const (
	lockCount = 4
	// maxContenderOffset bounds the error of a contender's clock. It is longer than any lease.
	maxContenderOffset = 6 * time.Second
)

// lockClient is a contender's connection to its node. Locks need only Get and Put.
type lockClient struct {
	kv.Bucket
	session *session
	bucket  string // LockBucket, or a restored copy of it
	isDead  atomic.Bool
	offset  time.Duration // of the contender's clock
}

// shiftClaim adds d to the end of a claim, to convert between true time and a contender's clock.
func shiftClaim(data []byte, d time.Duration) ([]byte, error) {
	var claim struct {
		Token  int64     `json:"token"`
		Holder string    `json:"holder"`
		Until  time.Time `json:"until,omitzero"`
	}
	if err := json.Unmarshal(data, &claim); err != nil || claim.Until.IsZero() || d == 0 {
		return data, err
	}
	claim.Until = claim.Until.Add(d)
	return json.Marshal(claim)
}

// Get implements kv.Bucket.
func (l *lockClient) Get(ctx context.Context, key string, o henge.ReadOptions) (value henge.Value, err error) {
	if l.isDead.Load() {
		return value, errNodeDown
	}
	err = l.session.call(func(n Process) (err error) {
		value, err = n.Bucket(l.bucket).Get(ctx, key, o)
		return err
	})
	l.session.cluster.SawIf(len(value.Siblings) > 1, "a lock had concurrent claims")

	value = value.Clone()
	for i := 0; err == nil && i < len(value.Siblings); i++ {
		value.Siblings[i].Data, err = shiftClaim(value.Siblings[i].Data, -l.offset)
	}
	return value, err
}

// Put implements kv.Bucket.
func (l *lockClient) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (receipt henge.Receipt, err error) {
	// One lock stores every racing claim, because its safety must not depend on the conditions.
	if key == l.session.keyName(0) {
		o.IfMatch, o.IfNoneMatch = "", ""
	}
	value, err = shiftClaim(value, l.offset)
	if err != nil {
		return receipt, err
	}

	err = l.session.call(func(n Process) (err error) {
		receipt, err = n.Bucket(l.bucket).Put(ctx, key, value, o)
		return err
	})
	return receipt, err
}

// holdLock tries to acquire a lock, and then releases it at once, renews it for a while, or dies.
func holdLock(c *session) {
	c.bucket, c.quorums = model.LockBucket, model.StrongQuorums
	client, name := &lockClient{session: c, bucket: model.LockBucket}, c.keyName(c.r.IntN(lockCount))
	if c.Enabled[WithContenderClocks] {
		client.offset = draw.Between(c.r, -maxContenderOffset, maxContenderOffset)
	}

	o := c.start(history.Lock, name)
	lease, err := kv.TryLock(c.ctx, client, name, kv.LockOptions{TTL: draw.Pick(c.r, 2*time.Second, 5*time.Second), Holder: o.ID})
	c.finish(o, err)
	if err != nil {
		return
	}

	sleep(lease.Context(), draw.Pick(c.r, draw.Between(c.r, 0, 50*time.Millisecond), draw.Between(c.r, 0, 4*time.Second)))
	if c.r.IntN(20) == 0 {
		c.cluster.SawIf(true, "a lock holder died")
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
		c := w.newSession(r, "locks", w.DrawNode(r), model.LockBucket, w.keyName(i))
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
