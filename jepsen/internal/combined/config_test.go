package combined

import (
	"cmp"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring"
)

// feature is one part of the product, with its workload and its checker. Any of the functions may be nil.
type feature struct {
	name   string
	chance float64 // the share of the seeds that use the feature

	sweeps int // the feature's weight when a seed chooses which feature sweeps over a key

	act    func(*session)                // one short action of a client
	run    func(*simulation, *rand.Rand) // a long-running client, which returns some time after the faults end
	finish func(*simulation, *rand.Rand) // runs once the replicas have converged and the final reads are done
	check  func(*model, *checker.Result) // reports under the feature's name
}

// features lists all features. Those without a checker rely on keyCheckers.
func features() []feature {
	return []feature{
		{name: "puts", chance: 1, sweeps: 1, act: putBlindly},
		{name: "gets", chance: 1, act: get},
		{name: "contexts", chance: 0.5, act: putWithContext},
		{name: "deletes", chance: 0.7, sweeps: 2, act: deleteKey},
		{name: "conditions", chance: 0.8, sweeps: 8, act: writeConditionally},
		{name: "updates", chance: 0.5, sweeps: 3, act: update},
		{name: "renewals", chance: 0.6, sweeps: 2, act: renew},
		{name: "batches", chance: 0.3, act: sendBatch},
		{name: "scans", chance: 0.3, act: scan},
		{name: "range deletes", chance: 0.25, act: deleteRange},
		{name: "redis", chance: 0.5, sweeps: 1, act: sendRedisCommand},
		{name: "transactions", chance: 0.25, act: sendTransaction},
		{name: "counters", chance: 0.2, sweeps: 1, act: useCounter, check: checkCounters},
		{name: "hashes", chance: 0.25, sweeps: 1, act: useHash, check: checkHashes},
		{name: "scripts", chance: 0.3, sweeps: 1, act: runScript},
		{name: "documents", chance: 0.3, sweeps: 1, act: editDocument, check: checkDocuments},
		{name: "locks", chance: 0.4, act: holdLock, finish: acquireLocksFinally, check: checkLocks},
		{name: "quotas", chance: 0.25, act: fillQuota, finish: probeQuota, check: checkQuota},
		{name: "near caches", chance: 0.2, act: readNearCache, finish: readNearCachesFinally},
		{name: "feeds", chance: 0.5, run: followFeeds, finish: catchUpFeeds, check: checkFeeds},
		{name: "backups", chance: 0.4, run: takeBackups, finish: restoreBackups, check: checkBackups},
		{name: "bucket drops", chance: 0.25, run: dropBucket},
		{name: "setting changes", chance: 0.2, run: changeSettings},
	}
}

// The traits of the cluster and its settings. Like features, they are drawn independently.
const (
	withZones            = "zones"
	withDistance         = "distance"
	withGC               = "short grace"
	withTTLs             = "TTLs"
	withDefaultTTL       = "default TTL"
	withLargeValues      = "large values"
	withStrict           = "strict buckets"
	withWeakQuorums      = "weak quorums"
	withCoordinators     = "coordinator setting"
	withReclaimEarly     = "reclaim early"
	withAllFallbacks     = "unlimited fallbacks"
	withBadMachine       = "bad machine"
	withSweeps           = "sweeps"      // see simulation.sweep
	withLateChange       = "late change" // a layout change after the load, once its deletes have been collected
	withIngestionCrashes = "ingestion crashes"
	withFeedExpiry       = "short feed retention"
	withHTTP             = "HTTP client" // half of the actions use the Go client, with its routing and retries
	withFieldTTLs        = "field TTLs"
	withLinearizable     = "linearizable buckets"           // the lww bucket and the counters
	withInterruptions    = "interruptions"                  // only for presets: most layout changes are interrupted, some by a death
	withStrictInstead    = "strict instead of linearizable" // only for the test that the checker can fail
)

var traitChances = map[string]float64{
	withZones: 0.4, withDistance: 0.15, withGC: 0.6, withTTLs: 0.7, withDefaultTTL: 0.15, withLargeValues: 0.15,
	withStrict: 0.5, withWeakQuorums: 0.25, withCoordinators: 0.25, withReclaimEarly: 0.3, withAllFallbacks: 0.2,
	withBadMachine: 0.8, withSweeps: 0.8, withLateChange: 0.3,
	withIngestionCrashes: 0.2, withFeedExpiry: 0.15, withHTTP: 0.3, withFieldTTLs: 0.6,
	withLinearizable: 0.35,
}

