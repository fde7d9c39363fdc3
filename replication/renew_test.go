package replication

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// valueAndTTL returns the value and remaining TTL that a read with r=all returns.
func (n *testNode) valueAndTTL(t *testing.T, bucket, key string) (value string, left time.Duration) {
	t.Helper()
	v, err := n.Get(t.Context(), bucket, key, request.ReadOptions{R: request.All})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		t.Fatal(err)
	}
	data, _ := v.Bytes()
	if len(v.Siblings) == 1 && !v.Siblings[0].Expires.IsZero() {
		left = time.Until(v.Siblings[0].Expires).Round(time.Second)
	}
	return string(data), left
}

func TestRenew_ChangesOnlyExpiry(t *testing.T) {
	inBucketCluster(t, ring.PolicyLWW, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		renew := func(n *testNode, ttl time.Duration) error {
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
			if value, left := p[(i+1)%3].valueAndTTL(t, key.Bucket, key.Key); value != "v" || left != max(ttl, 0) {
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
	inBucketCluster(t, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{TTL: time.Minute, W: request.All}))(t)
		c.disconnect(p[1], p[2])
		for i, ttl := range []time.Duration{5 * time.Hour, time.Hour} {
			must.Get(p[1+i].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: ttl}))(t)
		}
		c.reconnect(p[1], p[2])
		time.Sleep(time.Minute)
		if value, left := p[1].valueAndTTL(t, key.Bucket, key.Key); value != "v" || left != time.Hour-time.Minute {
			t.Errorf("the value is %q with the TTL %v, want 59 minutes", value, left)
		}
	})
}

// Two replicas miss a put and renew the previous value. The put wins, although the renewal is later and its
// coordinator's clock is ahead.
func TestRenew_NeverWinsOverPut(t *testing.T) {
	inBucketCluster(t, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("old"), request.WriteOptions{TTL: time.Hour, W: request.All}))(t)
		c.disconnect(p[1], p[0], p[2])
		p[0].skew.Store(int64(100 * time.Millisecond))
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("new"), request.WriteOptions{TTL: time.Hour, W: 1}))(t)
		must.Get(p[0].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: 2 * time.Hour}))(t)
		c.reconnect(p[1], p[0], p[2])
		time.Sleep(time.Minute)
		if value, _ := p[0].valueAndTTL(t, key.Bucket, key.Key); value != "new" {
			t.Errorf("the value is %q, want the put's", value)
		}
	})
}

func TestRenew_Errors(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyMerge} {
		inBucketCluster(t, policy, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
			if _, err := p[0].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Hour}); !errors.Is(err, request.ErrPolicy) {
				t.Errorf("in a bucket of policy %s: %v", policy, err)
			}
		})
	}
	// This is the reply of a release without renewals.
	raw := must.Get(message.Reply{Err: fmt.Errorf("%w: verb %q", message.ErrMalformed, datapath.OpRenew)}.Encode(message.JSON))(t)
	resp, err := message.DecodeReply(raw)
	if err != nil || !isUnsupportedOp(resp.Err, 2) {
		t.Errorf("reply of a node without renewals: %v, %v", resp.Err, err)
	}
}

// If the key's coordinator runs a release without renewals, any replica can renew the value instead.
func TestRenew_CoordinatorWithoutSupport(t *testing.T) {
	inClusterAt(t, ring.FirstLevel, 4, func(t *testing.T, c *cluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicyLWW}))(t)
		time.Sleep(time.Second)
		must.Get(c.nodes[0].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All}))(t)
		renewed := 0
		for i, n := range c.nodes {
			o := request.WriteOptions{TTL: time.Duration(i+1) * time.Hour}
			slot := must.Get(n.Gate.admit(t.Context(), n.Gate.clients, "b", &o.Timeout))(t)
			w := must.Get(n.writes.Begin(t.Context(), slot, datapath.OpRenew, storage.Key{Bucket: "b", Key: "k"}, nil, o))(t)
			_, err := n.renewLocally(t.Context(), w, errors.New("malformed"))
			slot.Release()
			if err != nil && !errors.Is(err, request.ErrLevel) {
				t.Errorf("%s: %v", n.host, err)
			}
			if _, left := n.valueAndTTL(t, "b", "k"); err == nil && left != o.TTL {
				t.Errorf("after a renewal at %s, the TTL is %v", n.host, left)
			}
			renewed += datapath.BoolToInt(err == nil)
		}
		if renewed != 3 {
			t.Errorf("%d nodes renewed the value, want the three that hold it", renewed)
		}
	})
}

