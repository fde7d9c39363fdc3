package replication_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// explainedKey is a key whose replicas do not repair each other in the background.
type explainedKey struct {
	storage.Key
	t *testing.T
	c *nodetest.Cluster
	p []*nodetest.Node // the key's coordinator is last
}

func withExplainedKey(t *testing.T, b ring.Bucket, f func(k *explainedKey)) {
	t.Helper()
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		b.Name = "b"
		must.Get(c.Nodes[0].CreateBucket(t.Context(), b))(t)
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			must.Get(n.Govern(request.Govern{Pause: request.WorkClasses()}))(t)
		}

		key, state := storage.Key{Bucket: "b", Key: "k"}, c.Nodes[0].Agent.ClusterState()
		order := state.Primaries(key.Position().Partition(state.Partitions))
		p := slices.SortedFunc(slices.Values(c.Nodes), func(a, b *nodetest.Node) int { return slices.Index(order, b.Self) - slices.Index(order, a.Self) })
		f(&explainedKey{Key: key, t: t, c: c, p: p})
	})
}

func (k *explainedKey) put(n int, value string, o request.WriteOptions) {
	k.t.Helper()
	must.Get(k.p[n].Put(k.t.Context(), k.Bucket, k.Key.Key, []byte(value), o))(k.t)
}

func (k *explainedKey) merge(n int, update string, o request.WriteOptions) {
	k.t.Helper()
	must.Do(k.t, k.p[n].MergeUpdate(k.t, k.Key, update, o))
}

// whileSplit runs f while the last node is cut off, for long enough that no message arrives late.
func (k *explainedKey) whileSplit(f func()) {
	time.Sleep(time.Second)
	k.c.SplitNetwork(k.p[2:], k.p[:2])
	f()
	time.Sleep(10 * time.Second)
	k.c.Reconnect(k.p[2], k.p[:2]...)
	time.Sleep(10 * time.Second)
}

func (k *explainedKey) explain(n int) request.Explanation {
	k.t.Helper()
	return must.Get(k.p[n].Explainer.Explain(k.t.Context(), k.Bucket, k.Key.Key))(k.t)
}

// wantSummary checks that all nodes give the summary, which also shows that explaining repairs nothing. It then compares the
// values with a get of all replicas.
func (k *explainedKey) wantSummary(state request.KeyState, behind ...string) request.Explanation {
	k.t.Helper()
	slices.Sort(behind)
	var e request.Explanation
	for n := range k.p {
		e = k.explain(n)
		var got []string
		for _, replica := range e.Summary.Behind {
			got = append(got, replica.Text)
		}
		slices.Sort(got)
		if e.Summary.State != state || !slices.Equal(got, behind) {
			k.t.Fatalf("node %d: got state %s and %q, want %s and %q", n, e.Summary.State, got, state, behind)
		}
	}

	value, err := k.p[0].Get(k.t.Context(), k.Bucket, k.Key.Key, request.ReadOptions{R: request.All})
	if len(e.Summary.Values) == 0 {
		if !errors.Is(err, request.ErrNotFound) {
			k.t.Errorf("the summary has no value, but a get returns %+v, %v", value.Siblings, err)
		}
		return e
	}
	must.Do(k.t, err)
	isSame := func(a request.ValueState, b request.Sibling) bool {
		hasData := string(a.Data) == string(b.Data) || a.Data == nil && b.Size > request.MaxExplainedBytes
		return hasData && a.ID == b.ID && a.Size == b.Size && a.ContentType == b.ContentType && a.Expires.Equal(b.Expires)
	}
	if !slices.EqualFunc(e.Summary.Values, value.Siblings, isSame) {
		k.t.Errorf("the summary has %+v, but a get returns %+v", e.Summary.Values, value.Siblings)
	}
	return e
}

// behind returns the sentence about an outdated node.
func (k *explainedKey) behind(n int, difference string) string {
	return k.p[n].Host + " is behind: " + difference
}

var (
	writeAll = request.WriteOptions{W: request.All}
	writeOne = request.WriteOptions{W: 1}
)

