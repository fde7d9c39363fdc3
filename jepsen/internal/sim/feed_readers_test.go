//go:build long

package sim_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// A feedConsumer keeps a copy of a bucket, and is connected only while it reads.
type feedConsumer struct {
	name, bucket string // the name lists the steps at which it has read; "m" marks the smaller side
	options      henge.ChangeOptions
	inOrder      map[string]henge.Change // the last event of each key
	byTime       map[string]henge.Change // the event with the latest At
	expired      map[string]bool         // the keys with an expiry event, which a reset does not clear
	wasReset     bool
	reads        int
	step         int // of its last read
	resetStep    int // the value of step at its last reset
}

func newFeedConsumer(bucket string, o henge.ChangeOptions) *feedConsumer {
	o.Values = !o.Expiries
	return &feedConsumer{bucket: bucket, options: o, inOrder: map[string]henge.Change{}, byTime: map[string]henge.Change{}, expired: map[string]bool{}}
}

func (c *feedConsumer) fork() *feedConsumer {
	fork := *c
	fork.inOrder = maps.Clone(c.inOrder)
	fork.byTime = maps.Clone(c.byTime)
	fork.expired = maps.Clone(c.expired)
	return &fork
}

func (c *feedConsumer) apply(e henge.Change) {
	c.options.Since = e.Cursor
	switch {
	case e.Reset:
		c.wasReset = true
		c.resetStep = c.step
		clear(c.inOrder)
		clear(c.byTime)
	case e.Expired:
		c.expired[e.Key] = true
	case e.Key != "":
		c.inOrder[e.Key] = e
		if !e.At.Before(c.byTime[e.Key].At) {
			c.byTime[e.Key] = e
		}
	}
}

// read follows the feed until it is idle, and reports whether it has got that far. If limit is positive, it reconnects
// after that many events.
func (c *feedConsumer) read(ctx context.Context, node *henge.Node, label string, limit int) bool {
	c.name += "." + label
	c.reads++
	for seen := map[string]bool{}; !seen[c.options.Since] && len(seen) < 10_000; {
		seen[c.options.Since] = true
		if isIdle, err := c.readOnce(ctx, node, limit); isIdle || err != nil {
			return isIdle
		}
	}
	return false
}

func (c *feedConsumer) readOnce(ctx context.Context, node *henge.Node, limit int) (isIdle bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()

	o := c.options
	o.Progress = true
	for e, err := range node.Bucket(c.bucket).Changes(ctx, o) {
		if err != nil {
			return false, err
		}
		c.apply(e)
		if limit--; e.Progress || limit == 0 {
			return e.Progress, nil
		}
	}
	return false, nil
}

// describeValue returns the live siblings of a value, with their expiries.
func describeValue(v henge.Value) string {
	var siblings []string
	for _, s := range v.Siblings {
		if s.Expires.IsZero() || s.Expires.After(time.Now()) {
			siblings = append(siblings, fmt.Sprintf("%.40s until %s", s.Data, s.Expires.UTC().Format(time.TimeOnly)))
		}
	}
	slices.Sort(siblings)
	return strings.Join(siblings, ", ")
}

// A nearCache is an embedded node's or a client's.
type nearCache interface {
	Get(ctx context.Context, key string, o henge.ReadOptions) (henge.Value, error)
	Close()
}

// feedReaders is everything that follows the feeds of a feedCluster.
type feedReaders struct {
	*feedCluster
	consumers []*feedConsumer
	roamers   []*feedConsumer // they read at every step, on each side in turn
	chains    []string        // the directories of backups
	standby   string          // the directory from which the buckets "standby-..." catch up at every step
	host      *sim.Host       // of the clients

	// These stay connected to one node.
	followed     *henge.Node
	connected    []*feedConsumer
	caches       map[nearCache]string // to their buckets
	stopFollowed func()
}

func newFeedReaders(c *feedCluster) *feedReaders {
	r := &feedReaders{feedCluster: c, standby: c.t.TempDir(), host: c.lab.Net.Host("shop"), stopFollowed: func() {}}
	for _, bucket := range c.buckets {
		r.roamers = append(r.roamers, newFeedConsumer(bucket, henge.ChangeOptions{Since: henge.SinceStart}))
		r.connected = append(r.connected, newFeedConsumer(bucket, henge.ChangeOptions{Since: henge.SinceStart}))
		if feedBuckets[bucket].Expiries {
			r.consumers = append(r.consumers, newFeedConsumer(bucket, henge.ChangeOptions{Since: time.Now().Format(time.RFC3339), Expiries: true}))
		}
	}
	return r
}

func (r *feedReaders) close() { r.stopFollowed() }

