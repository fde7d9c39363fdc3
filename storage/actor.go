package storage

import (
	"container/list"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// maxHintActors limits hintActorCache to about 3 MiB. That cache holds the version vector actor IDs under which this
// node, as a fallback coordinator, writes new versions into hints. Eviction is safe: the hint's next write gets a new
// ID, which only adds an entry to its version vector.
const maxHintActors = 16 << 10

// maxClockDrift is how far the wall clock and the monotonic clock may diverge before we assume that the VM was
// suspended or cloned, which makes only the wall clock jump, and replace all version vector actor IDs. NTP daemons step
// the clock by less than this.
const maxClockDrift = 10 * time.Second

// actorSource generates actor IDs, which identify this node in version vectors: one per partition and one per hint.
// randMu guards seq and serializes calls of Options.Rand.
type actorSource struct {
	engine     *engine
	hintActors *hintActorCache
	drift      driftDetector

	randMu sync.Mutex
	salt   uint64 // derived from the node ID and the number of times the store was opened
	seq    uint64
}

func newActorSource(e *engine) *actorSource {
	return &actorSource{
		engine: e, hintActors: &hintActorCache{order: list.New(), byKey: map[Key]*list.Element{}},
		drift: driftDetector{base: e.opts.Clock.Now()},
	}
}

// ownership is a version vector actor ID that is valid for one uninterrupted period in which this process holds a
// partition or a hint. The actor's write counter is never persisted, so the ID must not outlive that period, or two
// writes could get the same dot (protocol rule R1).
type ownership struct {
	actor   causal.Actor
	seq     uint64 // creation order among the actors of this process
	counter atomic.Uint64
}

// maxActorSeq is an upper bound on ownership.seq. Pass it to select every actor, however recently created.
const maxActorSeq = math.MaxUint64

func (o *ownership) nextDot() causal.Dot {
	return causal.Dot{Actor: o.actor, Counter: o.counter.Add(1)}
}

// newOwnership generates an actor ID. The store's restart count and a sequence number are mixed in, so that IDs are
// unique even if the random source repeats itself.
func (a *actorSource) newOwnership() *ownership {
	a.randMu.Lock()
	defer a.randMu.Unlock()
	for {
		a.seq++
		actor := causal.Actor(splitMix64(splitMix64(a.engine.opts.Rand()) ^ splitMix64(a.salt+a.seq)))
		if actor != 0 {
			return &ownership{actor: actor, seq: a.seq}
		}
	}
}

// lastSeq returns the sequence number of the newest actor.
func (a *actorSource) lastSeq() uint64 {
	a.randMu.Lock()
	defer a.randMu.Unlock()
	return a.seq
}

// splitMix64 is the SplitMix64 finalizer, a bijection in which every input bit affects every output bit.
func splitMix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// hintActorCache is an LRU cache that maps a key to the version vector actor ID under which this node, as a fallback,
// writes new versions into the key's hint.
type hintActorCache struct {
	mu    sync.Mutex
	order *list.List // of *hintActorEntry, most recently used first
	byKey map[Key]*list.Element
}

type hintActorEntry struct {
	key       Key
	ownership *ownership
}

// getOrCreate returns the version vector actor ID for writes to k's hint, calling create on a cache miss.
func (c *hintActorCache) getOrCreate(k Key, create func() *ownership) *ownership {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.byKey[k]; ok {
		c.order.MoveToFront(e)
		return e.Value.(*hintActorEntry).ownership //nolint:errcheck // the list has only this type
	}
	h := create()
	c.byKey[k] = c.order.PushFront(&hintActorEntry{key: k, ownership: h})
	if c.order.Len() > maxHintActors {
		c.removeLocked(c.order.Back())
	}
	return h
}

// retire forgets the version vector actor ID of k's hint, so that the next write to the hint gets a new ID.
func (c *hintActorCache) retire(k Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.byKey[k]; ok {
		c.removeLocked(e)
	}
}

func (c *hintActorCache) retireAll() { c.retireUpTo(maxActorSeq) }

// retireUpTo forgets the hints' version vector actor IDs whose creation sequence number is at most seq, so that the
// next write to each such hint gets a new ID.
func (c *hintActorCache) retireUpTo(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.byKey {
		if e.Value.(*hintActorEntry).ownership.seq <= seq { //nolint:errcheck // the list has only this type
			c.removeLocked(e)
		}
	}
}

func (c *hintActorCache) removeLocked(e *list.Element) {
	delete(c.byKey, c.order.Remove(e).(*hintActorEntry).key) //nolint:errcheck // the list has only this type
}

// driftDetector detects jumps of the wall clock relative to the monotonic clock.
type driftDetector struct {
	mu   sync.Mutex
	base time.Time
}

// onJump calls fn if the wall clock and the monotonic clock have diverged by more than maxClockDrift since the last
// jump, as after a VM was cloned. fn replaces the version vector actor IDs, so concurrent callers block until it
// returns and never use an old ID.
func (d *driftDetector) onJump(now time.Time, fn func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	wall := now.Round(0).Sub(d.base.Round(0))
	gap := wall - now.Sub(d.base)
	if gap.Abs() <= maxClockDrift {
		return
	}
	d.base = now
	fn()
}
