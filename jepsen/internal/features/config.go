package features

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
	"github.com/hengedb/henge/storage"
)

// The traits of the buckets and the clients.
const (
	WithTTLs            = "TTLs"
	WithDefaultTTL      = "default TTL"
	WithLargeValues     = "large values"
	WithStrict          = "strict buckets"
	WithWeakQuorums     = "weak quorums"
	WithCoordinators    = "coordinator setting"
	WithReclaimEarly    = "reclaim early"
	WithSweeps          = "sweeps" // see Workload.Sweep
	WithFeedExpiry      = "short feed retention"
	WithHTTP            = "HTTP client"  // most actions use the Go client or plain HTTP
	WithProxy           = "faulty proxy" // most of those write through a proxy
	WithFieldTTLs       = "field TTLs"
	WithDocumentScope   = "document TTL scope"
	WithAutomaticScope  = "automatic TTL scope"            // see Config.scopeLike
	WithLinearizable    = "linearizable buckets"           // the lww bucket and the counters
	WithAutoBuckets     = "auto buckets"                   // the default, unless a bucket is dropped
	WithQuietPeriods    = "quiet periods"                  // see Config.drawQuietPeriods
	WithUpgrade         = "upgrade"                        // the cluster reaches the current format level only during the run
	WithFavorites       = "favorites"                      // see pickFavorite
	WithMediumTTLs      = "medium TTLs"                    // only for presets: reclaimable values that expire within the error of a clock
	WithContenderClocks = "contenders' clocks"             // only for presets: those who compete for a lock have wrong clocks
	WithStrictInstead   = "strict instead of linearizable" // only for the test that the checker can fail
)

// Config selects the features of a run and their settings.
type Config struct {
	Seed      uint64
	Enabled   map[string]bool // the features and traits of this run
	Length    time.Duration   // of the load
	Speedup   float64         // multiplies the rate of actions; 0 means 1
	Zones     int             // how many the cluster has, named z1, z2 and so on
	BackupDir string
	IsRemote  bool          // a Process sends its requests over HTTP
	DropAt    time.Duration // when the feature "bucket drops" acts, from the start of the load
	CreateAt  time.Duration // likewise for "new bucket"

	Secret *secret.Secret // if set, clients use TLS and an admin token

	// NewDefaultClient returns a Go client with the default transport. If it is nil, all clients set Options.HTTP.
	NewDefaultClient func(name string, options client.Options) (*client.Client, error)

	// Inspect returns the process of a simulated node and its store. The process is nil if the node is down or remote.
	Inspect func(Node) (*henge.Node, *storage.Store)

	// Set by DrawSettings.
	Keys       int                      // per bucket
	valueSizes []int                    // the sizes to choose from
	quorums    map[string]model.Quorums // the defaults of each bucket
	defaultTTL time.Duration            // of the buckets with plain keys
}

// DrawSettings draws the number of keys, the sizes of values and the defaults of the buckets.
func (c *Config) DrawSettings(r *rand.Rand) {
	c.Keys = draw.Pick(r, 4, 4, 12, 24)
	if c.Enabled[WithSweeps] {
		c.Keys = 32
	}
	c.valueSizes = draw.Pick(r, []int{16}, []int{300}, []int{16, 255, 256, 1000}, []int{1000})
	if c.Enabled[WithMediumTTLs] {
		c.Keys, c.valueSizes = 200, []int{storage.MinReclaimBytes}
	}
	if c.Enabled[WithDefaultTTL] {
		c.defaultTTL = draw.Pick(r, 5*time.Second, model.LongTTL)
	}

	c.quorums = map[string]model.Quorums{model.RegisterBucket: model.StrongQuorums}
	for _, bucket := range []string{model.SiblingsBucket, model.LWWBucket, model.DocumentBucket} {
		c.quorums[bucket] = c.drawBucketQuorums(r)
	}

	if c.isLinearizable(model.LWWBucket) {
		c.quorums[model.LWWBucket], c.quorums[model.CounterBucket] = model.StrongQuorums, model.StrongQuorums
	}
}

// pickFavorite is like draw.Pick, but with WithFavorites it mostly returns the same choice throughout a run. A bug that
// needs several rare choices at once then has many chances in some seeds, instead of hardly any in each.
func pickFavorite[T any](c *Config, r *rand.Rand, name string, choices ...T) T {
	if c.Enabled[WithFavorites] && r.IntN(3) > 0 {
		r = draw.NewRand(c.Seed, name)
	}
	return draw.Pick(r, choices...)
}

// DescribeSettings returns what DrawSettings has drawn, for a report.
func (c *Config) DescribeSettings() string {
	return fmt.Sprintf("%d keys, values of %v bytes, default TTL %v, quorums %v", c.Keys, c.valueSizes, c.defaultTTL, c.quorums)
}

func (c *Config) isLinearizable(bucket string) bool {
	return bucket == model.RegisterBucket || c.Enabled[WithLinearizable] && model.MayBeLinearizable(bucket)
}

