package write_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

func readContext(t *testing.T, n *nodetest.Node, key storage.Key) request.WriteOptions {
	t.Helper()
	return request.WriteOptions{Context: must.Get(n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t).Context}
}

func putDocument(t *testing.T, n *nodetest.Node, key storage.Key, value string, o request.WriteOptions) request.Receipt {
	t.Helper()
	return must.Get(n.Put(t.Context(), key.Bucket, key.Key, []byte(value), o))(t)
}

// A put with a context changes the field a, and leaves alone what another client has written since its read. Its receipt has
// no ETag, because its client does not know the result.
func TestMerge_PutKeepsLaterWrites(t *testing.T) {
	const first = `{"set":{"a":1,"b":1,"list":[1,2]},"add":{"tags":["x","y"]},"inc":{"n":60}}`
	for other, want := range map[string]string{
		`{"set":{"b":2}}`:           `{"a":2,"b":2,"list":[1,2],"n":60,"tags":["x","y"]}`,
		`{"drop":["b","tags"]}`:     `{"a":2,"list":[1,2],"n":60}`,
		`{"remove":{"tags":["x"]}}`: `{"a":2,"b":1,"list":[1,2],"n":60,"tags":["y"]}`,
		`{"remove":{"list":[1]}}`:   `{"a":2,"b":1,"list":[2],"n":60,"tags":["x","y"]}`,
		`{"set":{"n":0}}`:           `{"a":2,"b":1,"list":[1,2],"n":0,"tags":["x","y"]}`,
		"put":                       `{"a":2,"b":3,"list":[1,2],"n":60}`,
		"delete":                    `{"a":2}`,
	} {
		t.Run(other, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, first, request.WriteOptions{}))
				read := readContext(t, p[1], key)
				switch other {
				case "put":
					putDocument(t, p[2], key, `{"a":1,"b":3,"list":[1,2],"n":60}`, read)
				case "delete":
					must.Get(p[2].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
				default:
					must.Do(t, p[2].MergeUpdate(t, key, other, request.WriteOptions{}))
				}

				if receipt := putDocument(t, p[1], key, `{"a":2,"b":1,"list":[1,2],"n":60,"tags":["x","y"]}`, read); receipt.ETag != "" {
					t.Error("the receipt has an ETag")
				}
				p[0].ExpectValues(t, key, want)
			})
		})
	}
}

// afterHistoryIsLost reads {"a":1,"b":1} and drops b. It calls f once the history no longer shows that, because of later writes
// or of GC. prepare precedes all this.
func afterHistoryIsLost(t *testing.T, prepare func(*testing.T, *nodetest.Cluster), f func(d storedDocument, read request.Context)) {
	for name, forget := range map[string]func(*testing.T, *nodetest.Cluster, storage.Key){
		"evicted": func(t *testing.T, c *nodetest.Cluster, key storage.Key) {
			for range causal.MaxReplaced {
				must.Do(t, c.Nodes[0].MergeUpdate(t, key, `{"set":{"a":1}}`, request.WriteOptions{}))
			}
		},
		"pruned": func(t *testing.T, c *nodetest.Cluster, key storage.Key) {
			c.SetOneSecondGrace(t)
			for range 600 {
				if time.Sleep(time.Second); must.Get(c.Nodes[0].Store.Read(t.Context(), key))(t).History == nil {
					break
				}
			}
			time.Sleep(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "pruned" {
				must.SkipUnlessLong(t)
			}
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				prepare(t, c)
				putDocument(t, p[0], key, `{"a":1,"b":1}`, request.WriteOptions{})
				read := readContext(t, p[0], key)
				must.Do(t, p[0].MergeUpdate(t, key, `{"drop":["b"]}`, request.WriteOptions{W: request.All}))
				forget(t, c, key)
				f(storedDocument{t, p[1], key}, read.Context)
			})
		})
	}
}

// A put does not need the history to leave a removed field alone.
func TestMerge_PutBeyondHistory(t *testing.T) {
	afterHistoryIsLost(t, func(*testing.T, *nodetest.Cluster) {}, func(d storedDocument, read request.Context) {
		d.save(`{"a":2,"b":1}`, read, `{"a":2}`)
	})
}

// inPartition stores a document on five nodes, and then separates the first primary and a fallback from the others. It runs
// the given writes, and expects a value after the network has healed.
func inPartition(t *testing.T, first, want string, writes func(t *testing.T, key storage.Key, one, other *nodetest.Node)) {
	t.Helper()
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		putDocument(t, p[0], key, first, request.WriteOptions{W: request.All})
		some, others := []*nodetest.Node{p[0], p[3]}, []*nodetest.Node{p[1], p[2], p[4]}
		c.SplitNetwork(some, others)
		writes(t, key, p[0], p[1])

		c.Reconnect(p[0], others...)
		c.HealAround(p[3], others...)
		p[2].ExpectValues(t, key, want)
	})
}

