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
)

// These tests check puts with a context whose coordinator knows less than their client: after a missed renewal, a GC round or
// a retry.

// afterMissedRenewal lets the document expire on one side of a network partition, while the other renews it. The context is from
// before the partition.
func afterMissedRenewal(t *testing.T, first, want string, writes func(renewed, expired storedDocument, read request.Context)) {
	t.Helper()
	inPartition(t, first, want, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		expired, renewed := storedDocument{t, one, key}, storedDocument{t, other, key}
		read := expired.read()
		must.Do(t, one.MergeUpdate(t, key, `{}`, request.WriteOptions{TTL: time.Second}))
		time.Sleep(10 * time.Millisecond)
		must.Do(t, other.MergeUpdate(t, key, `{}`, request.WriteOptions{TTL: time.Hour}))
		time.Sleep(time.Second)
		writes(renewed, expired, read)
	})
}

// A put does not create the document anew where it may only seem to have expired, because that would revert all fields.
func TestChanges_MissedRenewalRevertsNothing(t *testing.T) {
	afterMissedRenewal(t, `{"note":"x","state":"new"}`, `{"note":"x","state":"shipped"}`, func(renewed, expired storedDocument, read request.Context) {
		renewed.update(`{"set":{"state":"shipped"}}`)
		time.Sleep(10 * time.Millisecond)
		expired.expectRejected(`{"note":"y","state":"new"}`, read)
	})
}

// A put removes a nested field that only seems to have expired.
func TestChanges_MissedRenewalKeepsRemoval(t *testing.T) {
	afterMissedRenewal(t, `{"lines":{"a":1,"b":1}}`, `{"lines":{"a":1},"views":1}`, func(_, expired storedDocument, read request.Context) {
		expired.update(`{"inc":{"views":1}}`)
		must.Get(expired.tryPut(`{"lines":{"a":1}}`, read))(expired.t)
	})
}

// A GC round before the read does not keep a put from appending to an array from which another client has removed an element.
func TestChanges_AppendAfterPruning(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		d := storedDocument{t, p[0], key}
		d.update(`{"set":{"a":0}}`, `{"set":{"a":1},"add":{"tags":["x","y"]}}`)
		c.SetOneSecondGrace(t)
		for began := time.Now(); must.Get(p[0].Store.Read(t.Context(), key))(t).History != nil; time.Sleep(time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatal("the document was not pruned")
			}
		}

		read := d.read()
		d.update(`{"remove":{"tags":["y"]}}`)
		d.save(`{"a":1,"tags":["x","y","z"]}`, read, `{"a":1,"tags":["x","z"]}`)
	})
}

// A client that follows the ETags of its receipts, but keeps its first context, is told that it cannot undo its put.
func TestChanges_ConditionalUndoWithFirstContext(t *testing.T) {
	const first = `{"public":false}`
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		receipt := putDocument(t, d.node, d.key, first, request.WriteOptions{})
		o := request.WriteOptions{Context: receipt.Context, IfMatch: receipt.ETag}
		o.IfMatch = putDocument(t, d.node, d.key, `{"public":true}`, o).ETag

		if _, err := d.node.Put(t.Context(), d.key.Bucket, d.key.Key, []byte(first), o); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("the undo returned %v", err)
		}
	})
}

// A retry cannot tell that an array, from which another client has removed elements, is that of its first attempt. A put with
// its receipt's context must neither leave that array, nor bring the elements back.
func TestChanges_RetryAfterRemovedElement(t *testing.T) {
	const value = `{"tags":["x","y"],"z":1}`
	for _, removal := range []string{`{"remove":{"tags":["y"]}}`, `{"remove":{"tags":["x","y"]}}`} {
		runWithDocument(t, func(t *testing.T, d storedDocument) {
			d.update(`{"set":{"z":0}}`)
			o := request.WriteOptions{Context: d.read(), OpID: "put"}
			putDocument(t, d.node, d.key, value, o)
			d.update(removal)

			retry := putDocument(t, d.node, d.key, value, o)
			d.expectRejected(`{"z":1}`, retry.Context)
			d.expectRejected(`{"tags":["x","y","w"],"z":1}`, retry.Context)
		})
	}
}

// The client of a put without a context knows all entries, even if reads list a set's elements in another order.
func TestChanges_ReorderedSetWithoutContext(t *testing.T) {
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		d.update(`{"set":{"a":1},"add":{"s":["x"]},"ttl":{"s":"1h"}}`)
		context := d.save(`{"a":1,"s":["x","y"]}`, "", `{"a":1,"s":["y","x"]}`)
		context = d.save(`{"a":2,"s":["x","y"]}`, context, `{"a":2,"s":["y","x"]}`)

		must.Get(d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{Context: context}))(t)
		d.node.MustMiss(t, d.key.Bucket, d.key.Key)
	})
}
