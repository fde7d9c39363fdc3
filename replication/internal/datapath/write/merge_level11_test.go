package write_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// These tests cover the puts of documents at format level 11, and the contexts that clients hold while the level rises.

// stateAtLevel returns the next cluster state, which stays at the given format level.
func stateAtLevel(t *testing.T, c *nodetest.Cluster, level int) []byte {
	next := c.Nodes[0].Agent.ClusterState().Clone()
	next.Version++
	next.Format = level
	next.Settings.HoldLevel = level
	return must.Get(next.Seal())(t).Raw()
}

func adoptState(t *testing.T, raw []byte, nodes ...*nodetest.Node) {
	for _, n := range nodes {
		must.Do(t, n.Agent.Adopt(t.Context(), raw))
	}
}

func holdLevel11(t *testing.T, c *nodetest.Cluster) {
	adoptState(t, stateAtLevel(t, c, formatlevel.DocumentFingerprints-1), c.Nodes...)
}

func runAtLevel11(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, d storedDocument)) {
	t.Helper()
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		holdLevel11(t, c)
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		f(t, c, storedDocument{t, p[0], key})
	})
}

func (d storedDocument) hasDescription(context request.Context) bool {
	state := d.node.Agent.ClusterState()
	bucket, _ := state.Bucket(d.key.Bucket)
	seen := must.Get(causal.ParseToken(string(context), state.Secret, d.key.Bucket, bucket.Generation, d.key.Key))(d.t)
	return seen.Description != nil
}

// No context has a description, which the previous release could not parse, and no null is marked. A receipt has a context
// only if its client knows the whole document.
func TestLevel11_IssuesAndStoresNothingNew(t *testing.T) {
	runAtLevel11(t, func(t *testing.T, _ *nodetest.Cluster, d storedDocument) {
		absent := d.node.MustMiss(t, d.key.Bucket, d.key.Key)
		created := d.save(`{"a":1}`, absent, `{"a":1}`)
		read := d.read()
		d.update(`{"set":{"l":1}}`)
		if receipt := must.Get(d.tryPut(`{"a":1,"l":null}`, read))(t); receipt.Context != "" {
			t.Error("a receipt has a context although another client has written")
		}
		d.node.ExpectValues(t, d.key, `{"a":1,"l":null}`)

		deleted := must.Get(d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{}))(t).Context
		if slices.ContainsFunc([]request.Context{absent, created, read, deleted}, d.hasDescription) {
			t.Error("a context has a description")
		}
	})
}

// A put fails if the history no longer reaches back to its read. A new read's succeeds.
func TestLevel11_PutBeyondHistory(t *testing.T) {
	afterHistoryIsLost(t, holdLevel11, func(d storedDocument, read request.Context) {
		d.expectRejected(`{"a":2,"b":1}`, read)
		d.save(`{"a":2,"b":1}`, d.read(), `{"a":2,"b":1}`)
	})
}

func TestLevel11_ExpiringFieldStillExpires(t *testing.T) {
	runAtLevel11(t, func(t *testing.T, _ *nodetest.Cluster, d storedDocument) { putBesideExpiringField(t, d) })
}

// A side of a network partition that lacks a part of the read rejects the put, because it cannot tell what has changed. It needs
// the other side for a document with a counter.
func TestLevel11_PutOnOtherSide(t *testing.T) {
	for missed, wantErr := range map[string]error{`{"set":{"state":"paid"}}`: request.ErrPrecondition, `{"inc":{"n":1}}`: request.ErrQuorum} {
		nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
			holdLevel11(t, c)
			key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
			putDocument(t, p[0], key, `{"state":"new"}`, request.WriteOptions{W: request.All})
			c.SplitNetwork([]*nodetest.Node{p[0], p[3]}, []*nodetest.Node{p[1], p[2], p[4]})

			a, b := storedDocument{t, p[0], key}, storedDocument{t, p[1], key}
			a.update(missed)
			if _, err := b.tryPut(`{"note":"y","state":"paid"}`, a.read()); !errors.Is(err, wantErr) {
				t.Errorf("after %s, the put returned %v", missed, err)
			}
			b.save(`{"note":"y","state":"new"}`, b.read(), `{"note":"y","state":"new"}`)
		})
	}
}

// A context of level 11 still merges after the rise, and its client can then follow its receipts.
func TestLevel11_ContextWorksAfterRise(t *testing.T) {
	runAtLevel11(t, func(t *testing.T, c *nodetest.Cluster, d storedDocument) {
		d.update(`{"set":{"a":1,"b":1},"inc":{"n":1}}`)
		context := d.read()
		d.update(`{"set":{"b":2}}`)
		adoptState(t, stateAtLevel(t, c, ring.Level), c.Nodes...)

		d.save(`{"a":1,"b":2,"c":1,"n":1}`, d.read(), `{"a":1,"b":2,"c":1,"n":1}`)
		d.update(`{"inc":{"n":1}}`)
		context = d.save(`{"a":2,"b":1,"n":1}`, context, `{"a":2,"b":2,"c":1,"n":2}`)
		d.save(`{"a":1,"b":1,"n":1}`, context, `{"a":1,"b":2,"c":1,"n":2}`)
	})
}

// A node that has not yet learned of the rise applies the new rule to a context of level 12.
func TestLevel11_NodeMeetsContextOfLevel12(t *testing.T) {
	runAtLevel11(t, func(t *testing.T, c *nodetest.Cluster, late storedDocument) {
		late.update(`{"set":{"a":1,"b":1}}`)
		time.Sleep(time.Millisecond)
		others := c.Except(late.node)
		c.SplitNetwork([]*nodetest.Node{late.node}, others)
		adoptState(t, stateAtLevel(t, c, ring.Level), others...)
		context := storedDocument{t, others[0], late.key}.read()

		alone := request.WriteOptions{W: 1}
		must.Do(t, late.node.MergeUpdate(t, late.key, `{"set":{"b":2}}`, alone))
		for _, value := range []string{`{"a":2,"b":1}`, `{"a":1,"b":1,"c":1}`} {
			alone.Context = context
			context = putDocument(t, late.node, late.key, value, alone).Context
			if context == "" || !late.hasDescription(context) {
				t.Fatalf("the receipt of %s has no description", value)
			}
		}
		if late.node.Agent.ClusterState().Format == ring.Level {
			t.Fatal("the node has learned of the rise")
		}

		c.HealAround(late.node, others...)
		late.node.ExpectValues(t, late.key, `{"a":1,"b":2,"c":1}`)
	})
}