// inLoggedBucket runs f in a cluster with an lww bucket that has a change log and one key that expires in an hour.
// p has the nodes in the key's preference order.
func inLoggedBucket(t *testing.T, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	t.Helper()
	inLoggedBucketAt(t, ring.Level, f)
}

func inLoggedBucketAt(t *testing.T, level int, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	t.Helper()
	inClusterAt(t, level, 3, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, ring.PolicyLWW)
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{TTL: time.Hour, W: request.All}))(t)
		f(t, c, key, p)
	})
}

// describeEvent returns "reset", "deleted", or the remaining TTL in hours, which is "0s" without an expiry.
func describeEvent(e request.Event) string {
	switch {
	case e.Reset:
		return "reset"
	case e.Deleted:
		return "deleted"
	}
	return max(0, time.Until(e.Value.Siblings[0].Expires)).Round(time.Hour).String()
}

// expectFeed reads a feed up to the present, checks its events, and returns its last cursor.
func (n *testNode) expectFeed(t *testing.T, o request.ChangeOptions, want ...string) (cursor string) {
	t.Helper()
	var got []string
	o.UntilNow = true
	for e, err := range n.Changes(t.Context(), "b", o) {
		must.Do(t, err)
		if cursor = e.Cursor; !e.Current {
			got = append(got, describeEvent(e))
		}
	}
	if got = slices.Compact(got); !slices.Equal(got, want) { // the initial scan and the change logs may both report a key
		t.Errorf("feed at %s with renewals=%v: got %q, want %q", n.host, o.Renewals, got, want)
	}
	return cursor
}

func (n *testNode) mustRenew(t *testing.T, key storage.Key, ttl time.Duration) {
	t.Helper()
	must.Get(n.Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: ttl}))(t)
}

// An open feed with renewals gets one event for each, although the dot stays the same; a feed without gets none.
func TestFeedRenewals_OptIn(t *testing.T) {
	inLoggedBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		with := must.Get(p[1].Watch(key.Bucket, request.ChangeOptions{Renewals: true}))(t)
		defer with.Close()
		without := must.Get(p[1].Watch(key.Bucket, request.ChangeOptions{}))(t)
		defer without.Close()
		drain := func(f request.Feed) (got []string) {
			for {
				events := must.Get(f.Next(t.Context(), 3*time.Second))(t)
				if len(events) == 0 {
					return got
				}
				for _, e := range events {
					got = append(got, describeEvent(e))
				}
			}
		}
		drain(with)
		drain(without)
		for _, ttl := range []time.Duration{5 * time.Hour, 2 * time.Hour, request.NoTTL} {
			p[2].mustRenew(t, key, ttl)
			if got, want := drain(with), max(ttl, 0).String(); !slices.Equal(got, []string{want}) {
				t.Errorf("got %q, want one event with the TTL %s", got, want)
			}
			if got := drain(without); len(got) != 0 {
				t.Errorf("a feed without renewals got %q", got)
			}
		}
	})
}

