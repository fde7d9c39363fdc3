package features

import (
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// RenewedUpdates is the name of the feature that renews a value through one node while it is updated through others. Each
// key has only one put, because a second would excuse the loss of the renewal, as it nearly always does on a shared key.
const RenewedUpdates = "renewed updates"

// renewDuringUpdates uses several keys, because only some have replicas on both sides of a network partition.
func renewDuringUpdates(c *session) {
	const keys = 3
	for range keys {
		c.startAction(c.r, Feature{Name: c.feature, act: raceRenewal}, c.node, model.LWWBucket, c.newKey(RacePrefix))
	}
}

// raceRenewal creates the session's key, and gives a fault time to begin before it sends the renewal and the updates.
func raceRenewal(c *session) {
	idle := draw.Between(c.r, 0, draw.Pick(c.r, time.Second, 8*time.Second))

	// With the short TTL, an update that has missed the renewal expires before most network partitions end.
	ttl := draw.Pick(c.r, model.LongTTL/2, model.LongTTL/2, idle.Truncate(time.Second)+3*time.Second)
	if _, err := c.Put(c.ctx, c.key, c.newValue(), henge.WriteOptions{TTL: ttl}); err != nil || !c.think(idle) {
		return
	}

	c.startAction(c.r, Feature{Name: "renewals", act: renew}, c.node, c.bucket, c.key)
	for range 1 + c.r.IntN(2) {
		delay := draw.Between(c.r, 0, draw.Pick(c.r, BurstLead, time.Second))
		c.startActionAfter(delay, c.r, Feature{Name: "updates", act: updateOnce}, c.DrawNode(c.r), c.bucket, c.key)
	}
}