// Both sides of a network partition write in turn. What either has removed stays away unless a later put has it, and a put
// loses no field to an earlier write that its coordinator has missed.
func TestMerge_RemovalsAndPutsInPartition(t *testing.T) {
	const first = `{"f":1,"n":30.0,"s":[1,2,3]}`
	for name, tc := range map[string]struct{ earlier, later, want string }{
		"two removals":           {`{"remove":{"s":[1]}}`, `{"remove":{"s":[2]}}`, `{"f":1,"n":30.0,"s":[3]}`},
		"emptied first":          {`{"remove":{"s":[1,2,3]}}`, `{"remove":{"s":[2]}}`, `{"f":1,"n":30.0}`},
		"emptied last":           {`{"remove":{"s":[2]}}`, `{"remove":{"s":[1,2,3]}}`, `{"f":1,"n":30.0}`},
		"array set":              {`{"set":{"s":[9]}}`, `{"remove":{"s":[2]}}`, `{"f":1,"n":30.0,"s":[9]}`},
		"number dropped":         {`{"drop":["n"]}`, `{"inc":{"n":1}}`, `{"f":1,"n":1,"s":[1,2,3]}`},
		"put after a drop":       {`{"drop":["f"]}`, first, first},
		"put after a set":        {`{"set":{"f":2}}`, first, first},
		"put after a removal":    {`{"remove":{"s":[2]}}`, first, first},
		"drop after a put":       {first, `{"drop":["f"]}`, `{"n":30.0,"s":[1,2,3]}`},
		"a removal after a put":  {first, `{"remove":{"s":[2]}}`, `{"f":1,"n":30.0,"s":[1,3]}`},
		"emptying after the put": {first, `{"remove":{"s":[1,2,3]}}`, `{"f":1,"n":30.0}`},
	} {
		t.Run(name, func(t *testing.T) {
			inPartition(t, first, tc.want, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
				for i, text := range []string{tc.earlier, tc.later} {
					n := []*nodetest.Node{one, other}[i]
					if time.Sleep(10 * time.Millisecond); text == first {
						putDocument(t, n, key, text, request.WriteOptions{})
					} else {
						must.Do(t, n.MergeUpdate(t, key, text, request.WriteOptions{}))
					}
				}
			})
		})
	}
}

// A client reads on one side of a network partition, and gives a field the value that it still has on the other. If it has read
// the field's removal, that put keeps the field, but does not undo the removal of another that has followed its read. If it has
// read another value, the put is rejected, because it could not replace that.
func TestMerge_PutWithContextOnStaleReplica(t *testing.T) {
	for missed, tc := range map[string]struct {
		want    string
		wantErr error
	}{
		`{"drop":["f"]}`:  {`{"f":1}`, nil},
		`{"set":{"f":2}}`: {`{"f":2}`, request.ErrPrecondition},
	} {
		t.Run(fmt.Sprint("after ", missed), func(t *testing.T) {
			inPartition(t, `{"f":1,"g":1}`, tc.want, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
				must.Do(t, one.MergeUpdate(t, key, missed, request.WriteOptions{}))
				read := readContext(t, one, key)
				must.Do(t, one.MergeUpdate(t, key, `{"drop":["g"]}`, request.WriteOptions{}))
				time.Sleep(10 * time.Millisecond)
				if _, err := other.Put(t.Context(), key.Bucket, key.Key, []byte(`{"f":1,"g":1}`), read); !errors.Is(err, tc.wantErr) {
					t.Errorf("the put returned %v, want %v", err, tc.wantErr)
				}
			})
		})
	}
}

// A put also writes its unchanged fields again for a minute after a primary has returned, whose writes may still be on their way.
func TestMerge_PutsRewriteAfterPrimaryReturns(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		put := func() string { return putDocument(t, p[0], key, `{"f":1}`, request.WriteOptions{}).ETag }
		first := put()
		c.SplitNetwork(p[:2], p[2:])
		c.HealAround(p[2], p[:2]...)
		if !p[0].Health.Up(p[2].Self) {
			t.Fatal("the primary has not returned")
		}

		second := put()
		time.Sleep(time.Minute)
		if third := put(); second == first || third != second {
			t.Errorf("the ETags are %s before the fault, %s just after it, and %s a minute later", first, second, third)
		}
	})
}