// followNewestNode moves the connected readers to the node on which the others resume, whose buffers they keep alive.
func (r *feedReaders) followNewestNode() {
	node := r.node()
	if node == r.followed {
		return
	}
	r.stopFollowed()
	r.followed = node

	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	for _, c := range r.connected {
		running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				for e, err := range node.Bucket(c.bucket).Changes(ctx, c.options) {
					if err == nil {
						c.apply(e)
					}
				}
			}
		})
	}

	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return r.host.Dial(ctx, address) }}
	remote := must.Get(client.New(client.Options{URLs: []string{"http://" + node.Addrs().HTTP}, Pinned: true, HTTP: &http.Client{Transport: transport}}))(r.t)
	r.caches = map[nearCache]string{}
	for _, bucket := range r.buckets {
		r.caches[node.Bucket(bucket).Near(henge.NearOptions{MaxAge: 24 * time.Hour})] = bucket
		r.caches[remote.Bucket(bucket).Near(client.NearOptions{MaxAge: 24 * time.Hour})] = bucket
	}
	for cache := range r.caches {
		running.Go(func() { r.keepReading(ctx, cache) })
	}

	r.stopFollowed = func() {
		cancel()
		running.Wait()
		for cache := range r.caches {
			cache.Close()
		}
		must.Do(r.t, remote.Close())
		transport.CloseIdleConnections()
	}
	time.Sleep(time.Second)
}

// cachedKeys returns the keys that exist from the start, because a cache does not remember an absent key. It omits those
// whose TTL is shortened, which a near cache does not promise to notice.
func (r *feedReaders) cachedKeys() []string {
	return slices.DeleteFunc(slices.Clone(r.histories), func(key string) bool { return key[0] != 'P' || strings.ContainsAny(key, "Ss") })
}

// keepReading fills a near cache again soon after each invalidation, as a busy service would.
func (r *feedReaders) keepReading(ctx context.Context, cache nearCache) {
	keys := r.cachedKeys()
	for absentAt := map[string]time.Time{}; ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
		for _, key := range keys {
			if time.Since(absentAt[key]) < 10*time.Second { // a miss costs a quorum read
				continue
			}
			if _, err := cache.Get(ctx, key, henge.ReadOptions{}); err != nil {
				absentAt[key] = time.Now()
			}
		}
	}
}

// readStep starts consumers on each side, and a backup chain. Each consumer that has read only once is duplicated, so that
// one reads now and the other stays away until the end.
func (r *feedReaders) readStep(step int) {
	ctx, earlier := r.t.Context(), r.consumers
	for side, node := range r.sides() {
		active := slices.Clone(r.roamers)
		for _, c := range earlier {
			if c.reads <= 1 {
				active = append(active, c.fork())
			}
		}
		for _, bucket := range r.buckets {
			active = append(active, newFeedConsumer(bucket, henge.ChangeOptions{Since: henge.SinceStart}))
		}
		r.consumers = append(r.consumers, active[len(r.roamers):]...)

		var reads sync.WaitGroup
		for _, c := range active {
			reads.Go(func() {
				c.read(ctx, node, fmt.Sprint(step)+"m"[:side], 0) // the smaller side may lack a quorum
				c.step = step
			})
		}
		reads.Wait()
	}

	// An incremental backup must succeed whenever a full one does.
	dir := r.t.TempDir()
	if r.backUp(dir) != nil {
		return
	}
	r.chains = append(r.chains, dir)
	if err := r.backUp(r.standby); err != nil {
		r.t.Errorf("incremental backup: at step %d, although a full one succeeds: %v", step, err)
	}
	if len(r.away) == 0 {
		r.restore(r.standby, "standby")
	}
}

func (r *feedReaders) backUp(dir string) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), 50*time.Second)
	defer cancel()
	_, err := backup.Create(ctx, backup.Embedded(r.node()), dir, backup.Options{Buckets: r.buckets, ExtendChain: true})
	return ignoreDoubt(err)
}

func (r *feedReaders) restore(dir, prefix string) {
	for _, bucket := range r.buckets {
		o := backup.RestoreOptions{Buckets: []string{bucket}, As: prefix + "-" + bucket, CatchUp: dir == r.standby}
		must.Do(r.t, backup.Restore(r.t.Context(), backup.Embedded(r.node()), dir, o))
	}
}

