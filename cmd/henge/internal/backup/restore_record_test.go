package backup

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// deleteRecord leaves a bucket as release 0.6.0 would have restored it.
func (c *testCluster) deleteRecord(t *testing.T, bucket string) {
	t.Helper()
	must.Get(c.SetBucket(t.Context(), bucket, wire.BucketChange{Restored: new("")}))(t)
}

// move is a test that moves bucket b to bucket copy. The keys that it changes sort after the sampled ones.
type move struct {
	*testCluster
	t   *testing.T
	dir string
}

func runMove(t *testing.T, name string, settings wire.BucketChange, test func(*testing.T, move)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := move{startCluster(t, 0), t, t.TempDir()}
			must.Get(m.CreateBucket(t.Context(), "b", settings))(t)
			for i := range 2 * sampledKeys {
				m.put(t, "b", fmt.Sprint("a", i), `{"v":0}`)
			}
			m.put(t, "b", "z", `{"v":0}`)
			test(t, m)
		})
	})
}

func (m move) backUp() Selector {
	m.t.Helper()
	time.Sleep(time.Second)
	return SelectTime(mustBackup(m.t, m.testCluster, m.dir).point.Began)
}

// restore returns the notices of a restore whose error contains wantErr, or that succeeds if wantErr is empty.
func (m move) restore(o RestoreOptions, wantErr string) (notices string) {
	m.t.Helper()
	o.Buckets, o.As = []string{"b"}, "copy"
	o.Notify = func(text string) { notices += text }
	err := Restore(m.t.Context(), m.testCluster, localStore(m.dir), o)
	if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
		m.t.Fatalf("got the error %v, want %q", err, wantErr)
	}
	return notices
}

// failingKeys rejects the puts of key z.
type failingKeys struct{ Keys }

func (k failingKeys) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	if key == "z" {
		return request.Receipt{}, request.ErrForbidden
	}
	return k.Keys.Put(ctx, key, value, o)
}

// restorePartly runs a restore that writes every key except z.
func (m move) restorePartly(o RestoreOptions) {
	m.t.Helper()
	m.wrap = func(_ string, keys Keys) Keys { return failingKeys{keys} }
	m.restore(o, "1 key not restored")
	m.wrap = nil
}

// A catch-up from too late a point fails, with or without a record, even if it would skip only one change.
func TestCatchUp_SkippedChange(t *testing.T) {
	rewrite := func(o henge.WriteOptions) func(move) {
		return func(m move) { must.Get(m.Bucket("b").Put(m.t.Context(), "z", []byte(`{"v":0}`), o))(m.t) }
	}
	for name, c := range map[string]struct {
		policy string
		change func(move)
		want   string
	}{
		"added":    {"lww", func(m move) { m.put(m.t, "b", "y", "new") }, `"y" is missing`},
		"changed":  {"siblings", func(m move) { m.put(m.t, "b", "z", "new") }, `"z" differs`},
		"document": {"merge", func(m move) { m.put(m.t, "b", "z", `{"v":1}`) }, `"z" differs`},
		"deleted":  {"lww", func(m move) { m.delete(m.t, "b", "z") }, `"z" is in the target but not in the backup`},
		"expiry":   {"lww", rewrite(henge.WriteOptions{TTL: time.Hour}), `"z" differs`},
		"metadata": {"lww", rewrite(henge.WriteOptions{Meta: map[string]string{"by": "alice"}}), `"z" differs`},
		"sibling":  {"siblings", func(m move) { m.putSiblings("z", `{"v":0}`, `{"w":1}`) }, `"z" lacks a sibling`},
	} {
		runMove(t, name, wire.BucketChange{Changes: new(true), Policy: &c.policy}, func(t *testing.T, m move) {
			first := m.backUp()
			m.restore(RestoreOptions{}, "")
			c.change(m)
			second := m.backUp()
			m.restore(RestoreOptions{CatchUpFrom: second}, "would skip changes")

			m.deleteRecord(t, "copy")
			m.restore(RestoreOptions{CatchUp: true}, "records no complete restore")
			m.restore(RestoreOptions{CatchUpFrom: second}, c.want)
			m.restore(RestoreOptions{CatchUpFrom: first}, "")
			m.restore(RestoreOptions{CatchUp: true}, "")
			wantEqualCopy(t, m.testCluster)
		})
	}
}

func (m move) putSiblings(key string, values ...string) {
	read := must.Get(m.Bucket("b").Get(m.t.Context(), key, henge.ReadOptions{}))(m.t)
	for _, value := range values {
		time.Sleep(time.Second)
		must.Get(m.Bucket("b").Put(m.t.Context(), key, []byte(value), henge.WriteOptions{Context: read.Context}))(m.t)
	}
}

