package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// Limits for one call that scans quarantined data, which a node keeps for salvage after its disk was rolled back. On
// reaching a limit, the call returns a cursor from which to resume.
const (
	maxSalvageKeys     = 4096
	maxSalvageDuration = 2 * time.Second
	maxSalvageValues   = 256 // the most values that one salvage call reports as present on a rolled-back disk but missing from the replicas
)

// Salvage lists this node's quarantine sets, each holding a partition's data from before a disk rollback was detected,
// and the rebuild progress of the partitions that are still quarantined.
func (op *Operator) Salvage() (request.Salvage, error) {
	sets, err := op.opts.Store.Quarantine.List()
	if err != nil {
		return request.Salvage{}, message.ToClientError(err)
	}
	s := request.Salvage{Sets: []request.SalvageSet{}, Fenced: op.opts.Quarantiner.States()}
	for _, a := range sets {
		s.Sets = append(s.Sets, request.SalvageSet{
			Set: a.Set, Partition: a.Partition, Since: a.Since, Why: a.Why, Objects: a.Objects, Hints: a.Hints, Bytes: a.Bytes, Complete: a.Ended,
		})
	}
	return s, nil
}

// quarantineTotals sums up, for the node status, the data that was quarantined after disk rollbacks.
func (op *Operator) quarantineTotals() (request.SetAside, error) {
	sum := request.SetAside{Fenced: len(op.opts.Store.Epochs.Quarantined())}
	sets, err := op.opts.Store.Quarantine.List()
	for _, a := range sets {
		sum.Sets = sum.Sets + 1
		sum.Objects = sum.Objects + a.Objects
		sum.Hints = sum.Hints + a.Hints
		sum.Bytes = sum.Bytes + a.Bytes
	}
	return sum, err
}

// Lacking scans one page of a quarantine set (a partition's data from a rolled-back disk) for values that a quorum read
// does not find. It returns request.ErrBadValue for an unknown set or an invalid cursor.
func (op *Operator) Lacking(ctx context.Context, opts request.SalvageOptions) (request.Salvaged, error) {
	return op.scanQuarantineSet(ctx, opts, nil)
}

// RestoreSet scans one page of a quarantine set (a partition's data from a rolled-back disk), and writes the values
// that a quorum read does not find back as siblings of the current ones. It is idempotent.
func (op *Operator) RestoreSet(ctx context.Context, opts request.SalvageOptions) (request.Salvaged, error) {
	return op.scanQuarantineSet(ctx, opts, op.restoreValue)
}

// DiscardSet deletes a quarantine set (a partition's data from a rolled-back disk). It returns request.ErrBadValue for
// an unknown set, and request.ErrNotReady while the set's partition is still being rebuilt.
func (op *Operator) DiscardSet(ctx context.Context, set uint32) error {
	return op.salvageError(op.opts.Store.Quarantine.Drop(ctx, set))
}

// OpenFenced returns a quarantined partition to service without a complete rebuild, with whatever data the node has
// copied so far. A partition is quarantined after a disk rollback until it has been rebuilt from another replica.
// OpenFenced returns request.ErrUnsafe unless the rebuild is blocked for lack of a healthy replica.
func (op *Operator) OpenFenced(_ context.Context, p ring.Partition) error {
	if !op.opts.Quarantiner.ForceRelease(p) {
		return fmt.Errorf("%w: partition %d is not quarantined, or can still be rebuilt from another replica", request.ErrUnsafe, p)
	}
	return nil
}

// salvageError maps a storage error to an error of package request.
func (op *Operator) salvageError(err error) error {
	if errors.Is(err, storage.ErrNoSet) {
		return fmt.Errorf("%w: %w", request.ErrBadValue, err)
	}
	return message.ToClientError(err)
}

// quarantinedValue is one sibling among the data that was quarantined after a disk rollback.
type quarantinedValue struct {
	key     storage.Key
	bucket  ring.Bucket
	sibling causal.Sibling
	policy  causal.Policy
	current *causal.Object // what the replicas store
}

// scanQuarantineSet scans one page of a rolled-back partition's quarantined data for values that the replicas lack. If
// the callback is not nil, it is called to restore every such value.
func (op *Operator) scanQuarantineSet(ctx context.Context, opts request.SalvageOptions, each func(context.Context, quarantinedValue) error) (request.Salvaged, error) {
	result := request.Salvaged{Set: opts.Set}
	end, err := op.opts.Gate.Begin(ctx)
	if err != nil {
		return result, err
	}
	defer end()
	after, err := decodeSalvageCursor(opts.After)
	if err != nil {
		return result, err
	}
	budget := op.opts.Governor.For(background.Transfers)
	until := op.opts.Clock.Now().Add(maxSalvageDuration)
	for {
		page, more, err := op.opts.Store.Quarantine.Page(ctx, opts.Set, after)
		if err != nil {
			return result, op.salvageError(err)
		}
		for _, r := range page {
			if err := budget.Wait(ctx); err != nil {
				return result, err
			}
			after = r.At()
			budget.Pay(r.Kept().Size())
			if (opts.Bucket == "" || opts.Bucket == r.Key.Bucket) && strings.HasPrefix(r.Key.Key, opts.Prefix) {
				result.Looked++
				op.salvageRecord(ctx, r, &result, each)
			}
			if result.Looked >= maxSalvageKeys || len(result.Lacking) >= maxSalvageValues || op.opts.Clock.Now().After(until) {
				result.Next = encodeSalvageCursor(after)
				return result, context.Cause(ctx)
			}
		}
		if !more {
			return result, nil
		}
	}
}

