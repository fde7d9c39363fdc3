//go:build linux && long

package clients

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// All clients give the same results without faults. Each case uses its name as the key, or as a prefix.
func TestAPI(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, cluster.Options{Nodes: 1})
	forEachLanguage(t, func(t *testing.T, language string) {
		d := startDriver(t, language, config{URLs: []string{c.Nodes()[0].URL}})
		for name, test := range map[string]func(*testing.T, driver, string){
			"Keys": testKeys, "Values": testValues, "Siblings": testSiblings, "Conditions": testConditions,
			"Updates": testUpdates, "Inheritance": testInheritance, "Batches": testBatches,
			"UpdateResults": testUpdateResults, "Create": testCreate, "Locks": testLocks, "Edits": testEdits,
		} {
			t.Run(name, func(t *testing.T) { test(t, d, t.Name()) })
		}
	})
}

// A key with any bytes is the same key in single requests, batches, listings and feeds.
func testKeys(t *testing.T, d driver, prefix string) {
	const bucket = model.SiblingsBucket
	prefix += "+ &"
	suffixes := []string{"/../..", "//", "/.", "?r=1#x", "%2F", "%", " ", `\"'`, "\r\nA: b", "\x00", "é😀\u2028", "\xff\xfe"}
	slices.Sort(suffixes)

	batch := command{Op: "batch", Bucket: bucket}
	for _, suffix := range suffixes {
		key := prefix + suffix
		d.ok(t, newCommand("put", bucket, key, key))
		d.get(bucket, key).wantValues(t, key)
		batch.Items = append(batch.Items, newCommand("get", bucket, key, ""))
	}

	watch := command{Op: "watch", Bucket: bucket, Key: []byte(prefix), Count: len(suffixes)}
	for _, c := range []command{batch, newCommand("scan", bucket, prefix, ""), watch} {
		found := make(map[string]bool)
		for _, item := range d.ok(t, c).Items {
			item.wantValues(t, string(item.Key))
			found[strings.TrimPrefix(string(item.Key), prefix)] = true
		}
		if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, suffixes) {
			t.Errorf("%s returned %q, want %q", c.Op, got, suffixes)
		}
	}

	for _, key := range []string{"", ".", "..", strings.Repeat("x", 1025)} {
		d(newCommand("delete", bucket, key, "")).wantError(t, "bad_key", "none")
	}
}

func testValues(t *testing.T, d driver, key string) {
	const bucket = model.LWWBucket
	for _, value := range []string{"", "\x00\xff\r\n", "\ufeffnull", strings.Repeat("€", 100_000)} {
		d.ok(t, newCommand("put", bucket, key, value))
		d.get(bucket, key).wantValues(t, value)
		d.ok(t, newCommand("scan", bucket, key, "")).Items[0].wantValues(t, value)
	}

	d.ok(t, newCommand("delete", bucket, key, ""))
	d.get(bucket, key).wantValues(t)
}

func testSiblings(t *testing.T, d driver, key string) {
	const bucket = model.SiblingsBucket
	absent := writeOptions{Context: d.get(bucket, key).Context}
	d.ok(t, newCommand("put", bucket, key, "a").with(absent))
	d.ok(t, newCommand("put", bucket, key, "\xff").with(absent))

	both := d.get(bucket, key)
	both.wantValues(t, "a", "\xff")
	for _, op := range []string{"batch", "scan", "watch"} {
		c := command{Op: op, Bucket: bucket, Key: []byte(key), Count: 1, Items: []command{newCommand("get", bucket, key, "")}}
		d.ok(t, c).Items[0].wantValues(t, "a", "\xff")
	}

	d.ok(t, newCommand("put", bucket, key, "unseen").with(absent))
	d.ok(t, newCommand("delete", bucket, key, "").with(writeOptions{Context: both.Context}))
	d.get(bucket, key).wantValues(t, "unseen")
}

