package sim

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

const lockTTL = 2 * time.Second

// lockClient is one contender's view of the cluster. It uses the first serving node from its own on.
// Locks need only Get and Put.
type lockClient struct {
	kv.Bucket
	lab  *Lab
	home int
}

func (c *lockClient) call(f func(*henge.Bucket) error) error {
	for i := range c.lab.nodes {
		n := c.lab.nodes[(c.home+i)%len(c.lab.nodes)]
		if p := n.Process(); p != nil && n.Serving() {
			if err := f(p.Bucket("default")); n.Alive(p) && !errors.Is(err, henge.ErrClosed) {
				return err
			}
			break
		}
	}
	return henge.ErrTimeout
}

func (c *lockClient) Get(ctx context.Context, key string, o henge.ReadOptions) (v henge.Value, err error) {
	err = c.call(func(b *henge.Bucket) (err error) { v, err = b.Get(ctx, key, o); return err })
	return v, err
}

func (c *lockClient) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (r henge.Receipt, err error) {
	err = c.call(func(b *henge.Bucket) (err error) { r, err = b.Put(ctx, key, value, o); return err })
	return r, err
}

// Each node fails in turn, and so at some point the lock's coordinator does. The holder keeps its lease throughout.
func TestLock_SurvivesCoordinatorFailure(t *testing.T) {
	must.SkipUnlessLong(t)
	withLab(t, Options{Seed: 1}, func(t *testing.T, l *Lab) {
		lease := must.Get(kv.Lock(t.Context(), &lockClient{lab: l}, "job", kv.LockOptions{TTL: lockTTL}))(t)
		for _, fault := range []Kind{FaultKill, FaultPower} {
			for _, n := range l.nodes {
				must.Do(t, l.Apply(t.Context(), Plan{{Do: fault, Node: n.name}, {At: 2 * lockTTL, Do: EndStart, Node: n.name}}))
				if !sleep(lease.Context(), settleTime) {
					t.Fatalf("%s of %s: %v", fault, n.name, context.Cause(lease.Context()))
				}
			}
		}
		must.Do(t, lease.Unlock(t.Context()))
	})
}

// In a network partition, exactly one side can acquire a lock, although both have enough nodes for a sloppy quorum.
func TestLock_OneSideOfPartition(t *testing.T) {
	withLab(t, Options{Seed: 1, Detect: time.Second}, func(t *testing.T, l *Lab) {
		l.Net.Split(nodeNames(1, 2), nodeNames(3, 5))
		time.Sleep(settleTime)
		for i := range 20 {
			var errs []error
			for _, home := range []int{0, 4} {
				lease, err := kv.TryLock(t.Context(), &lockClient{lab: l, home: home}, fmt.Sprint("job", i), kv.LockOptions{})
				if err == nil {
					must.Do(t, lease.Unlock(t.Context()))
				} else {
					errs = append(errs, err)
				}
			}
			if len(errs) != 1 || !errors.Is(errs[0], henge.ErrQuorum) {
				t.Errorf("lock %d: got the errors %v, want ErrQuorum on one side", i, errs)
			}
		}
	})
}
