package combined

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

const lockCount = 4

// lockClient is a contender's connection to its node. Locks need only Get and Put.
type lockClient struct {
	kv.Bucket
	session *session
	bucket  string // lockBucket, or a restored copy of it
	isDead  atomic.Bool
}

func (l *lockClient) Get(ctx context.Context, key string, o henge.ReadOptions) (value henge.Value, err error) {
	if l.isDead.Load() {
		return value, errNodeDown
	}
	err = l.session.call(func(n *henge.Node) (err error) {
		value, err = n.Bucket(l.bucket).Get(ctx, key, o)
		return err
	})
	return value, err
}

func (l *lockClient) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (receipt henge.Receipt, err error) {
	err = l.session.call(func(n *henge.Node) (err error) {
		receipt, err = n.Bucket(l.bucket).Put(ctx, key, value, o)
		return err
	})
	return receipt, err
}

// holdLock tries to acquire a lock, and then releases it at once, renews it for a while, or dies.
func holdLock(c *session) {
	c.bucket, c.quorums = lockBucket, strongQuorums
	client, name := &lockClient{session: c, bucket: lockBucket}, keyName(c.r.IntN(lockCount))

	o := c.start(history.Lock, name)
	lease, err := kv.TryLock(c.ctx, client, name, kv.LockOptions{TTL: pick(c.r, 2*time.Second, 5*time.Second), Holder: o.id})
	c.finish(o, err)
	if err != nil {
		return
	}

	sleep(lease.Context(), pick(c.r, between(c.r, 0, 50*time.Millisecond), between(c.r, 0, 4*time.Second)))
	if c.r.IntN(20) == 0 {
		client.isDead.Store(true)
		<-lease.Context().Done()
	}

	o.number, o.heldTo = lease.Token(), c.now()
	o.detail = fmt.Sprintf("token %d, held until %v, released with the error %v", o.number, o.heldTo, lease.Unlock(c.ctx))
}

// acquireLocksFinally acquires every lock once more, which no fault may have made impossible.
func acquireLocksFinally(s *simulation, r *rand.Rand) { s.acquireAllLocks(r, lockBucket) }

// acquireAllLocks acquires and releases every lock in a bucket. The grants are recorded as those of lockBucket, because
// the tokens in a restored copy must exceed those that the original has granted since the backup.
func (s *simulation) acquireAllLocks(r *rand.Rand, bucket string) {
	for i := range lockCount {
		c := s.newSession(r, "locks", s.drawNode(r), lockBucket, keyName(i))
		o := c.start(history.Lock, c.key)

		ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
		lease, err := kv.Lock(ctx, &lockClient{session: c, bucket: bucket}, c.key, kv.LockOptions{TTL: 2 * time.Second, Holder: o.id})
		c.finish(o, err)
		if err == nil {
			o.number, o.heldTo = lease.Token(), c.now()
			err = lease.Unlock(ctx)
		}
		cancel()

		if err != nil {
			s.addAnomaly("locks", o, "a lock is unavailable after the faults have ended: %v", err)
		}
	}
}

// checkLocks checks that fencing tokens grow and that leases do not overlap. The contenders' clocks are right.
func checkLocks(m *model, result *checker.Result) {
	for _, k := range m.keysOf(lockBucket) {
		for i, a := range k.grants {
			result.Stats["grants"]++
			for _, b := range k.grants[i+1:] {
				switch {
				case m.isRolledBack(max(a.ended, b.ended)):
				case a.number == b.number:
					report(result, fmt.Sprintf("token %d was granted twice", a.number), a, b)
				case a.ended < b.began && b.number < a.number:
					report(result, fmt.Sprintf("token %d was granted after token %d", b.number, a.number), a, b)
				case a.ended < b.heldTo && b.ended < a.heldTo:
					report(result, fmt.Sprintf("the leases of tokens %d and %d overlap", a.number, b.number), a, b)
				}
			}
		}
	}
}