func testConditions(t *testing.T, d driver, key string) {
	const bucket = model.CounterBucket
	create := newCommand("put", bucket, key, "first").with(writeOptions{IfNoneMatch: "*"})
	ifFirst := writeOptions{IfMatch: d.ok(t, create).ETag}
	d(create).wantError(t, "precondition_failed", "none")

	d.ok(t, newCommand("put", bucket, key, "second").with(ifFirst))
	d(newCommand("put", bucket, key, "third").with(ifFirst)).wantError(t, "precondition_failed", "none")
	d(newCommand("delete", bucket, key, "").with(ifFirst)).wantError(t, "precondition_failed", "none")
	d.get(bucket, key).wantValues(t, "second")
}

// Concurrent updates all count, in every kind of bucket.
func testUpdates(t *testing.T, d driver, key string) {
	const workers, updates = 4, 5
	for bucket := range bucketKinds {
		var wg sync.WaitGroup
		for range workers {
			wg.Go(func() {
				for range updates {
					if r := d(newCommand("increment", bucket, key, "")); r.Error != "" {
						t.Error(r.Error)
					}
				}
			})
		}
		wg.Wait()
		d.get(bucket, key).wantCount(t, workers*updates)
	}
}

// An update can skip its write or delete the key, in every kind of bucket.
func testUpdateResults(t *testing.T, d driver, key string) {
	for bucket := range bucketKinds {
		d.ok(t, command{Op: "fence", Bucket: bucket, Key: []byte(key), Token: 2})
		before := d.get(bucket, key)
		before.wantCount(t, 2)
		d.ok(t, command{Op: "fence", Bucket: bucket, Key: []byte(key), Token: 1})
		if after := d.get(bucket, key); after.ETag != before.ETag {
			t.Errorf("bucket %s: an update without a change has written %+v", bucket, after)
		}

		for range 2 {
			d.ok(t, newCommand("remove", bucket, key, ""))
			d.get(bucket, key).wantValues(t)
		}
	}
}

// Creating a bucket that exists compares only the given settings, and changes none.
func testCreate(t *testing.T, d driver, name string) {
	bucket := strings.ToLower(strings.ReplaceAll(name, "/", "-"))
	d.ok(t, newCommand("create", bucket, "", `{"policy":"lww","ttl":"1h"}`))
	for _, different := range []string{`{"policy":"merge"}`, `{"ttl":"2h"}`, `{"linearizable":true}`} {
		d(newCommand("create", bucket, "", different)).wantError(t, "bucket_exists", "none")
	}
	for _, same := range []string{`{}`, `{"policy":"lww"}`, `{"ttl":"60m"}`} {
		d.ok(t, newCommand("create", bucket, "", same))
	}
}

// An update keeps the expiry and the metadata.
func testInheritance(t *testing.T, d driver, key string) {
	for bucket := range bucketKinds {
		options := writeOptions{TTL: "1h"}
		if bucket != model.DocumentBucket {
			options.Meta = map[string]string{"user_id": " a&b ", "city": "Zürich"}
		}
		d.ok(t, newCommand("put", bucket, key, `{"count":1}`).with(options))
		before := d.ok(t, newCommand("get", bucket, key, "")).Siblings[0]

		d.ok(t, newCommand("increment", bucket, key, ""))
		after := d.ok(t, newCommand("get", bucket, key, "")).Siblings[0]
		if after.Expires.IsZero() || !after.Expires.Equal(before.Expires) || !maps.Equal(after.Meta, options.Meta) {
			t.Errorf("bucket %s: got expiry %v and metadata %q, want %v and %q", bucket, after.Expires, after.Meta, before.Expires, options.Meta)
		}
	}
}

// A client keeps the order of its caller's edits, so that a node can reject those that it would apply in another.
func testEdits(t *testing.T, d driver, key string) {
	const bucket = model.DocumentBucket
	d.ok(t, newCommand("put", bucket, key, `{"count":null}`))
	d.ok(t, newCommand("patch", bucket, key, `{"inc":{"count":1}}`))
	d.ok(t, newCommand("patch", bucket, key, `{"set":{"count":10},"inc":{"count":2}}`))

	for _, update := range []string{`{"inc":{"count":5},"set":{"count":0}}`, `{"set":{"count":0},"drop":["count"]}`, `{"drop":["/count"]}`} {
		patch := newCommand("patch", bucket, key, update)
		inBatch := d.ok(t, command{Op: "batch", Bucket: bucket, Items: []command{patch}}).Items[0]
		if alone := d(patch); alone.Code != "bad_update" || inBatch.Code != "bad_update" {
			t.Errorf("%s: got %+v, and in a batch %+v; want bad_update", update, alone, inBatch)
		}
	}
	d.get(bucket, key).wantCount(t, 12)
}

