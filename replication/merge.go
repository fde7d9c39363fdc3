package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file implements writes and reads in merge buckets, that is, buckets whose conflict policy is "merge". Their
// values are JSON documents that merge as CRDTs (package document). Each entry of such a document is stored as one
// sibling of the key's object.

// Merge applies a partial update to a JSON document in a bucket whose conflict policy is "merge"; see document.Update
// for the update's format. An update that removes part of the document, or carries a causal context, performs a quorum
// read of the key before it writes.
//
// In addition to the errors of Put, Merge can return request.ErrNotMergeable (the bucket has another policy),
// ErrBadUpdate (the update is malformed or does not fit the document), ErrNotDocument (the value is not a JSON object)
// and ErrOverflow (a counter would overflow). After any of these four, no replica has stored the update.
func (c *Coordinator) Merge(ctx context.Context, bucket, key string, update []byte, o request.WriteOptions) (request.Receipt, error) {
	return c.serveWrite(ctx, opMerge, bucketKey{bucket, key}, update, o)
}

func (w *writeRequest) isMergeBucket() bool { return w.bucket.Policy == ring.PolicyMerge }

// checkPolicy rejects a write that the bucket's conflict policy does not allow. For a partial update of a JSON
// document, it also parses the update.
func (w *writeRequest) checkPolicy() (err error) {
	switch {
	case w.op == opRenew:
		return w.requireLWW("TTL renewal")
	case w.op == opUpdate:
		return w.requireLWW("an atomic update")
	case w.op == opMerge && w.bucket.Generation == 0:
		return fmt.Errorf("%w: %q; create it first, with the policy %s", request.ErrNoBucket, w.key.bucket, ring.PolicyMerge)
	case w.op == opMerge && !w.isMergeBucket():
		return fmt.Errorf("%w: bucket %q has the policy %s", request.ErrNotMergeable, w.key.bucket, w.bucket.Policy)
	case w.isMergeBucket() && len(w.options.Meta) > 0:
		return fmt.Errorf("%w: a document cannot have metadata", request.ErrBadValue)
	case w.op == opMerge:
		w.update, err = document.ParseUpdate(w.value)
	case w.op == opPut && w.isMergeBucket():
		err = document.Check(w.value)
	}
	return err
}

// fetchSeenVersions reads from more nodes before an update of a JSON CRDT, if the client's causal context covers
// versions that the quorum read did not find. An update can remove or replace only those CRDT entries that the
// coordinator has. If the missing versions may be on a node that is down, an update that replaces entries is rejected,
// because entries that the client believes removed would reappear when that node returns.
func (wp *writePath) fetchSeenVersions(ctx context.Context, w *writeRequest, res *readResult) error {
	isIncomplete := func() bool { return !res.object.Seen().Context.Includes(w.clientContext.Context) }
	if w.update == nil || w.clientContext == nil || !isIncomplete() {
		return nil
	}
	down := wp.downMembers(&w.placement)
	wp.locator.loadFallbacks(&w.placement)
	others := slices.DeleteFunc(slices.Concat(w.placement.up, w.placement.fallbacks), func(id ring.NodeID) bool { return id == wp.self })
	for range 2 { // read twice, because hinted handoff can move a version between two nodes during one read
		more, err := wp.readReplicas(ctx, w, others)
		if err == nil {
			res.object = causal.Join(res.object, more)
		}
		if !w.update.Replaces() || !isIncomplete() {
			return nil
		}
		if err != nil {
			return err
		}
	}
	if len(down) == 0 {
		return nil // every member is up, so the versions that only the client has seen were garbage collected
	}
	contacted := 1 + len(others)
	return &request.QuorumError{
		Bucket: w.key.bucket, Key: w.key.key, Outcome: request.None, Need: contacted + len(down), Got: contacted, Replicas: down,
	}
}

// downMembers returns a request.ReplicaResult for each member that is down and may store versions of the key, for use in
// a quorum error.
func (wp *writePath) downMembers(p *placement) (all []request.ReplicaResult) {
	for _, m := range p.state.Members {
		if !wp.health.Up(m.ID) && (!p.state.Excludes(p.partition, m.ID) || p.state.Change != nil || slices.Contains(p.state.Draining, m.ID)) {
			all = append(all, request.ReplicaResult{
				Node: m.ID, Name: m.Name, Role: p.memberFor(m.ID).Role, Result: request.ResultDown, Detail: wp.health.Node(m.ID).Reason,
			})
		}
	}
	return all
}

