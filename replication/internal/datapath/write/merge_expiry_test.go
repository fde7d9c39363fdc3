package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// inScopedBucket runs f on a merge bucket with the given TTL scope and default TTL.
func inScopedBucket(t *testing.T, scope string, ttl time.Duration, f func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node)) {
	t.Helper()
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.TTLScope = scope
			b.TTLMillis = ttl.Milliseconds()
			return b, nil
		}))(t)
		nodetest.Settle()
		f(t, c, key, p)
	})
}

// wantDocument checks what a read with r=all returns.
func wantDocument(t *testing.T, n *nodetest.Node, key storage.Key, want string) request.Value {
	t.Helper()
	value := must.Get(n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t)
	if got := string(value.Siblings[0].Data); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	return value
}

// An edited document expires as a whole.
func TestDocumentTTL_EditKeepsExpiry(t *testing.T) {
	inScopedBucket(t, ring.TTLScopeDocument, 0, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		expiry := time.Now().Add(10 * time.Second).Truncate(time.Millisecond)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte(`{"owner":"alice","items":{"tea":1}}`), request.WriteOptions{ExpiresAt: expiry}))(t)
		time.Sleep(4 * time.Second)
		must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"items/milk":1}}`, request.WriteOptions{}))

		value := wantDocument(t, p[2], key, `{"items":{"milk":1,"tea":1},"owner":"alice"}`)
		if got := value.Siblings[0].Expires; !got.Equal(expiry) {
			t.Errorf("the document expires at %v, want %v", got, expiry)
		}
		time.Sleep(7 * time.Second)
		p[2].MustMiss(t, key.Bucket, key.Key)
	})
}

func TestDocumentTTL_EditRenewsDefault(t *testing.T) {
	inScopedBucket(t, ring.TTLScopeDocument, 3*time.Second, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		for _, update := range []string{`{"set":{"owner":"alice","code":"X"},"ttl":{"code":"5s"}}`, `{"inc":{"n":1}}`, `{"drop":["n"]}`} {
			must.Do(t, p[1].MergeUpdate(t, key, update, request.WriteOptions{}))
			time.Sleep(2 * time.Second)
		}
		wantDocument(t, p[2], key, `{"owner":"alice"}`)
		time.Sleep(2 * time.Second)
		p[2].MustMiss(t, key.Bucket, key.Key)

		must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"n":1}}`, request.WriteOptions{}))
		must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"n":1}}`, request.WriteOptions{TTL: request.NoTTL}))
		if got := wantDocument(t, p[2], key, `{"n":2}`).Siblings[0].Expires; !got.IsZero() {
			t.Errorf("after NoTTL, the document expires at %v", got)
		}
	})
}

// A renewal keeps the ETag, so only IfExpires keeps a read-modify-write from undoing it.
func TestDocumentTTL_IfExpires(t *testing.T) {
	for _, scope := range []string{"", ring.TTLScopeDocument} {
		inScopedBucket(t, scope, time.Minute, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			putBack := func(read request.Value) error {
				o := request.WriteOptions{IfMatch: read.ETag, IfExpires: &read.Siblings[0].Expires}
				_, err := p[1].Put(t.Context(), key.Bucket, key.Key, []byte(`{"a":2}`), o)
				return err
			}
			must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"a":1}}`, request.WriteOptions{}))
			stale := wantDocument(t, p[0], key, `{"a":1}`)
			must.Do(t, p[0].MergeUpdate(t, key, `{}`, request.WriteOptions{TTL: time.Hour}))

			if err := putBack(stale); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("scope %q: got %v, want ErrPrecondition", scope, err)
			}
			must.Do(t, putBack(wantDocument(t, p[0], key, `{"a":1}`)))
		})
	}
}

// updateDocument replaces a document by a read-modify-write, as Update does in all clients.
func updateDocument(t *testing.T, n *nodetest.Node, key storage.Key, value string) {
	t.Helper()
	must.Get(request.Update(t.Context(), bucketKeys{n, key.Bucket}, key.Key, func([]request.Sibling) ([]byte, error) {
		return []byte(value), nil
	}))(t)
}

// A read-modify-write renews a document to the bucket's default TTL, unless that would shorten its expiry.
func TestDocumentTTL_UpdateRenews(t *testing.T) {
	const age = 2 * time.Second
	for name, tc := range map[string]struct {
		scope           string
		defaultTTL, ttl time.Duration
		wantTTL         time.Duration // after the update; 0 for none
	}{
		"default TTL": {scope: ring.TTLScopeDocument, defaultTTL: 3 * time.Second, wantTTL: 3 * time.Second},
		"shorter TTL": {scope: ring.TTLScopeDocument, defaultTTL: time.Minute, ttl: 5 * time.Second, wantTTL: time.Minute},
		"longer TTL":  {scope: ring.TTLScopeDocument, defaultTTL: time.Minute, ttl: time.Hour, wantTTL: time.Hour - age},
		"no expiry":   {scope: ring.TTLScopeDocument, defaultTTL: time.Minute, ttl: request.NoTTL},
		"no default":  {scope: ring.TTLScopeDocument, ttl: time.Hour, wantTTL: time.Hour - age},
		"scope field": {defaultTTL: time.Minute, wantTTL: time.Minute - age},
	} {
		t.Run(name, func(t *testing.T) {
			inScopedBucket(t, tc.scope, tc.defaultTTL, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"a":1}}`, request.WriteOptions{TTL: tc.ttl}))
				time.Sleep(age)
				updateDocument(t, p[1], key, `{"a":1,"b":1}`)

				var ttl time.Duration
				if expiry := wantDocument(t, p[2], key, `{"a":1,"b":1}`).Siblings[0].Expires; !expiry.IsZero() {
					ttl = time.Until(expiry).Round(time.Second)
				}
				if ttl != tc.wantTTL {
					t.Errorf("the document has a TTL of %v, want %v", ttl, tc.wantTTL)
				}
			})
		})
	}
}

// A document from before the scope was set has no expiry entry to copy. It still expires, as a whole, after an update.
func TestDocumentTTL_UpdateAfterScopeChange(t *testing.T) {
	inScopedBucket(t, "", 0, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"a":1}}`, request.WriteOptions{TTL: time.Minute}))
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.TTLScope = ring.TTLScopeDocument
			return b, nil
		}))(t)
		nodetest.Settle()

		updateDocument(t, p[1], key, `{"a":1,"b":1}`)
		wantDocument(t, p[2], key, `{"a":1,"b":1}`)
		time.Sleep(time.Minute)
		p[2].MustMiss(t, key.Bucket, key.Key)
	})
}