// The items of a key run in order and fail separately, and a batch may exceed the limit of one request.
func testBatches(t *testing.T, d driver, key string) {
	const bucket = model.DocumentBucket
	items := []command{
		newCommand("delete", bucket, key, ""),
		newCommand("put", bucket, key, `{"count":1}`),
		newCommand("put", bucket, key, `{"count":7}`).with(writeOptions{IfNoneMatch: "*"}),
		newCommand("patch", bucket, key, `{"inc":{"count":2}}`),
		newCommand("get", bucket, key, ""),
	}
	results := d.ok(t, command{Op: "batch", Bucket: bucket, Items: items}).Items
	if results[2].Code != "precondition_failed" {
		t.Errorf("creating an existing key returned %+v", results[2])
	}
	results[4].wantCount(t, 3)

	large := command{Op: "batch", Bucket: bucket}
	for i := range request.MaxBatch {
		large.Items = append(large.Items, newCommand("get", bucket, fmt.Sprint(key, i), ""))
	}
	large.Items = append(large.Items, newCommand("get", bucket, key, ""))
	results = d.ok(t, large).Items
	results[0].wantValues(t)
	results[request.MaxBatch].wantCount(t, 3)
}

// A client needs both the cluster's CA and a token.
func TestSecurity_TLSAndTokens(t *testing.T) {
	t.Parallel()
	c := startEmptyCluster(t, cluster.Options{Nodes: 1, Secret: true})
	urls := []string{c.Nodes()[0].URL}
	output(t, c.Command(t.Context(), "bucket", "create", "carts"))
	token := strings.TrimSpace(output(t, c.Command(t.Context(), "token", "create", "web", "--bucket=carts", "--can=read,write")))
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, os.WriteFile(ca, []byte(output(t, c.Command(t.Context(), "ca"))), 0o600))

	forEachLanguage(t, func(t *testing.T, language string) {
		put := newCommand("put", "carts", language, "milk")
		startDriver(t, language, config{URLs: urls, CAFile: ca})(put).wantError(t, "unauthenticated", "none")
		if r := startDriver(t, language, config{URLs: urls, Token: token})(put); !strings.Contains(r.Error, "certificate") {
			t.Errorf("a put without the CA returned %+v, want a certificate error", r)
		}

		d := startDriver(t, language, config{URLs: urls, CAFile: ca, Token: token})
		d.get("carts", language).wantValues(t)
		d.ok(t, put)
		d.get("carts", language).wantValues(t, "milk")
		d(newCommand("scan", "carts", "", "")).wantError(t, "forbidden", "none")
	})
}

// The packages' own tests cover what is specific to their language.
func TestPackages(t *testing.T) {
	t.Parallel()
	forEachPackage(t, func(t *testing.T, language string) {
		c := startEmptyCluster(t, cluster.Options{Nodes: 1})
		url := c.Nodes()[0].URL
		output(t, c.Command(t.Context(), "bucket", "create", "sessions", "--policy=lww", "--changes"))
		output(t, c.Command(t.Context(), "bucket", "create", "documents", "--policy=merge"))
		for _, name := range []string{"package_test", "values_test", "service_test", "feed_test"} {
			output(t, scriptCommand(t, language, readFile(t, "testdata", name+scriptLanguages[language].extension), url))
		}

		// A bucket's merge function must resolve these siblings.
		d := startDriver(t, "go", config{URLs: []string{url}})
		absent := writeOptions{Context: d.get("carts", "carol").Context}
		d.ok(t, newCommand("put", "carts", "carol", `["apple"]`).with(absent))
		d.ok(t, newCommand("put", "carts", "carol", `["pear"]`).with(absent))

		output(t, scriptCommand(t, language, readFile(t, "testdata", "siblings_test"+scriptLanguages[language].extension), url))
		merged := map[string]string{"python": `["apple", "milk", "pear"]`, "js": `["apple","bread","pear"]`}
		d.get("carts", "carol").wantValues(t, merged[language])
	})
}
