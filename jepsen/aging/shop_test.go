//go:build long

package aging

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// This file has the records that come and go, and what is derived from them. Each rollout is followed by one new record
// of each kind, and the number of live ones is constant.

const (
	// recordTTL ends between the creation of a record and the next rollout.
	recordTTL = 10 * time.Second
	// liveRecords is the number of orders and of users.
	liveRecords = 3
	// backupRetention is short enough that a window of samples includes a whole chain.
	backupRetention = day
	// catalogBytes outweighs the incremental backups of many days, as in a bucket that changes slowly.
	catalogBytes = 24 << 10
)

// expiringBuckets have only records with recordTTL.
var expiringBuckets = map[string]henge.BucketSettings{
	"sessions":    {Policy: "lww", TTL: recordTTL, Changes: true, Expiries: true},
	"baskets":     {Policy: "merge", TTL: recordTTL, TTLScope: "document"},
	"invitations": {Linearizable: true, TTL: recordTTL},
}

var otherShopBuckets = map[string]henge.BucketSettings{
	"orders":            {Policy: "lww", Changes: true},
	"users":             {Linearizable: true},
	"user-claims":       {Linearizable: true},
	"invitation-claims": {Linearizable: true},
}

// shop is a service with expiring records, a change feed, a near cache, an index, unique values and backups.
type shop struct {
	*cluster
	backupDir   string
	fullBackups int
	records     int                  // of each kind, created so far
	createdAt   map[string]time.Time // by key
	orders      map[string]string    // the live ones
	near        *henge.Near          // of the orders, in the current process of one pod

	stopConsumers context.CancelFunc
	consumers     sync.WaitGroup

	feedMu       sync.Mutex // guards the fields below
	cursorLength int
	eventTimes   map[string][]time.Time // by bucket
	orderCopy    map[string]string
	expiryEvents map[string]int // by key
}

func openShop(c *cluster, backupDir string) *shop {
	s := &shop{
		cluster: c, backupDir: backupDir, createdAt: make(map[string]time.Time), orders: make(map[string]string),
		eventTimes: make(map[string][]time.Time), orderCopy: make(map[string]string), expiryEvents: make(map[string]int),
	}
	for _, buckets := range []map[string]henge.BucketSettings{expiringBuckets, otherShopBuckets} {
		for _, name := range slices.Sorted(maps.Keys(buckets)) {
			c.createBucket(name, buckets[name])
		}
	}
	must.Do(c.t, c.anyPod().node.EnsureIndex(c.t.Context(), "orders", "by-state", "state"))

	catalog := make([]byte, catalogBytes) // random, so that it cannot be compressed
	must.Get(rand.Read(catalog))(c.t)
	must.Get(c.bucket("orders").Put(c.t.Context(), "catalog", catalog, henge.WriteOptions{}))(c.t)

	var ctx context.Context
	ctx, s.stopConsumers = context.WithCancel(c.t.Context())
	s.consumers.Go(func() { s.follow(ctx, "orders", henge.ChangeOptions{Prefix: recordPrefix, Values: true}, s.copyOrder) })
	s.consumers.Go(func() { s.follow(ctx, "sessions", henge.ChangeOptions{Expiries: true}, s.countExpiry) })
	return s
}

func (s *shop) close() {
	s.stopConsumers()
	s.consumers.Wait()
}

const recordPrefix = "record-"

func recordKey(n int) string { return fmt.Sprintf("%s%05d", recordPrefix, n) }

// follow consumes a feed until ctx is done, and resumes it on another pod whenever its pod stops.
func (s *shop) follow(ctx context.Context, bucket string, o henge.ChangeOptions, apply func(henge.Change)) {
	o.Progress = true
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		for event, err := range s.bucket(bucket).Changes(ctx, o) {
			if err != nil {
				break // the checks of the consumers' state fail if that lasts
			}
			o.Since = event.Cursor

			s.feedMu.Lock()
			s.cursorLength = len(event.Cursor)
			if event.Key != "" {
				s.eventTimes[bucket] = append(s.eventTimes[bucket], time.Now())
			}
			if event.Reset {
				s.t.Errorf("the connected consumer of %s was reset after %d rollouts", bucket, s.records)
			}
			apply(event)
			s.feedMu.Unlock()
		}
	}
}

func (s *shop) copyOrder(event henge.Change) {
	switch {
	case event.Deleted:
		delete(s.orderCopy, event.Key)
	case event.Key != "":
		s.orderCopy[event.Key] = string(event.Value.Latest())
	}
}

// countExpiry counts the events of each session. A rebalance repeats them until the session has been collected.
func (s *shop) countExpiry(event henge.Change) {
	if event.Expired {
		s.expiryEvents[event.Key]++
	}
}

type account struct{ Email string }

func (s *shop) unique(records, claims string) kv.Unique[account] {
	return kv.Unique[account]{Records: s.bucket(records), Claims: s.bucket(claims), Value: func(a account) string { return a.Email }}
}