// A read-modify-write on one side of a network partition does not undo an earlier renewal on the other.
func TestDocumentTTL_UpdateKeepsRemoteRenewal(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.TTLScope = ring.TTLScopeDocument
			return b, nil
		}))(t)
		nodetest.Settle()
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"a":1}}`, request.WriteOptions{TTL: 30 * time.Second, W: request.All}))

		minority, majority := []*nodetest.Node{p[0], p[3]}, []*nodetest.Node{p[1], p[2], p[4]}
		c.SplitNetwork(minority, majority)
		must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"b":1}}`, request.WriteOptions{TTL: time.Hour}))
		time.Sleep(time.Second)
		updateDocument(t, p[0], key, `{"a":1,"c":1}`)

		for _, n := range minority {
			c.Reconnect(n, majority...)
		}
		time.Sleep(40 * time.Second)
		expectDocument(t, p[2], key, `{"a":1,"b":1,"c":1}`)
	})
}

// The coordinator has missed a write, which has replaced the note and renewed the owner.
func TestDocumentTTL_StaleCoordinator(t *testing.T) {
	const old = `{"note":"old","owner":"alice"}`
	for name, tc := range map[string]struct {
		delay        time.Duration
		update, want string // a put of old if update is empty
		ttl          time.Duration
	}{
		"put":               {want: old},
		"put with a TTL":    {want: old, ttl: time.Hour},
		"renewal":           {update: `{}`, want: `{"note":"new","owner":"alice"}`, ttl: time.Hour},
		"edit after expiry": {delay: 3 * time.Second, update: `{"inc":{"n":1}}`, want: `{"n":1,"note":"new","owner":"alice"}`},
	} {
		t.Run(name, func(t *testing.T) {
			inScopedBucket(t, "", 0, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				put := func(value string, ttl time.Duration) {
					must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{TTL: ttl, W: request.All}))(t)
				}
				put(old, 2*time.Second)
				rollBack := snapshotKey(t, p[0], key)
				put(`{"note":"new","owner":"alice"}`, 5*time.Second)
				time.Sleep(tc.delay)
				rollBack()

				if tc.update == "" {
					put(old, tc.ttl)
				} else {
					must.Do(t, p[0].MergeUpdate(t, key, tc.update, request.WriteOptions{TTL: tc.ttl}))
				}
				if tc.ttl > 0 {
					time.Sleep(6 * time.Second)
				}
				wantDocument(t, p[1], key, tc.want)
			})
		})
	}
}

// An isolated coordinator whose clock is ahead begins a new document before the old one has expired for the others.
// Events and scans from that time have only the new one, because nothing reports the end of the old one.
func TestDocumentTTL_SucceededEarly(t *testing.T) {
	const newDocument = `{"n":1,"new":1}`
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyMerge)
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.TTLScope = ring.TTLScopeDocument
			return b, nil
		}))(t)
		nodetest.Settle()
		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[1])
		must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"old":1},"inc":{"n":1}}`, request.WriteOptions{TTL: 45 * time.Second, W: request.All}))

		// Let the samples of the other clocks expire, so that the isolated node uses its own.
		c.IsolateAndMarkDown(p[0], p[1:]...)
		time.Sleep(25 * time.Second)
		p[0].SetClockOffset(30 * time.Second)
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"new":1},"inc":{"n":1}}`, request.WriteOptions{W: 1}))
		c.Reconnect(p[0], p[1:]...)

		mixture := wantDocument(t, p[1], key, `{"n":2,"new":1,"old":1}`)
		consumer.Follow(t, p[1])
		consumer.Want(t, newDocument)
		var listed request.Value
		for entry, err := range p[1].Scan(t.Context(), key.Bucket, request.ScanOptions{Values: true}) {
			must.Do(t, err)
			listed = entry.Value
		}
		if got := string(listed.Siblings[0].Data); got != newDocument || listed.ETag != mixture.ETag {
			t.Errorf("a scan returns %s with the ETag %s, want %s with %s", got, listed.ETag, newDocument, mixture.ETag)
		}

		time.Sleep(20 * time.Second)
		wantDocument(t, p[1], key, newDocument)
	})
}

// snapshotKey returns a function that resets the node's copy of a key to the current one.
func snapshotKey(t *testing.T, n *nodetest.Node, key storage.Key) (rollBack func()) {
	t.Helper()
	must.Get(n.Store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
		saved := tx.Object()
		rollBack = func() {
			for _, o := range []*causal.Object{nil, saved} { // the removal retires the node's actor
				must.Get(n.Store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
					tx.SetObject(o)
					return nil
				}))(t)
			}
		}
		return nil
	}))(t)
	return rollBack
}