// No sequence of restores leaves a record with which a catch-up succeeds on the wrong data.
func TestCatchUp_Record(t *testing.T) {
	catchUp := RestoreOptions{CatchUp: true}
	for name, steps := range map[string]func(m move, first, second Selector){
		"no comparison": func(m move, first, _ Selector) {
			m.restore(RestoreOptions{At: first}, "")
			if notices := m.restore(catchUp, ""); notices != "" {
				m.t.Errorf("got the notices %q", notices)
			}
		},
		"interrupted restore": func(m move, _, second Selector) {
			m.restorePartly(RestoreOptions{})
			m.restore(RestoreOptions{CatchUpFrom: second}, `"z" is missing`)
			m.restore(catchUp, "records no complete restore")
			m.restore(RestoreOptions{}, "")
			wantContains(m.t, m.restore(catchUp, ""), "comparing all keys")
		},
		"interrupted catch-up": func(m move, first, _ Selector) {
			m.restore(RestoreOptions{At: first}, "")
			m.restorePartly(catchUp)
			m.restore(RestoreOptions{CatchUp: true, At: first}, `"y" is missing`)
		},
		"plain restore of a later point": func(m move, first, second Selector) {
			m.restore(RestoreOptions{At: first}, "")
			wantContains(m.t, m.restore(RestoreOptions{}, ""), "may keep old values")
			m.restore(RestoreOptions{CatchUpFrom: second}, "would skip changes")
		},
		"interrupted restore of an earlier point": func(m move, first, _ Selector) {
			m.restore(RestoreOptions{}, "")
			m.restore(RestoreOptions{CatchUp: true, At: first}, "cannot go back")
			m.restorePartly(RestoreOptions{At: first})
			m.restore(catchUp, "records no complete restore")
			m.restore(RestoreOptions{At: first}, "")
		},
		"target had keys": func(m move, first, _ Selector) {
			m.put(m.t, "copy", "z", "other")
			m.restore(RestoreOptions{}, "")
			m.restore(catchUp, `"z" differs`)
			m.restore(RestoreOptions{CatchUpFrom: first}, "")
		},
		"other prefix": func(m move, first, _ Selector) {
			m.restore(RestoreOptions{At: first, Prefix: "a"}, "")
			m.restore(RestoreOptions{CatchUp: true, Prefix: "a"}, "")
			m.restore(catchUp, "another --prefix")
			must.Do(m.t, m.DropBucket(m.t.Context(), "copy"))
		},
	} {
		runMove(t, name, wire.BucketChange{}, func(t *testing.T, m move) {
			m.put(t, "b", "y", "old")
			first := m.backUp()
			m.delete(t, "b", "y")
			m.put(t, "b", "z", "new")
			steps(m, first, m.backUp())

			m.restore(catchUp, "")
			wantEqualCopy(t, m.testCluster)
		})
	}
}

// The comparison accepts the differences that time and a change of the conflict policy cause.
func TestCatchUp_ExpectedDifferences(t *testing.T) {
	for _, policies := range [][2]string{{"siblings", "siblings"}, {"siblings", "lww"}, {"siblings", "merge"}, {"merge", "merge"}, {"merge", "lww"}} {
		runMove(t, fmt.Sprint(policies), wire.BucketChange{Policy: &policies[0]}, func(t *testing.T, m move) {
			m.create(t, "copy", wire.BucketChange{Policy: &policies[1]})
			m.putSiblings("z", `{"a":1}`, `{"b":2}`)
			m.put(t, "b", "unsorted", `{"b": [2, 1], "a": 1.0}`)
			must.Get(m.Bucket("b").Put(t.Context(), "brief", []byte(`{"a":1}`), henge.WriteOptions{TTL: 10 * time.Second}))(t)
			if policies[0] == "merge" {
				must.Get(m.Bucket("b").MergeWith(t.Context(), "z", henge.WriteOptions{}, henge.Set("code", "X"), request.Expire("code", 10*time.Second)))(t)
			}
			point := m.backUp()
			m.restore(RestoreOptions{IgnorePolicy: true}, "")

			for range 4 {
				m.deleteRecord(t, "copy")
				wantContains(t, m.restore(RestoreOptions{CatchUpFrom: point, IgnorePolicy: true}, ""), "comparing all keys")
				time.Sleep(4 * time.Second)
			}
		})
	}
}