// addRecords creates a record of each kind, and deletes the oldest of those that do not expire.
func (s *shop) addRecords() {
	t, ctx := s.t, s.t.Context()
	s.feedMu.Lock()
	s.records++
	s.feedMu.Unlock()
	key, oldest := recordKey(s.records), recordKey(s.records-liveRecords)
	s.createdAt[key] = time.Now()

	must.Get(s.bucket("sessions").Put(ctx, key, []byte("session"), henge.WriteOptions{}))(t)
	must.Get(s.bucket("baskets").Merge(ctx, key, henge.Set("line", 1)))(t)
	must.Do(t, s.unique("invitations", "invitation-claims").Create(ctx, key, account{key}))

	users := s.unique("users", "user-claims")
	must.Do(t, users.Create(ctx, key, account{key}))
	must.Do(t, users.Delete(ctx, oldest))

	// Cache the order that is about to be deleted, so that only the feed can invalidate it.
	s.near = s.bucket("orders").Near(henge.NearOptions{MaxAge: time.Hour})
	time.Sleep(time.Second) // until the cache follows the feed
	s.checkNear(oldest)

	s.orders[key] = fmt.Sprintf(`{"state":"open","id":%q}`, key)
	delete(s.orders, oldest)
	must.Get(s.bucket("orders").Put(ctx, key, []byte(s.orders[key]), henge.WriteOptions{}))(t)
	must.Get(s.bucket("orders").Delete(ctx, oldest, henge.WriteOptions{}))(t)
}

func (s *shop) checkNear(key string) {
	value, err := s.near.Get(s.t.Context(), key, henge.ReadOptions{})
	if err != nil && !henge.IsAbsent(err) || string(value.Latest()) != s.orders[key] {
		s.t.Fatalf("the near cache returned %q and %v for %s, want %q", value.Latest(), err, key, s.orders[key])
	}
}

// checkDerivedState compares the near cache, the index, the claims and the consumers with the records, once the newest
// have expired. It closes the near cache.
func (s *shop) checkDerivedState() {
	t, ctx := s.t, s.t.Context()
	key := recordKey(s.records)
	s.checkNear(recordKey(s.records - liveRecords))
	s.near.Close()

	query := henge.ScanOptions{Query: &request.Query{Index: "by-state", Equal: []any{"open"}}}
	s.checkOrders("the index", s.list("orders", query))

	if user, err := s.unique("users", "user-claims").Find(ctx, key); err != nil || user.Key != key {
		t.Fatalf("the claim of %s names %q: %v", key, user.Key, err)
	}

	s.feedMu.Lock()
	defer s.feedMu.Unlock()
	s.checkOrders("the feed's consumer", s.orderCopy)
	if s.expiryEvents[key] != 1 {
		t.Errorf("session %s has had %d expiry events, want 1", key, s.expiryEvents[key])
	}
}

func (s *shop) list(bucket string, o henge.ScanOptions) map[string]string {
	o.Values = true
	values := make(map[string]string)
	for entry, err := range s.bucket(bucket).Scan(s.t.Context(), o) {
		must.Do(s.t, err)
		values[entry.Key] = string(entry.Value.Latest())
	}
	return values
}

func (s *shop) checkOrders(source string, got map[string]string) {
	if !maps.Equal(got, s.orders) {
		s.t.Fatalf("%s has the orders %v, want %v", source, got, s.orders)
	}
}

func (s *shop) backupSource() backup.Cluster {
	return backup.Embedded(s.pods[0].node, s.pods[1].node, s.pods[2].node)
}

func (s *shop) backUp() {
	o := backup.Options{Buckets: []string{"orders"}, Keep: backupRetention}
	point := must.Get(backup.Create(s.t.Context(), s.backupSource(), s.backupDir, o))(s.t)
	s.fullBackups += len(point.Full)
}

// releaseClaims deletes the claims of the expired invitations.
func (s *shop) releaseClaims() {
	if duplicates := must.Get(s.unique("invitations", "invitation-claims").RepairAll(s.t.Context()))(s.t); len(duplicates) > 0 {
		s.t.Fatalf("the invitations %v share a value", duplicates)
	}
}

func (s *shop) checkRestore() {
	o := backup.RestoreOptions{Buckets: []string{"orders"}, As: "restored"}
	must.Do(s.t, backup.Restore(s.t.Context(), s.backupSource(), s.backupDir, o))
	s.checkOrders("the restored backup", s.list(o.As, henge.ScanOptions{Prefix: recordPrefix}))
}

// measure adds the stored keys, the events and the backups to a sample. It returns for how long the oldest stored
// record has been expired.
func (s *shop) measure(into sample) (expiredFor time.Duration) {
	for _, p := range s.pods {
		keys := make(map[string]int)
		for record, err := range p.inside.Store.Scan(s.t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
			must.Do(s.t, err)
			keys[record.Key.Bucket]++
			if _, ok := expiringBuckets[record.Key.Bucket]; ok {
				expiredFor = max(expiredFor, time.Since(s.createdAt[record.Key.Key])-recordTTL)
			}
		}
		for bucket, count := range keys {
			into.raise("stored keys in "+bucket, count)
		}
	}

	into["backup files"], into["backup bytes"] = measureDirectory(s.t, s.backupDir)

	s.feedMu.Lock()
	defer s.feedMu.Unlock()
	for bucket, times := range s.eventTimes {
		s.eventTimes[bucket] = slices.DeleteFunc(times, func(at time.Time) bool { return time.Since(at) > 2*day })
		into["events of "+bucket+" in two days"] = len(s.eventTimes[bucket])
	}
	into["characters of a cursor"] = s.cursorLength
	return expiredFor
}

func measureDirectory(t *testing.T, dir string) (files, bytes int) {
	must.Do(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			files++
			bytes += int(info.Size())
		}
		return err
	}))
	return files, bytes
}
