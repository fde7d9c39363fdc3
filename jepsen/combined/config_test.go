package combined

import (
	"cmp"
	"maps"
	"math/bits"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

// The traits that only a simulated cluster has. Like features, they are drawn independently.
const (
	withZones            = "zones"
	withDistance         = "distance"
	withGC               = "short grace"
	withAllFallbacks     = "unlimited fallbacks"
	withBadMachine       = "bad machine"
	withLateChange       = "late change" // a layout change after the load, once its deletes have been collected
	withIngestionCrashes = "ingestion crashes"
	withAutoManage       = "auto manage"   // see auto_manage_test.go
	withoutBursts        = "no bursts"     // only for presets whose plans have hundreds of steps
	withInterruptions    = "interruptions" // only for presets: most layout changes are interrupted, some by a death
)

var traitChances = map[string]float64{
	withZones: 0.4, withDistance: 0.15, withGC: 0.6, features.WithTTLs: 0.7, features.WithDefaultTTL: 0.15, features.WithLargeValues: 0.15,
	features.WithStrict: 0.5, features.WithWeakQuorums: 0.25, features.WithCoordinators: 0.25, features.WithReclaimEarly: 0.3, withAllFallbacks: 0.2,
	withBadMachine: 0.8, features.WithSweeps: 0.8, withLateChange: 0.35, withAutoManage: 0.2,
	withIngestionCrashes: 0.2, features.WithFeedExpiry: 0.15, features.WithHTTP: 0.5, features.WithFieldTTLs: 0.6,
	features.WithPartitionKeys: 0.3, withCustomHTTP: 0.15,
	features.WithLinearizable: 0.35, features.WithProxy: 0.7, features.WithAutoBuckets: 0.7, features.WithDocumentScope: 0.5,
	features.WithQuietPeriods: 0.4, features.WithUpgrade: 0.25, features.WithAutomaticScope: 0.7,
}

const (
	// runLength is how long clients and faults run.
	runLength = 40 * time.Second
	// distanceDelay is how long nodes take to measure a route that has become longer.
	distanceDelay = 20 * time.Second
	// maxRoundTrip is the longest between regions.
	maxRoundTrip = 80 * time.Millisecond
	// minGrace is the shortest grace period that an operator can set.
	minGrace = time.Minute
	// maxNodes bounds the members and spares together, and with them the cost of a seed. A preset with that many members
	// gets one spare.
	maxNodes = 8
)

// config is everything that a seed decides before the run.
type config struct {
	features.Config
	options sim.Options
	plan    sim.Plan
	// drawnFaults names the faults in the plan, whose steps do not show that a split isolates a node or a zone.
	drawnFaults []drawnFault
	lostMachine string // see planner.loseMachine

	minRoundTrip time.Duration // between regions
	callsEnd     time.Duration // when the callers that retry stop, if later than the other clients

	causal *sim.Workload // see runCausalClients; nil except in some presets
}

// preset narrows the draw: it forces the features, traits and faults that it lists on or off.
type preset map[string]bool

// shape fixes the size of a preset's cluster. Fields that are zero are drawn.
type shape struct{ nodes, replicas int }

func drawConfig(seed uint64, forced preset) config { return drawShapedConfig(seed, shape{}, forced) }

func drawShapedConfig(seed uint64, cluster shape, forced preset) config {
	r := draw.NewRand(seed, "config")
	c := config{Seed: seed, Enabled: make(map[string]bool), Length: runLength, minRoundTrip: 5 * time.Millisecond}

	// Each name has its own generator, so that a new feature does not change which others a seed uses.
	chances := maps.Clone(traitChances)
	for _, f := range features.All() {
		chances[f.Name] = f.Chance
	}
	for _, f := range faultKinds() {
		chances[f.name] = f.chance
	}
	if forced[withFlapping] || forced == nil && draw.NewRand(seed, withFlapping).Float64() < flappingChance {
		c.Enabled[withFlapping] = true
		c.Speedup = 0.3 // most requests come in bursts
		maps.Copy(chances, flappingChances)
		cluster = shape{nodes: cmp.Or(cluster.nodes, draw.Pick(r, 3, 3, 4, 5, 5)), replicas: 3}
	}
	for name, chance := range chances {
		c.Enabled[name] = draw.NewRand(seed, name).Float64() < chance
	}
	c.Enabled[withCallers] = forced == nil
	c.Enabled[withLastingFaults] = forced == nil && draw.NewRand(seed, withLastingFaults).Float64() < lastingFaultsChance
	maps.Copy(c.Enabled, forced)
	cluster = c.drawAutoManage(cluster, forced)
	c.Enabled[withGC] = c.Enabled[withGC] || c.Enabled[withLateChange]
	c.Enabled["counters"] = c.Enabled["counters"] || c.Enabled["hashes"] || c.Enabled[features.SharedUpdates] // they share a bucket and a checker
	c.Enabled[features.WithFieldTTLs] = c.Enabled[features.WithFieldTTLs] && c.Enabled["documents"]
	c.Enabled[features.WithProxy] = c.Enabled[features.WithProxy] && c.Enabled[features.WithHTTP]

	c.options = sim.Options{
		Seed: seed, Nodes: draw.Pick(r, 1, 1, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 7), Replicas: draw.Pick(r, 1, 3, 3, 3, 3, 3, 5, 5),
		Detect: draw.Pick(r, time.Second, 2*time.Second, 5*time.Second),
		GC:     sim.GCOptions{Grace: 24 * time.Hour, Interval: 10 * time.Second, AntiEntropyInterval: 20 * time.Second},
	}

	c.options.Nodes = cmp.Or(cluster.nodes, c.options.Nodes)
	c.options.Replicas = cmp.Or(cluster.replicas, c.options.Replicas)

	// The cost of a layout change grows with the square of the partitions, so use as few as the first nodes allow.
	c.options.Partitions = 8 << bits.Len(uint(c.options.Nodes-1))
	if c.Enabled[withGC] {
		c.options.GC = sim.FastGC()
	}
	if c.Enabled[withIngestionCrashes] {
		c.options.CrashIngestions = time.Nanosecond // the load begins early, so the lab's first half minute covers most of it
		if c.Enabled[withDistance] {
			c.options.CrashIngestions = distanceDelay
		}
	}
	if c.Enabled[withZones] {
		c.options.Zones = draw.Pick(r, 2, 3, 3)
	}

	if c.Enabled[features.WithUpgrade] {
		c.options.HoldLevel = ring.MinLevel
	}

	c.Zones = c.options.Zones
	c.DrawSettings(r)
	c.drawPlan(draw.NewRand(seed, "plan"))

	// Change feeds rely on a grace period that an operator could set. A shorter one is safe only if nothing but the
	// network fails.
	if c.Enabled[withGC] && c.mayHaveChangeLog() {
		for _, step := range c.plan {
			if !model.IsNetworkFault(string(step.Do)) {
				c.options.GC.Grace = max(c.options.GC.Grace, minGrace)
			}
		}
	}
	return c
}

func (c *config) mayHaveChangeLog() bool {
	return c.Enabled["feeds"] || c.Enabled["near caches"] || c.Enabled["backups"] || c.Enabled[features.ExpiryEvents]
}
