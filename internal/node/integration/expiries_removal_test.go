package integration

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A checkout that drops the last live field of a cart has no event, although the cart still has expired fields. Nor do the
// copies on new replicas have one.
func TestExpiries_Checkout(t *testing.T) {
	for _, scope := range []string{"field scope", "document scope"} {
		t.Run(scope, func(t *testing.T) {
			withCluster(t, 1, func(t *testing.T, c *testCluster) {
				carts, consumer := c.createExpiring(expiringBuckets[scope])
				edit := func(key string, ttl time.Duration, edits ...henge.Edit) {
					must.Get(carts.MergeWith(t.Context(), key, henge.WriteOptions{TTL: ttl}, edits...))(t)
				}

				edit("abandoned", time.Second, henge.Set("lines/a", 1))
				edit("discount", time.Hour, henge.Set("lines/a", 1))
				edit("discount", 0, henge.Set("code", "x"), henge.Expire("code", time.Second))
				consumer.follow(c.nodes[0], 4*time.Second)
				consumer.want("abandoned")

				edit("abandoned", time.Hour, henge.Set("lines/b", 1))
				for range 2 {
					edit("abandoned", 0, henge.Drop("lines/b"))
					edit("discount", 0, henge.Drop("lines/a"))
					consumer.follow(c.nodes[0], 3*time.Second)
					consumer.want()
				}
				if must.IsLong(t) {
					consumer.follow(c.changeMembers(2), 20*time.Second)
					consumer.want()
				}

				edit("abandoned", time.Second, henge.Set("lines/c", 1))
				consumer.follow(c.nodes[0], 4*time.Second)
				consumer.want("abandoned")
			})
		})
	}
}

// A session is extended and later deleted while a replica is down. That replica's record of the first expiry causes no event.
func TestExpiries_RenewedThenDeleted(t *testing.T) {
	for name, settings := range expiringBuckets {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				sessions, consumer := c.createExpiring(settings)
				putExpiring(t, sessions, 10*time.Second, "k", "expired")
				time.Sleep(100 * time.Millisecond)
				c.close(2)

				if settings.Policy == henge.PolicyLWW || settings.Linearizable {
					must.Get(sessions.Renew(t.Context(), "k", time.Hour))(t)
				} else {
					putExpiring(t, sessions, time.Hour, "k")
				}
				time.Sleep(12 * time.Second)
				for range 2 {
					must.Get(sessions.Delete(t.Context(), "k", henge.WriteOptions{}))(t)
				}

				c.open(2)
				c.waitReady()
				consumer.follow(c.nodes[2], 5*time.Second)
				consumer.want("expired")
			})
		})
	}
}

// A key that is deleted after its expiry keeps its event, even before its record is due.
func TestExpiries_ExpiredThenDeleted(t *testing.T) {
	for name, settings := range expiringBuckets {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 1, func(t *testing.T, c *testCluster) {
				sessions, consumer := c.createExpiring(settings)
				putExpiring(t, sessions, time.Second, "due")
				putExpiring(t, sessions, 3*time.Second, "not due")
				time.Sleep(3200 * time.Millisecond)
				for _, key := range []string{"due", "not due", "due", "not due"} {
					must.Get(sessions.Delete(t.Context(), key, henge.WriteOptions{}))(t)
				}

				consumer.follow(c.nodes[0], 3*time.Second)
				consumer.want("due", "not due")
			})
		})
	}
}
