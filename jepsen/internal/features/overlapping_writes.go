package features

import (
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// OverlappingWrites is the name of the feature that writes a key between two attempts of another write. If two
// coordinators apply those attempts, each version of the write can replace, and be replaced by, different writes.
const OverlappingWrites = "overlapping writes"

// drawOverlapKind returns the steps of a key, and the actions from which to draw its retried write.
func (c *session) drawOverlapKind() (_ sequenceKind, retried []func(*session)) {
	type steps = []func(*session)
	edit := func(names ...string) sequenceKind {
		// With few values, a put often finds a field unchanged.
		write := func(c *session) { c.writeBasket(draw.Pick(c.r, names...), 1+c.r.Int64N(4)) }
		return sequenceKind{feature: SequentialDocuments, bucket: model.BasketBucket, steps: steps{write}}
	}
	writes := steps{putBlindly, putBlindly, putBlindly, putBlindly, putWithContext, deleteKey}
	plain := sequenceKind{feature: OverlappingWrites, bucket: model.SiblingsBucket, steps: writes, overwrite: overwriteKey}

	kind := draw.Pick(c.r, plain, plain, plain,
		sequenceKind{feature: "documents", bucket: model.DocumentBucket, steps: steps{editDocument}},
		edit("set", "set", "set", "object", "drop"),
		edit("add", "add", "remove"),
		edit("put", "put", "put", "put object", "set", "delete"))
	if c.Enabled[kind.feature] && kind.bucket != model.SiblingsBucket {
		return kind, kind.steps
	}
	return plain, steps{putBlindly, putBlindly, putBlindly, putBlindly, deleteKey, sendKeyBatch, sendLongBatch}
}

// overlapWrites sends a write to a new key through one node, and retries it through another, which may be on the other
// side of a network partition. Other writes go through both nodes meanwhile and afterwards.
func overlapWrites(c *session) {
	kind, retriedSteps := c.drawOverlapKind()
	key := c.newKey(model.OverlapPrefix + SequencePrefix)
	first, second := c.node, c.DrawNode(c.r)

	// Most steps share their quorums and do without the Go client, because either can confine a step to one side.
	route := draw.Pick(c.r, viaProcess, viaPlainHTTP)
	stepAt := func(node Node) *session {
		c.pause(draw.Between(c.r, time.Millisecond, 2*time.Millisecond)) // so that timestamps order the steps
		step := c.drawSession(c.r, c.feature, node, kind.bucket, key)
		if c.r.IntN(8) > 0 {
			step.quorums, step.route, step.proxy = c.quorums, route, nil
		}
		return step
	}
	runSteps := func(node Node, count int) {
		for range count {
			draw.Pick(c.r, kind.steps...)(stepAt(node))
		}
	}
	runRetried := func(beforeRetry func()) {
		step := stepAt(first)
		step.maxAttempts = maxUpdateAttempts
		step.beforeRetry = func() {
			beforeRetry()
			step.node = second
		}
		draw.Pick(c.r, retriedSteps...)(step)
	}

	// A slow client reads now and writes last. Reads never hide all siblings, so only its sibling reveals some losses.
	if kind.bucket == model.SiblingsBucket && c.r.IntN(3) == 0 {
		slow := stepAt(first)
		putBlindly(slow)
		if value, err := slow.Get(c.ctx, key, henge.ReadOptions{}); err == nil {
			defer func() { _, _ = slow.Put(c.ctx, key, slow.newValue(), henge.WriteOptions{Context: value.Context}) }()
		}
	}

	switch c.r.IntN(5) {
	case 0: // two writes that are in flight together can fail over in the opposite order
		for range 2 {
			rival := Feature{Name: c.feature, act: draw.Pick(c.r, kind.steps...)}
			c.startActionAfter(draw.Between(c.r, 0, time.Millisecond), c.r, rival, c.DrawNode(c.r), kind.bucket, key)
		}
		c.pause(draw.Between(c.r, 0, time.Second))
	case 1: // and so can two that their clients retry
		runRetried(func() { runRetried(func() {}) })
	default:
		runRetried(func() {
			runSteps(first, draw.Pick(c.r, 0, 1, 1, 1))
			runSteps(second, draw.Pick(c.r, 0, 1, 1, 1))
			if kind.overwrite != nil && c.r.IntN(6) == 0 {
				kind.overwrite(stepAt(draw.Pick(c.r, first, second)))
			}
		})
	}
	runSteps(draw.Pick(c.r, first, second), draw.Pick(c.r, 0, 0, 1))
}