// salvageRecord compares one record from a rolled-back disk with the result of a quorum read, to find the values that
// the replicas lack.
func (op *Operator) salvageRecord(ctx context.Context, r storage.QuarantinedRecord, result *request.Salvaged, each func(context.Context, quarantinedValue) error) {
	kept := r.Kept()
	state := op.opts.Agent.ClusterState()
	bucket, listed := state.Bucket(r.Key.Bucket)
	if kept == nil || !listed || bucket.Generation != kept.Generation {
		return // nothing to restore: the quarantined record holds no object, or its bucket has been dropped
	}
	now := op.opts.Skew.Now().UnixMilli()
	var object *causal.Object
	var read bool
	for _, s := range kept.Live(now) {
		value := request.LackingValue{
			Bucket: r.Key.Bucket, Key: r.Key.Key, ID: s.Dot.ID(), Modified: s.Stamp.Time(), ContentType: s.ContentType, Size: s.Size,
		}
		var err error
		if !read {
			object, err = op.opts.ReadObject(ctx, r.Key.Bucket, r.Key.Key)
			read = err == nil
		}
		v := quarantinedValue{key: r.Key, bucket: bucket, sibling: s, policy: kept.Policy, current: object}
		if err == nil && isKnownToReplicas(object, v, restoreOp(state, v)) {
			continue
		}
		if err == nil && each != nil {
			if err = each(ctx, v); err == nil {
				value.Restored = true
				result.Restored++
			}
		}
		if err != nil {
			value.Error = err.Error()
		}
		result.Lacking = append(result.Lacking, value)
	}
}

// isKnownToReplicas reports whether a value from a rolled-back disk needs no restoring, because the replicas' current
// object o contains the value, has superseded it, or records an earlier restore of it.
func isKnownToReplicas(o *causal.Object, v quarantinedValue, restored causal.OpID) bool {
	if o == nil {
		return false
	}
	if o.Context.Covers(v.sibling.Dot) {
		return true
	}
	if v.policy == causal.LWW && o.MaxStamp() > v.sibling.Stamp {
		return true // under last-write-wins, a later write on the replicas supersedes the value from the rolled-back disk
	}
	for _, op := range []causal.OpID{v.sibling.Op, restored} {
		if _, known := o.Find(op); known {
			return true
		}
	}
	return false
}

// restoreName returns the operation ID (idempotency key) of the put that restores a quarantined value. It is
// deterministic, so restoring twice writes the value only once.
func restoreName(v quarantinedValue) string { return "salvage-" + v.sibling.Dot.ID() }

// restoreOp returns the idempotency key of the put that restores a value from a rolled-back disk, in the hashed form
// that replicas store, so that an earlier restore can be recognized.
func restoreOp(state *ring.State, v quarantinedValue) causal.OpID {
	return causal.NewOpID(string(state.Secret), restoreName(v), "put", v.sibling.Value)
}

// restoreContext returns the causal context of the put that restores v, which is empty so that it overwrites nothing. A
// linearizable key would reject that, so there the put replaces the older version that was compared, and no later one.
func (v quarantinedValue) restoreContext() causal.Seen {
	if v.bucket.Linearizable {
		return v.current.Seen()
	}
	return causal.Seen{}
}

// restoreValue writes a value from a rolled-back disk back to the cluster.
func (op *Operator) restoreValue(ctx context.Context, v quarantinedValue) error {
	s := v.sibling
	// Never restore CRDT state from a rolled-back disk: its counter increments may already have been counted, and its
	// fields may be older than the current ones.
	if v.policy == causal.Merge {
		part, err := document.Show([]causal.Sibling{s})
		return cmp.Or(err, fmt.Errorf("%w: partial CRDT documents are not restored; this one contains %.300s", request.ErrNotMergeable, part))
	}
	token := v.restoreContext().Token(op.opts.Agent.ClusterState().Secret, v.key.Bucket, v.bucket.Generation, v.key.Key)
	meta := make(map[string]string, len(s.Meta))
	for _, pair := range s.Meta {
		meta[pair.Name] = pair.Value
	}
	o := request.WriteOptions{Context: request.Context(token), ContentType: s.ContentType, Meta: meta, OpID: restoreName(v), TTL: request.NoTTL}
	if s.Expiry != 0 {
		o.TTL = 0
		o.ExpiresAt = time.UnixMilli(s.Expiry)
	}
	_, err := op.opts.Put(ctx, v.key.Bucket, v.key.Key, s.Value, o)
	return err
}

// encodeSalvageCursor encodes a position in a scan of quarantined data, for the client to resume from.
func encodeSalvageCursor(at storage.QuarantineCursor) string {
	if at.Hint {
		return "h." + encodeKeyCursor(at.Key)
	}
	return "o." + encodeKeyCursor(at.Key)
}

func decodeSalvageCursor(text string) (storage.QuarantineCursor, error) {
	if text == "" {
		return storage.QuarantineCursor{}, nil
	}
	section, rest, _ := strings.Cut(text, ".")
	key, err := decodeKeyCursor(rest)
	if err != nil || section != "h" && section != "o" || rest == "" {
		return storage.QuarantineCursor{}, fmt.Errorf("%w: invalid cursor %.40q", request.ErrBadValue, text)
	}
	return storage.QuarantineCursor{Hint: section == "h", Key: key}, nil
}