// editDocument applies a put or merge to the JSON CRDT in stored.
func (wp *writePath) editDocument(w *writeRequest, stored *causal.Object, epoch causal.Epoch, nextDot func(causal.Context) (causal.Dot, causal.Stamp, error)) (*causal.Object, error) {
	if w.update != nil && w.isAlreadyCounted(stored, wp.clusterTime.Time()) {
		return stored, nil
	}
	writer := &document.Writer{
		Op: w.opID, Now: wp.clusterTime.Time(), Expiry: w.expiry,
		Mint: func() (causal.Dot, causal.Stamp, error) { return nextDot(w.seenContext()) },
	}
	if w.clientContext != nil {
		writer.Seen = &w.clientContext.Context
	}
	version := w.newVersion(causal.Dot{}, 0, epoch)
	change := func(d *document.Document) error { return d.Replace(w.value, writer) }
	if w.update != nil {
		version.Seen = nil // a partial update must not supersede other fields, even if the client's context covers them
		change = func(d *document.Document) error { return d.Apply(w.update, writer) }
	}
	next, err := document.Edit(stored, version, writer, change)
	if errors.Is(err, document.ErrEntry) {
		return nil, fmt.Errorf("%w: %w", storage.ErrCorrupt, err)
	}
	if err != nil {
		return nil, err
	}
	w.editedDocument = next != stored
	return next, nil
}

// isAlreadyCounted reports whether one of the document's counters records this operation. That detects a retried
// increment even after it has dropped out of the object's list of recent operations.
func (w *writeRequest) isAlreadyCounted(stored *causal.Object, now int64) bool {
	if len(w.update.Inc) == 0 {
		return false
	}
	d, err := document.Of(stored.Live(now))
	return err == nil && d.Counted(w.opID)
}

// hasSeenAll reports whether the client can know the whole JSON document after this write without reading it back,
// because the write has either created or replaced every live entry of the document.
func (w *writeRequest) hasSeenAll(live []causal.Sibling) bool {
	for i := range live {
		replaced := w.editedDocument && w.update == nil && (w.clientContext == nil || w.clientContext.Context.Covers(live[i].Dot))
		if live[i].Op != w.opID && !replaced {
			return false
		}
	}
	return true
}

// renderDocument merges the live entries of a document into the single value that a read returns.
func renderDocument(live []causal.Sibling) (request.Sibling, error) {
	data, err := document.Show(live)
	if err != nil {
		return request.Sibling{}, fmt.Errorf("%w: %w", request.ErrCorrupt, err)
	}
	sibling := request.Sibling{ID: etagOf(live), ContentType: "application/json", Size: len(data), Data: data}
	forever := false
	for i := range live {
		if at := live[i].Stamp.Time(); at.After(sibling.Modified) {
			sibling.Modified = at
		}
		if at := expiryTime(live[i].Expiry); at.After(sibling.Expires) {
			sibling.Expires = at
		}
		forever = forever || live[i].Expiry == 0
	}
	if forever {
		sibling.Expires = time.Time{}
	}
	return sibling, nil
}

// toListedValue is toValue for scans and change feeds. It also reports the expiry of a document's fields.
func (t *clusterClock) toListedValue(state *ring.State, bucket ring.Bucket, key bucketKey, o *causal.Object) (request.Value, error) {
	if bucket.Policy != ring.PolicyMerge || state.Format < formatlevel.FieldExpiry {
		return t.toValue(state, bucket, key, o)
	}

	// Take the entries first, so that every field that toValue finds unexpired is among them.
	live := o.Live(t.Time())
	value, err := t.toValue(state, bucket, key, o)
	if err == nil && len(value.Siblings) > 0 {
		value.Siblings[0].FieldExpiry, err = document.FieldExpiry(live)
	}
	return value, err
}

// renderConflicts replaces the document in value with the list of its conflicting fields.
func renderConflicts(value *request.Value, bucket ring.Bucket, live []causal.Sibling) error {
	if bucket.Policy != ring.PolicyMerge {
		return fmt.Errorf("%w: conflicts can be read only in a merge bucket, and bucket %q has the policy %s", request.ErrBadParam, bucket.Name, cmp.Or(bucket.Policy, ring.PolicySiblings))
	}
	if len(live) == 0 {
		return nil
	}
	data, err := document.Conflicts(live)
	if err != nil {
		return fmt.Errorf("%w: %w", request.ErrCorrupt, err)
	}
	value.Siblings[0].Data, value.Siblings[0].Size = data, len(data)
	return nil
}