// A replica that missed a renewal logs it once it has caught up, so a majority of the logs always has it.
func TestFeedRenewals_ReplicaCatchesUp(t *testing.T) {
	inLoggedBucket(t, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		cursor := p[0].expectFeed(t, request.ChangeOptions{Since: request.SinceStart, Renewals: true}, "1h0m0s")
		c.isolateAndMarkDown(p[2], p[0], p[1])
		p[0].mustRenew(t, key, 5*time.Hour)
		p[1].expectFeed(t, request.ChangeOptions{Since: cursor, Renewals: true}, "5h0m0s")
		c.reconnect(p[2], p[0], p[1])
		time.Sleep(time.Minute)
		c.isolateAndMarkDown(p[2], p[0], p[1]) // only its own log is left
		f := must.Get(p[2].Watch(key.Bucket, request.ChangeOptions{Since: cursor, Renewals: true}))(t)
		defer f.Close()
		if events := must.Get(f.Next(t.Context(), 10*time.Second))(t); len(events) != 1 || describeEvent(events[0]) != "5h0m0s" {
			t.Errorf("got %+v, want the renewal", events)
		}
	})
}

// A feed that skipped renewals cannot be continued with them: it resets.
func TestFeedRenewals_CursorWithoutRenewals(t *testing.T) {
	inLoggedBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		cursor := p[0].expectFeed(t, request.ChangeOptions{Since: request.SinceStart, Renewals: true}, "1h0m0s")
		p[0].mustRenew(t, key, 5*time.Hour)
		cursor = p[1].expectFeed(t, request.ChangeOptions{Since: cursor})
		cursor = p[2].expectFeed(t, request.ChangeOptions{Since: cursor, Renewals: true}, "reset", "5h0m0s")
		p[0].expectFeed(t, request.ChangeOptions{Since: cursor, Renewals: true})
	})
}

// Below level 3 the option is rejected. After the upgrade, a feed from any earlier point resets, and a new one
// continues without a reset although its log positions start before the upgrade.
func TestFeedRenewals_Upgrade(t *testing.T) {
	inLoggedBucketAt(t, formatlevel.LoggedRenewals-1, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		if _, err := p[0].Watch(key.Bucket, request.ChangeOptions{Renewals: true}); !errors.Is(err, request.ErrLevel) {
			t.Errorf("at level 2: got %v, want ErrLevel", err)
		}
		time.Sleep(5 * time.Minute)
		old, then := p[0].expectFeed(t, request.ChangeOptions{}), time.Now().Format(time.RFC3339)
		p[0].mustRenew(t, key, 5*time.Hour)
		c.net.Upgrade()
		time.Sleep(time.Second)
		for _, since := range []string{old, then} {
			p[1].expectFeed(t, request.ChangeOptions{Since: since, Renewals: true}, "reset", "5h0m0s")
		}
		cursor := p[1].expectFeed(t, request.ChangeOptions{Since: request.SinceStart, Renewals: true}, "5h0m0s")
		p[0].mustRenew(t, key, 2*time.Hour)
		p[2].expectFeed(t, request.ChangeOptions{Since: cursor, Renewals: true}, "2h0m0s")
	})
}

// A member that was unreachable when a feed began, and reached level 3 only later, causes a reset.
func TestFeedRenewals_MemberUpgradesLate(t *testing.T) {
	inLoggedBucketAt(t, formatlevel.LoggedRenewals-1, func(t *testing.T, c *cluster, key storage.Key, _ []*testNode) {
		up, late := c.nodes[0], c.nodes[2]
		c.isolateAndMarkDown(late, c.nodes[:2]...)
		c.net.Upgrade()
		time.Sleep(10 * time.Second)
		f := must.Get(up.Watch(key.Bucket, request.ChangeOptions{Renewals: true}))(t)
		defer f.Close()
		must.Get(f.Next(t.Context(), time.Second))(t)
		c.reconnect(late, c.nodes[:2]...)
		time.Sleep(time.Minute)
		if events := must.Get(f.Next(t.Context(), 10*time.Second))(t); len(events) == 0 || !events[0].Reset {
			t.Errorf("got %+v, want a reset", events)
		}
	})
}

// Once all nodes support renewals, a coordinator's internal error is not mistaken for an older release.
func TestRenew_InternalErrorIsReturned(t *testing.T) {
	err := errors.New("disk failed")
	for level, want := range map[int]bool{2: true, 3: false, ring.Level: false} {
		if got := isUnsupportedOp(err, level); got != want {
			t.Errorf("at format level %d, isUnsupportedOp is %t", level, got)
		}
	}
}
