//go:build long

package write

import (
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// The states of a search of lifetimes far outnumber their distinct objects. Objects are therefore interned, so that states
// can compare them by pointer, and each of the product's functions runs only once for the same arguments.
type lifetimeCache struct {
	objects   lifetimeMemo[internKey, *causal.Object]
	valueSets lifetimeMemo[serialValueSet, *serialValueSet]

	joins     lifetimeMemo[[2]*causal.Object, *causal.Object]
	findings  lifetimeMemo[lifetimeInput, bool]
	writes    lifetimeMemo[lifetimeInput, *causal.Object]
	proposals lifetimeMemo[lifetimeInput, proposalResult]
	texts     lifetimeMemo[objectAtTick, string]
	deaths    lifetimeMemo[objectAtTick, bool]
	digests   lifetimeMemo[objectInTask, causal.Digest]
	tasks     lifetimeMemo[objectInScan, *gc.Task]
	remains   lifetimeMemo[objectInRound, *causal.Object]
	trimmed   lifetimeMemo[objectInRound, *causal.Object]
	reclaimed lifetimeMemo[*causal.Object, *causal.Object]
}

// A lifetimeMemo has the results of a pure function. The zero value is ready for use.
type lifetimeMemo[K comparable, V any] map[K]V

func (m *lifetimeMemo[K, V]) get(key K, compute func() V) V {
	if *m == nil {
		*m = lifetimeMemo[K, V]{}
	}

	value, isKnown := (*m)[key]
	if !isKnown {
		value = compute()
		(*m)[key] = value
	}
	return value
}

type internKey struct {
	digest   causal.Digest
	acceptor uint64 // a digest omits the vote in a linearizable object
}

type objectAtTick struct {
	object *causal.Object
	tick   int8
}

type objectInTask struct {
	object *causal.Object
	task   *gc.Task
}

// intern drops the object's GC epoch, because the model keeps that in the nodes.
func (c *lifetimeCache) intern(o *causal.Object) *causal.Object {
	if o == nil {
		return nil
	}

	key := internKey{digest: o.Digest(nil, "", "")}
	if o.Register != nil {
		key.acceptor = o.Register.Acceptor
	}
	return c.objects.get(key, func() *causal.Object { return o.At(causal.Epoch{}) })
}

// join merges another node's object into a stored one.
func (c *lifetimeCache) join(stored, received *causal.Object) *causal.Object {
	if received == nil {
		return stored
	}
	if received.Register == nil && (stored == nil || stored == received) {
		return received
	}
	return c.joins.get([2]*causal.Object{stored, received}, func() *causal.Object {
		return c.intern(causal.Join(stored, received.WithoutVote()))
	})
}

func (c *lifetimeCache) joinPairs(stored, received lifetimePair) lifetimePair {
	return lifetimePair{c.join(stored.actual, received.actual), c.join(stored.uncollected, received.uncollected)}
}

// unreadableText is what show returns for a document that cannot be decoded.
const unreadableText = "unreadable"

// show returns the values that a get finds at the given tick, or "" if there are none.
func (c *lifetimeCache) show(o *causal.Object, tick int8) string {
	return c.texts.get(objectAtTick{o, tick}, func() string {
		live := o.Live(timeOfTick(tick).UnixMilli())
		if o != nil && o.Policy == causal.Merge {
			shown, err := document.Show(live)
			if err != nil {
				return unreadableText
			}
			return string(shown)
		}

		var values []string
		for _, sibling := range live {
			values = append(values, string(sibling.Value))
		}
		slices.Sort(values)
		return strings.Join(values, " ")
	})
}

func (c *lifetimeCache) isDead(o *causal.Object, tick int8) bool {
	return c.deaths.get(objectAtTick{o, tick}, func() bool { return gc.IsDead(o, timeOfTick(tick).UnixMilli()) })
}

func (c *lifetimeCache) digestFor(task *gc.Task, o *causal.Object) causal.Digest {
	return c.digests.get(objectInTask{o, task}, func() causal.Digest { return task.DigestOf(o, nil, storage.Key{}) })
}

func (c *lifetimeCache) reclaim(o *causal.Object) *causal.Object {
	return c.reclaimed.get(o, func() *causal.Object { return c.intern(o.Reclaimed()) })
}
