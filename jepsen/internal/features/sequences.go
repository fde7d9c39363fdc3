package features

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// Sequences is the name of the feature that sends a few requests, one after another, to a key of their own. On a shared
// key, a concurrent or later write explains or hides most wrong results. Here they last until the final read.
const Sequences = "sequences"

// The keys of sequences and races end with these prefixes and a number.
const (
	SequencePrefix = "seq"
	RacePrefix     = "race"
)

// slowWrite is the latency from which a write may have failed over or been retried.
const slowWrite = 100 * time.Millisecond

// StartSequences starts sequences within the given time, half of them at one node. Most use a key for which
// isCoordinator reports that node to be the coordinator, because a fault of another replica rarely causes a retry.
func (w *Workload) StartSequences(r *rand.Rand, node Node, within time.Duration, isCoordinator func(bucket, key string) bool) {
	preferring := func(name string, act func(*session)) Feature {
		return Feature{Name: name, act: func(c *session) {
			c.prefersKey = isCoordinator
			act(c)
		}}
	}

	for i := range burstSize {
		f := preferring(Sequences, runSequence)
		if w.Enabled[OverlappingWrites] && (i < burstSize/4 || !w.Enabled[Sequences]) {
			f = preferring(OverlappingWrites, overlapWrites)
		}
		w.startActionAfter(draw.Between(r, 0, within), r, f, draw.Pick(r, node, w.DrawNode(r)), w.drawBucket(r), "")
	}

	if w.Enabled[SequentialDocuments] {
		f := preferring(SequentialDocuments, editSequentially)
		w.startActionAfter(draw.Between(r, 0, within), r, f, node, model.BasketBucket, "")
	}
}

// newKey returns a key that has never been used, and is outside the ranges that other features scan and delete. Its name
// selects its faults, and so must not depend on other sessions. The underscore ends the number in an encoded message.
func (c *session) newKey(prefix string) string {
	const maxDraws = 4
	for draws := 1; ; draws++ {
		key := fmt.Sprintf("%s%d_", prefix, c.r.Int64N(1e12))
		if draws == maxDraws || c.prefersKey == nil || c.prefersKey(c.bucket, key) {
			return key
		}
	}
}

// sequenceKind is a set of actions that can follow each other on one key.
type sequenceKind struct {
	feature    string // which must be enabled
	bucket     string // if empty, any
	steps      []func(*session)
	overwrite  func(*session) // makes the key forget its recent operations; may be nil
	hasBatches bool
}

func (c *session) drawSequenceKind() sequenceKind {
	type steps = []func(*session)
	writes := steps{putBlindly, putBlindly, putBlindly, putWithContext, deleteKey, deleteKey, writeConditionally}
	kind := pickFavorite(&c.Config, c.r, "sequence kind", []sequenceKind{
		{feature: "puts", bucket: model.SiblingsBucket, steps: writes, overwrite: overwriteKey},
		{feature: "puts", bucket: model.SiblingsBucket, steps: writes, overwrite: overwriteKey},
		{feature: "puts", bucket: model.LWWBucket, steps: writes}, // further writes would hide a wrong order
		{feature: "puts", bucket: c.lwwBucket(), steps: writes},
		{feature: "puts", steps: steps{sendKeyBatch}, hasBatches: true},
		{feature: "redis", bucket: c.lwwBucket(), steps: steps{putBlindly, putBlindly, redisDelete, deleteByScript}},
		{feature: "documents", bucket: model.DocumentBucket, steps: steps{editDocument}, overwrite: overwriteDocument, hasBatches: true},
		{feature: "hashes", bucket: model.CounterBucket, steps: steps{toggleField}},
		{feature: Races, steps: steps{get, get, raceForKey}},
	}...)

	if !c.Enabled[kind.feature] {
		return sequenceKind{bucket: c.bucket, steps: writes, overwrite: overwriteKey}
	}
	return kind
}

// runSequence gives each step a client of its own, which stays at the node of the previous one or moves to another.
func runSequence(c *session) {
	kind := c.drawSequenceKind()
	c.bucket = cmp.Or(kind.bucket, c.bucket)
	prefix := SequencePrefix
	if c.bucket == model.CounterBucket {
		prefix = hashPrefix + prefix
	}
	key := c.newKey(prefix)
	overwrites := kind.overwrite != nil && c.r.IntN(3) > 0

	// A late copy does most harm just after the next write, while the faults that have hidden its retry still last.
	releaseCopy := func() {}
	defer func() { releaseCopy() }()

	for range draw.Pick(c.r, 2, 2, 2, 2, 3, 4) {
		step := c.drawSession(c.r, c.feature, c.node, c.bucket, key)
		step.prefersKey = c.prefersKey
		step.hasFewWrites = !overwrites && !kind.hasBatches

		releasePrevious := releaseCopy
		nextStep, endNextStep := context.WithCancel(c.ctx)
		releaseCopy = endNextStep
		if step.proxy != nil && c.r.IntN(3) > 0 {
			step.proxy.release = nextStep.Done()
		}

		mayHaveCopy := c.runStep(step, kind)
		releasePrevious()

		// Wait until timestamps order the steps, and sometimes until ballots do too, or until another fault has begun.
		wait := pickFavorite(&c.Config, c.r, "step interval", 0, 0, 0, 25*time.Millisecond, draw.Between(c.r, 0, 2*time.Second))
		c.pause(wait + draw.Between(c.r, time.Millisecond, 2*time.Millisecond))

		// The key must recognize a second copy after any number of writes.
		if mayHaveCopy && overwrites {
			step.proxy = nil
			kind.overwrite(step)

			// Repair may remove such a copy again before the final read.
			c.pause(draw.Between(c.r, 0, time.Second))
			_, _ = step.Get(c.ctx, step.key, henge.ReadOptions{})
			return
		}
		c.node = draw.Pick(c.r, step.node, c.DrawNode(c.r), c.DrawNode(c.r))
	}
}

// runStep runs one step of a sequence, sometimes beside a rival. A slow or proxied step may leave a second copy.
func (c *session) runStep(step *session, kind sequenceKind) (mayHaveCopy bool) {
	if pickFavorite(&c.Config, c.r, "rival steps", false, false, false, true) {
		rival := Feature{Name: c.feature, act: draw.Pick(c.r, kind.steps...)}
		c.startActionAfter(draw.Between(c.r, 0, 150*time.Millisecond), c.r, rival, c.DrawNode(c.r), step.bucket, step.key)
	}

	began := c.Now()
	draw.Pick(c.r, kind.steps...)(step)
	return c.Now()-began > slowWrite || step.proxy != nil && c.r.IntN(8) == 0
}

// overwriteKey replaces the value of the session's key until the key has forgotten its earlier operations.
func overwriteKey(c *session) {
	putWithContext(c)
	for i := 0; i < model.RecentOperations && c.last.IsOK(); i++ {
		c.pause(time.Microsecond) // so that the model can order the puts
		putBlindly(c)
	}
}