func (c *Config) drawBucketQuorums(r *rand.Rand) model.Quorums {
	var q model.Quorums
	if c.Enabled[WithStrict] && r.IntN(4) > 0 {
		q.Strict = henge.On
	}
	if c.Enabled[WithWeakQuorums] && r.IntN(2) == 0 {
		q.R = draw.Pick(r, 1, 1, 1, henge.Quorum, henge.All)
		q.W = draw.Pick(r, 1, henge.Quorum, henge.Quorum, henge.All)
		q.Unsynced = draw.Pick(r, henge.On, henge.Off, henge.Off)
	}
	if c.Enabled[WithCoordinators] && r.IntN(3) == 0 { // the local layout of docs/regions.md
		q.R, q.W = 1, 1
	}
	return q
}

// drawRequestQuorums returns the options of one client action. Most use the bucket's defaults.
func (c *Config) drawRequestQuorums(r *rand.Rand) model.Quorums {
	switch n := r.IntN(10); {
	case n < 3:
		return model.StrongQuorums
	case n == 3 && c.Enabled[WithWeakQuorums]:
		return model.Quorums{R: draw.Pick(r, 1, henge.All), W: draw.Pick(r, 1, henge.All), Strict: henge.Off, Unsynced: draw.Pick(r, henge.On, henge.Off)}
	}
	return model.Quorums{}
}

// bucketSettings returns the settings of a bucket, or false if this run does not use it.
func (c *Config) bucketSettings(name string) (henge.BucketChange, bool) {
	r := draw.NewRand(c.Seed, name)
	q := c.quorums[name]
	hasLog := c.Enabled["feeds"] || c.Enabled["near caches"] || c.Enabled["backups"] && r.IntN(5) > 0
	b := henge.BucketChange{
		Strict: new(q.Strict == henge.On), Sync: new(q.Unsynced != henge.On), Changes: &hasLog,
		ReclaimEarly: new(c.Enabled[WithReclaimEarly]),
	}
	if c.Enabled[ExpiryEvents] {
		b.Changes, b.Expiries = new(true), new(true)
	}
	if q.R != 0 {
		b.R, b.W = new(q.R.String()), new(q.W.String())
	}
	if c.Enabled[WithCoordinators] {
		b.Coordinator = new(c.drawCoordinator(r, name))
	}
	if c.defaultTTL > 0 && slices.Contains(model.PlainBuckets, name) {
		b.TTL = new(c.defaultTTL.String())
	}

	if c.isLinearizable(name) && !c.Enabled[WithStrictInstead] {
		b.Linearizable = new(true)
		b.R, b.W, b.Strict, b.Sync = nil, nil, nil, nil
	}

	switch name {
	case model.LWWBucket, model.RegisterBucket:
		b.Policy = new(ring.PolicyLWW)
	case model.DocumentBucket:
		b.Policy = new(ring.PolicyMerge)
		b.TTLScope = new(c.scopeLike(ring.TTLScopeField))
		if c.Enabled[WithDocumentScope] {
			b.TTLScope = new(ring.TTLScopeDocument)
		}
		return b, c.Enabled["documents"]
	case model.BasketBucket:
		b.Policy = new(ring.PolicyMerge)
		b.TTL = new(model.LongTTL.String())
		b.TTLScope = new(c.scopeLike(ring.TTLScopeDocument))
		return b, c.Enabled[SequentialDocuments]
	case model.CounterBucket:
		b.Policy = new(ring.PolicyLWW)
		return b, c.Enabled["counters"]
	case model.LockBucket:
		return b, c.Enabled["locks"]
	case model.QuotaBucket:
		b.Policy = new(draw.Pick(r, ring.PolicyLWW, ring.PolicySiblings, ring.PolicyMerge))
		b.TTLScope = new(ring.TTLScopeField)
		if *b.Policy == ring.PolicyMerge && c.Enabled[WithDocumentScope] {
			b.TTLScope = new(ring.TTLScopeDocument)
		}
		b.QuotaBytes = new(int64(quotaBytes))
		b.ReclaimEarly = new(true) // without it, a sole replica keeps expired values
		return b, c.Enabled["quotas"]
	}
	return b, true
}

// scopeLike returns the TTL scope of a bucket whose calls mean the same in the given scope as in the automatic one. A cluster
// that is being upgraded cannot have that yet.
func (c *Config) scopeLike(scope string) string {
	if c.Enabled[WithAutomaticScope] && !c.Enabled[WithUpgrade] {
		return ring.TTLScopeAuto
	}
	return scope
}

// hasCoordinator reports whether a bucket sets a coordinator throughout the run.
func (c *Config) hasCoordinator(bucket string) bool {
	settings, _ := c.bucketSettings(bucket)
	mayChange := c.Enabled["setting changes"] || c.Enabled["bucket drops"]
	return !mayChange && settings.Coordinator != nil && *settings.Coordinator != "default"
}

func (c *Config) drawCoordinator(r *rand.Rand, bucket string) string {
	choices := []string{"default"}
	if c.Zones > 0 {
		choices = append(choices, "zone:z1")
	}
	if slices.Contains([]string{model.LWWBucket, model.DocumentBucket, model.BasketBucket, model.CounterBucket}, bucket) && !c.isLinearizable(bucket) {
		choices = append(choices, "nearest", "nearest")
	}
	return draw.Pick(r, choices...)
}