// The buckets. Most features share the first two.
const (
	siblingsBucket = "orders"
	lwwBucket      = "sessions"
	documentBucket = "carts"
	counterBucket  = "counters"
	lockBucket     = "locks"
	quotaBucket    = "cache"
)

var sharedBuckets = []string{siblingsBucket, lwwBucket}

const (
	// runLength is how long clients and faults run.
	runLength = 40 * time.Second
	// minGrace is the shortest grace period that an operator can set.
	minGrace = time.Minute
	// maxNodes bounds the members and spares together, and with them the cost of a seed. A preset with that many members
	// gets one spare.
	maxNodes = 8
)

// config is everything that a seed decides before the run.
type config struct {
	seed    uint64
	enabled map[string]bool // the features and traits of this run
	options lab.Options
	plan    lab.Plan
	// drawnFaults names the faults in the plan, whose steps do not show that a split isolates a node or a zone.
	drawnFaults []drawnFault

	keys       int                // per bucket
	valueSizes []int              // the sizes to choose from
	quorums    map[string]quorums // the defaults of each bucket
	defaultTTL time.Duration      // of the shared buckets
	causal     *lab.Workload      // see causalClients; nil except in some presets
}

// quorums are the options of a request, or the defaults of a bucket.
type quorums struct {
	r, w             henge.Count
	strict, unsynced henge.Switch
}

// preset narrows the draw: it forces the features, traits and faults that it lists on or off.
type preset map[string]bool

// shape fixes the size of a preset's cluster. Fields that are zero are drawn.
type shape struct{ nodes, replicas int }

func drawConfig(seed uint64, forced preset) config { return drawShapedConfig(seed, shape{}, forced) }

func drawShapedConfig(seed uint64, cluster shape, forced preset) config {
	r := newRand(seed, "config")
	c := config{seed: seed, enabled: make(map[string]bool), quorums: make(map[string]quorums)}

	// Each name has its own generator, so that a new feature does not change which others a seed uses.
	chances := maps.Clone(traitChances)
	for _, f := range features() {
		chances[f.name] = f.chance
	}
	for _, f := range faultKinds() {
		chances[f.name] = f.chance
	}
	for name, chance := range chances {
		c.enabled[name] = newRand(seed, name).Float64() < chance
	}
	maps.Copy(c.enabled, forced)
	c.enabled[withGC] = c.enabled[withGC] || c.enabled[withLateChange]
	c.enabled["counters"] = c.enabled["counters"] || c.enabled["hashes"] // they share a bucket and a checker
	c.enabled[withFieldTTLs] = c.enabled[withFieldTTLs] && c.enabled["documents"]

	c.options = lab.Options{
		Seed: seed, Nodes: pick(r, 1, 1, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 7), Replicas: pick(r, 1, 3, 3, 3, 3, 3, 5, 5),
		Detect: pick(r, time.Second, 2*time.Second, 5*time.Second),
		Forget: lab.Forget{Grace: 24 * time.Hour, ReapEvery: 10 * time.Second, ExchangeEvery: 20 * time.Second},
	}

	c.options.Nodes = cmp.Or(cluster.nodes, c.options.Nodes)
	c.options.Replicas = cmp.Or(cluster.replicas, c.options.Replicas)

	// The cost of a layout change grows with the square of the partitions, so use as few as the first nodes allow.
	c.options.Partitions = 8 << bits.Len(uint(c.options.Nodes-1))
	if c.enabled[withGC] {
		c.options.Forget = lab.ForgetSoon()
	}
	if !c.enabled[withIngestionCrashes] {
		c.options.CrashIngestions = -time.Hour // by default they occur in the first half minute, in which a lab forms
	}
	if c.enabled[withZones] {
		c.options.Zones = pick(r, 2, 3, 3)
	}

	c.keys = pick(r, 4, 4, 12, 24)
	if c.enabled[withSweeps] {
		c.keys = 32
	}
	c.valueSizes = pick(r, []int{16}, []int{300}, []int{16, 255, 256, 1000}, []int{1000})
	if c.enabled[withDefaultTTL] {
		c.defaultTTL = pick(r, 5*time.Second, longTTL)
	}
	for _, bucket := range []string{siblingsBucket, lwwBucket, documentBucket} {
		c.quorums[bucket] = c.drawBucketQuorums(r)
	}

	if c.isLinearizable(lwwBucket) {
		c.quorums[lwwBucket], c.quorums[counterBucket] = strongQuorums, strongQuorums
	}

	c.drawPlan(newRand(seed, "plan"))

	// Change feeds rely on a grace period that an operator could set. A shorter one is safe only if nothing but the
	// network fails.
	if c.enabled[withGC] && c.mayHaveChangeLog() {
		for _, step := range c.plan {
			if !isNetworkFault(string(step.Do)) {
				c.options.Forget.Grace = max(c.options.Forget.Grace, minGrace)
			}
		}
	}
	return c
}

