//go:build long

package write

import (
	"hash/maphash"

	"github.com/hengedb/henge/storage/causal"
)

// An objectCache memoizes the pure functions that the search calls, because many histories have the same objects. Equal
// objects are interned, so that a pointer identifies an argument.
type objectCache struct {
	seed     maphash.Seed
	buffer   []byte
	byHash   map[uint64]*causal.Object
	hashes   map[*causal.Object]uint64
	joins    map[[2]*causal.Object]*causal.Object
	readings map[*causal.Object]*reading
	results  map[stepInput]stepResult
}

// stepInput is all that an attempt's mutation depends on.
type stepInput struct {
	req                 *writeRequest
	stored, read, prior *causal.Object
	node                int8
	time, offset        int // in half steps
	pins, isExpired     bool
}

type stepResult struct {
	object    *causal.Object // nil if the attempt was rejected
	isApplied bool
}

// maxCachedObjects bounds the cache at a few hundred megabytes.
const maxCachedObjects = 100_000

func (c *objectCache) reset() {
	c.byHash = map[uint64]*causal.Object{}
	c.hashes = map[*causal.Object]uint64{}
	c.joins = map[[2]*causal.Object]*causal.Object{}
	c.readings = map[*causal.Object]*reading{}
	c.results = map[stepInput]stepResult{}
}

func (c *objectCache) hash(o *causal.Object) uint64 {
	if hash, isKnown := c.hashes[o]; isKnown {
		return hash
	}
	c.buffer = o.Append(c.buffer[:0])
	return maphash.Bytes(c.seed, c.buffer)
}

// intern returns the cached object that equals o.
func (c *objectCache) intern(o *causal.Object) *causal.Object {
	hash := c.hash(o)
	if known := c.byHash[hash]; known != nil {
		return known
	}

	if len(c.byHash) == maxCachedObjects {
		c.reset()
	}
	c.byHash[hash] = o
	c.hashes[o] = hash
	return o
}

// join is causal.Join, and like it returns an argument that already is the result.
func (c *objectCache) join(a, b *causal.Object) *causal.Object {
	if a == nil || b == nil || a == b {
		return causal.Join(a, b)
	}

	key := [2]*causal.Object{a, b}
	joined := c.joins[key]
	if joined == nil {
		joined = causal.Join(a, b)
		if joined != a && joined != b {
			joined = c.intern(joined)
		}
		c.joins[key] = joined
	}
	return joined
}