// A replica that has missed a put or a delete is behind, and its version is no sibling.
func TestExplain_OutdatedReplica(t *testing.T) {
	for name, b := range map[string]ring.Bucket{
		"siblings": {Policy: ring.PolicySiblings}, "lww": {Policy: ring.PolicyLWW}, "linearizable": {Policy: ring.PolicyLWW, Linearizable: true, Strict: true},
	} {
		t.Run(name, func(t *testing.T) {
			withExplainedKey(t, b, func(k *explainedKey) {
				k.wantSummary(request.KeyAbsent)
				k.put(0, "old", writeAll)
				k.whileSplit(func() { k.put(0, "new", request.WriteOptions{}) })
				e := k.wantSummary(request.KeyValue, k.behind(2, "it has an outdated value."))
				if got := string(e.Summary.Behind[0].Values[0].Data); got != "old" {
					k.t.Errorf("the outdated replica has %q", got)
				}

				want := "A read with R=1 can be stale, as when it reaches only " + k.p[2].Host + ". A read with R=2 or 3 returns this result. The default is R=2."
				if b.Linearizable {
					want = "No read is stale, because the bucket is linearizable. The default is R=2."
				}
				if e.Summary.Reads != want || (e.Answers[0].R == 2) != b.Linearizable {
					k.t.Errorf("got %q and %+v, want %q", e.Summary.Reads, e.Answers, want)
				}

				k.whileSplit(func() { must.Get(k.p[0].Delete(k.t.Context(), k.Bucket, k.Key.Key, request.WriteOptions{}))(k.t) })
				k.wantSummary(request.KeyDeleted, k.behind(2, "it has an outdated value."))
			})
		})
	}
}

// Concurrent writes are siblings unless they are equal, also if they are too large to be fetched.
func TestExplain_Siblings(t *testing.T) {
	large := strings.Repeat("v", request.MaxExplainedBytes+1)
	withExplainedKey(t, ring.Bucket{Policy: ring.PolicySiblings}, func(k *explainedKey) {
		k.whileSplit(func() {
			k.put(0, "left", request.WriteOptions{})
			k.put(2, "right", writeOne)
			if text := k.explain(0).Summary.Text; text != "The key has one value. "+k.p[2].Host+" did not respond, and may have other versions." {
				k.t.Errorf("during the partition: %s", text)
			}
		})
		const half = "it has 1 of the 2 siblings."
		e := k.wantSummary(request.KeySiblings, k.behind(0, half), k.behind(1, half), k.behind(2, half))
		if e.Answers[1].Complete || len(e.Answers[1].StaleOn) != 2 || slices.Contains(e.Answers[1].StaleOn, k.p[2].Host) || !e.Answers[2].Complete {
			k.t.Errorf("got answers %+v", e.Answers)
		}

		k.whileSplit(func() {
			k.put(2, large, writeOne)
			time.Sleep(time.Second)
			k.put(0, large, request.WriteOptions{})
		})
		k.wantSummary(request.KeyValue, k.behind(2, "it has an outdated value."))
	})
}

// A write that only a fallback's hint has is part of the summary, although no read of the primaries returns it.
func TestExplain_Hint(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		key, p, fallbacks := c.NthKey(0)
		fallback := fallbacks[0]
		must.Get(fallback.Govern(request.Govern{Pause: request.WorkClasses()}))(t)
		c.SplitNetwork(fallbacks, p)
		if s := must.Get(fallback.Explainer.Explain(t.Context(), "default", key))(t).Summary; s.State != request.KeyUnknown {
			t.Errorf("without any replica, the summary is %+v", s)
		}

		fallback.MustPut(t, key, "hinted", writeOne)
		time.Sleep(10 * time.Second)
		c.Reconnect(fallback, p...)
		time.Sleep(10 * time.Second)
		e := must.Get(p[0].Explainer.Explain(t.Context(), "default", key))(t)
		if s := e.Summary; s.State != request.KeyValue || string(s.Values[0].Data) != "hinted" || len(s.Behind) != 3 || e.Answers[2].Complete {
			t.Errorf("got %+v and %+v", s, e.Answers)
		}
	})
}