func (c *config) mayHaveChangeLog() bool {
	return c.enabled["feeds"] || c.enabled["near caches"] || c.enabled["backups"]
}

func (c *config) drawBucketQuorums(r *rand.Rand) quorums {
	var q quorums
	if c.enabled[withStrict] && r.IntN(4) > 0 {
		q.strict = henge.On
	}
	if c.enabled[withWeakQuorums] && r.IntN(2) == 0 {
		q.r = pick(r, 1, henge.Quorum, henge.All)
		q.w = pick(r, 1, henge.Quorum, henge.All)
		q.unsynced = pick(r, henge.On, henge.Off)
	}
	return q
}

// drawRequestQuorums returns the options of one client action. Most use the bucket's defaults.
func (c *config) drawRequestQuorums(r *rand.Rand) quorums {
	switch n := r.IntN(10); {
	case n < 3:
		return strongQuorums
	case n == 3 && c.enabled[withWeakQuorums]:
		return quorums{r: pick(r, 1, henge.All), w: pick(r, 1, henge.All), strict: henge.Off, unsynced: pick(r, henge.On, henge.Off)}
	}
	return quorums{}
}

var strongQuorums = quorums{r: henge.Quorum, w: henge.Quorum, strict: henge.On, unsynced: henge.Off}

// bucketSettings returns the settings of a bucket, or false if this run does not use it.
func (c *config) bucketSettings(name string) (henge.BucketChange, bool) {
	r := newRand(c.seed, name)
	q := c.quorums[name]
	hasLog := c.enabled["feeds"] || c.enabled["near caches"] || c.enabled["backups"] && r.IntN(5) > 0
	b := henge.BucketChange{
		Strict: new(q.strict == henge.On), Sync: new(q.unsynced != henge.On), Changes: &hasLog,
		ReclaimEarly: new(c.enabled[withReclaimEarly]),
	}
	if q.r != 0 {
		b.R, b.W = new(q.r.String()), new(q.w.String())
	}
	if c.enabled[withCoordinators] {
		b.Coordinator = new(c.drawCoordinator(r, name))
	}
	if c.defaultTTL > 0 && slices.Contains(sharedBuckets, name) {
		b.TTL = new(c.defaultTTL.String())
	}

	if c.isLinearizable(name) && !c.enabled[withStrictInstead] {
		b.Linearizable = new(true)
		b.R, b.W, b.Strict, b.Sync = nil, nil, nil, nil
	}

	switch name {
	case lwwBucket:
		b.Policy = new(ring.PolicyLWW)
	case documentBucket:
		b.Policy = new(ring.PolicyMerge)
		return b, c.enabled["documents"]
	case counterBucket:
		b.Policy = new(ring.PolicyLWW)
		return b, c.enabled["counters"]
	case lockBucket:
		return b, c.enabled["locks"]
	case quotaBucket:
		b.Policy = new(pick(r, ring.PolicyLWW, ring.PolicySiblings, ring.PolicyMerge))
		b.QuotaBytes = new(int64(quotaBytes))
		b.ReclaimEarly = new(true) // without it, a sole replica keeps expired values
		return b, c.enabled["quotas"]
	}
	return b, true
}

func (c *config) drawCoordinator(r *rand.Rand, bucket string) string {
	choices := []string{"default"}
	if c.options.Zones > 0 {
		choices = append(choices, "zone:z1")
	}
	if slices.Contains([]string{lwwBucket, documentBucket, counterBucket}, bucket) && !c.isLinearizable(bucket) {
		choices = append(choices, "nearest", "nearest")
	}
	return pick(r, choices...)
}

// newRand returns the generator for one purpose in a run.
func newRand(seed uint64, purpose string) *rand.Rand {
	return rand.New(rand.NewPCG(seed*0x9e3779b97f4a7c15, uint64(ring.PositionOf("", purpose))))
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// between returns a duration in [low, high). Its nanoseconds are random too, so that events do not share an instant.
func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}