// finish lets every reader catch up, and compares it with the bucket.
func (r *feedReaders) finish() {
	consumers := slices.Concat(r.consumers, r.roamers)
	limits := map[*feedConsumer]int{}
	for _, c := range r.consumers {
		if c.reads != 1 {
			continue
		}
		stepwise, prefixed := c.fork(), c.fork()
		prefixed.options.Prefix = "P"
		limits[stepwise] = 1
		limits[prefixed] = 3
		consumers = append(consumers, stepwise, prefixed)
	}

	var reads sync.WaitGroup
	for _, c := range consumers {
		reads.Go(func() {
			if !c.read(r.t.Context(), r.node(), fmt.Sprint("limit", limits[c]), limits[c]) {
				r.t.Errorf("no progress: consumer %s%s does not reach the end of the feed", c.bucket, c.name)
			}
		})
	}
	reads.Wait()

	want := map[string]map[string]string{}
	for _, bucket := range r.buckets {
		want[bucket] = map[string]string{}
		for _, key := range r.histories {
			want[bucket][key] = describeValue(r.read(bucket, key))
		}
	}
	r.checkCaches()
	r.stopFollowed()
	r.stopFollowed = func() {}

	resets := 0
	for _, c := range slices.Concat(consumers, r.connected) {
		r.checkConsumer(c, want[c.bucket])
		if c.wasReset {
			resets++
		}
	}
	r.checkBackups(want)
	r.t.Logf("%d keys, %d consumers of which %d were reset, %d backup chains", len(r.histories)*len(r.buckets), len(consumers), resets, len(r.chains)+1)
}

// compare reports the first key for which a reader's copy differs from the bucket.
func (r *feedReaders) compare(reader, prefix string, want map[string]string, get func(key string) henge.Value) {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if got := describeValue(get(key)); got != want[key] {
			r.t.Errorf("%s: key %s is %q, want %q", reader, key, got, want[key])
			return
		}
	}
}

func (r *feedReaders) checkConsumer(c *feedConsumer, want map[string]string) {
	name := c.bucket + c.name
	if c.options.Expiries {
		r.checkExpiries(name, c, want)
		return
	}
	r.compare("wrong copy: consumer "+name, c.options.Prefix, want, func(key string) henge.Value { return c.byTime[key].Value })
	r.compare("wrong order: consumer "+name, c.options.Prefix, want, func(key string) henge.Value { return c.inOrder[key].Value })
}

// lastStepWith returns the last step that begins with one of the given events, or 0.
func (s feedSchedule) lastStepWith(events ...string) (step int) {
	for i, event := range s.events {
		if slices.Contains(events, event) {
			step = i + 1
		}
	}
	return step
}

// checkExpiries checks that a consumer has each expiry event or a reset. Without an outage, and outside a linearizable
// bucket, a reset excuses only the keys that may have been collected, and a rollout resets no consumer that has passed those.
func (r *feedReaders) checkExpiries(name string, c *feedConsumer, want map[string]string) {
	keepsRecords := c.bucket != "lin" && r.lastStepWith("cut", "off", "age", "recreate") == 0
	collectionStep := r.lastStepWith("collect", "trim")
	if keepsRecords && c.wasReset && c.resetStep >= collectionStep && r.lastStepWith("restart", "trim") == 0 {
		r.t.Errorf("needless reset: consumer %s", name)
	}

	// A key has expired if its history is a put and then a short renewal, which the smaller side may have rejected.
	for key, value := range want {
		writes := strings.ReplaceAll(strings.ToUpper(key), "-", "")
		hasExpired := writes == "PS" && key[0] == 'P' && value == "" && !slices.Contains(r.events, "recreate")
		isExcused := c.wasReset && (!keepsRecords || strings.Index(key, "S") < collectionStep)
		if hasExpired && !c.expired[key] && !isExcused && strings.HasPrefix(key, c.options.Prefix) {
			r.t.Errorf("missed expiry: consumer %s: key %s", name, key)
		}
	}
}

// checkCaches compares ETags, because a near cache does not follow renewals.
func (r *feedReaders) checkCaches() {
	for cache, bucket := range r.caches {
		for _, key := range r.cachedKeys() {
			got, err := cache.Get(r.t.Context(), key, henge.ReadOptions{})
			if want := r.read(bucket, key); got.ETag != want.ETag || err != nil && !henge.IsAbsent(err) {
				r.t.Errorf("stale near cache: %T of %s: key %s is %q (%v), want %q", cache, bucket, key, describeValue(got), err, describeValue(want))
				break
			}
		}
	}
}

func (r *feedReaders) checkBackups(want map[string]map[string]string) {
	for i, dir := range append(r.chains, r.standby) {
		prefix := fmt.Sprint("chain", i)
		if dir == r.standby {
			prefix = "standby"
		}
		must.Do(r.t, r.backUp(dir))
		r.restore(dir, prefix)
		for _, bucket := range r.buckets {
			target := prefix + "-" + bucket
			r.compare("wrong restore: "+target, "", want[bucket], func(key string) henge.Value { return r.read(target, key) })
		}
	}
}