// The loser of two exclusive writes is no sibling.
func TestExplain_HiddenLoser(t *testing.T) {
	withExplainedKey(t, ring.Bucket{Policy: ring.PolicySiblings}, func(k *explainedKey) {
		k.put(0, "stock", writeAll)
		stock := must.Get(k.p[0].Get(k.t.Context(), k.Bucket, k.Key.Key, request.ReadOptions{}))(k.t)
		update := request.WriteOptions{Context: stock.Context, IfMatch: stock.ETag, OneWinner: true}
		loser := k.p[2].PrepareWrite(k.t, datapath.OpPut, k.Key, "loser", update)
		k.whileSplit(func() {
			must.Do(k.t, loser.StoreLocally(k.t))
			k.put(1, "winner", update)
		})
		k.wantSummary(request.KeyValue, k.behind(2, "it has an outdated value."))

		// The get has repaired the replicas, which now store both versions.
		time.Sleep(time.Second)
		if e := k.wantSummary(request.KeyValue); len(e.Replicas[0].Siblings) != 2 {
			k.t.Errorf("a replica stores %+v, want the winner and the loser", e.Replicas[0].Siblings)
		}
	})
}

// An expired key is reported as such, and a dropped bucket's objects are ignored.
func TestExplain_NoValue(t *testing.T) {
	withExplainedKey(t, ring.Bucket{Policy: ring.PolicyLWW}, func(k *explainedKey) {
		k.put(0, "v", request.WriteOptions{W: request.All, TTL: time.Minute})
		k.wantSummary(request.KeyValue)
		time.Sleep(2 * time.Minute)
		k.wantSummary(request.KeyExpired)

		k.put(0, "v", writeAll)
		must.Do(k.t, k.p[0].DropBucket(k.t.Context(), k.Bucket, 0))
		must.Get(k.p[0].CreateBucket(k.t.Context(), ring.Bucket{Name: k.Bucket, Policy: ring.PolicyLWW}))(k.t)
		time.Sleep(time.Second)
		k.wantSummary(request.KeyAbsent)
	})
}

// A document is summarized by its fields, after a counter was reset beside a concurrent increment.
func TestExplain_Document(t *testing.T) {
	withExplainedKey(t, ring.Bucket{Policy: ring.PolicyMerge}, func(k *explainedKey) {
		k.merge(2, `{"set":{"note":"x","lines/a~1b":true},"add":{"tags":["a","b"]},"inc":{"visits":60}}`, writeAll)
		k.merge(0, `{"set":{"code":1.5}}`, request.WriteOptions{W: request.All, TTL: time.Hour})
		k.whileSplit(func() {
			k.merge(0, `{"drop":["note"],"set":{"visits":0},"remove":{"tags":["b"]},"add":{"tags":["c"]}}`, request.WriteOptions{})
			k.merge(2, `{"inc":{"visits":10}}`, writeOne)
		})

		// A listing reads the metadata of each document, which repairs nothing either.
		must.Get(k.p[0].Get(k.t.Context(), k.Bucket, k.Key.Key, request.ReadOptions{R: request.All, NoValue: true}))(k.t)
		time.Sleep(time.Second)
		e := k.wantSummary(request.KeyDocument, k.behind(0, "1 field differs."), k.behind(1, "1 field differs."), k.behind(2, "3 fields differ."))

		var got []string
		for _, f := range e.Summary.Fields {
			line := fmt.Sprintf("%s %s %s %t", f.Path, f.Type, f.JSON, !f.Expires.IsZero())
			for _, replica := range f.Behind {
				if replica.Name == k.p[2].Host {
					line += fmt.Sprintf("; %s %s %s", replica.JSON, replica.Missing, replica.Extra)
				}
			}
			got = append(got, line)
		}
		want := []string{
			`code number 1.5 true`, `lines/a~1b boolean true false`, `tags set ["a","c"] false; ["a","b"] ["c"] ["b"]`,
			`visits counter 10 false; 70 [] []`, `note   false; "x" [] []`,
		}
		if !slices.Equal(got, want) {
			k.t.Errorf("got fields\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}
