package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

func TestRenew_ChangesOnlyExpiry(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		renew := func(n *nodetest.Node, ttl time.Duration) error {
			_, err := n.Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: ttl})
			return err
		}
		if err := renew(p[0], time.Hour); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("renewal of a missing key: %v", err)
		}
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{TTL: time.Minute}))(t)
		before := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		for i, ttl := range []time.Duration{time.Hour, 10 * time.Second, request.NoTTL, time.Minute} { // longer, shorter, none, and set again
			must.Do(t, renew(p[i%3], ttl))
			if value, left := p[(i+1)%3].ValueAndTTL(t, key.Bucket, key.Key); value != "v" || left != max(ttl, 0) {
				t.Errorf("after a renewal for %v, the value is %q with the TTL %v", ttl, value, left)
			}
		}
		after, err := p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{})
		if err != nil || after.ETag != before.ETag || !after.Siblings[0].Modified.Equal(before.Siblings[0].Modified) {
			t.Errorf("the value was %+v, and is %+v, %v", before, after, err)
		}
		time.Sleep(2 * time.Minute)
		if err := renew(p[1], time.Hour); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("renewal of an expired value: %v", err)
		}
	})
}

// Of two consecutive renewals through different nodes, the second wins even if its node has missed the first.
func TestRenew_LaterRenewalWins(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{TTL: time.Minute, W: request.All}))(t)
		c.Disconnect(p[1], p[2])
		for i, ttl := range []time.Duration{5 * time.Hour, time.Hour} {
			must.Get(p[1+i].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: ttl}))(t)
		}
		c.Reconnect(p[1], p[2])
		time.Sleep(time.Minute)
		if value, left := p[1].ValueAndTTL(t, key.Bucket, key.Key); value != "v" || left != time.Hour-time.Minute {
			t.Errorf("the value is %q with the TTL %v, want 59 minutes", value, left)
		}
	})
}

// Two replicas miss a put and renew the previous value. The put wins, although the renewal is later and its
// coordinator's clock is ahead.
func TestRenew_NeverWinsOverPut(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("old"), request.WriteOptions{TTL: time.Hour, W: request.All}))(t)
		c.Disconnect(p[1], p[0], p[2])
		p[0].ClockOffset.Store(int64(100 * time.Millisecond))
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("new"), request.WriteOptions{TTL: time.Hour, W: 1}))(t)
		must.Get(p[0].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: 2 * time.Hour}))(t)
		c.Reconnect(p[1], p[0], p[2])
		time.Sleep(time.Minute)
		if value, _ := p[0].ValueAndTTL(t, key.Bucket, key.Key); value != "new" {
			t.Errorf("the value is %q, want the put's", value)
		}
	})
}
