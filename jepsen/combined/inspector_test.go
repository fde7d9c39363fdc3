package combined

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/node/inspect"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// sampleInterval is the precision of a model.View.
const sampleInterval = 10 * time.Millisecond

// inspector records what clients cannot see: which layout each node uses, and what it stores.
type inspector struct {
	nodes sync.Map // by name: the inspect.Node of the latest process

	views  []*model.View
	copies map[storage.Key][]storedCopy
}

// storedCopy is what one node has of a key at the end of a run.
type storedCopy struct {
	node   string
	object *causal.Object
	hint   *storage.Hint
	err    error
}

func (in *inspector) observe(n inspect.Node) { in.nodes.Store(n.Name, n) }

func (in *inspector) node(name string) inspect.Node {
	stored, _ := in.nodes.Load(name)
	n, _ := stored.(inspect.Node)
	return n
}

// sampleViews records the nodes' views until ctx is done.
func (in *inspector) sampleViews(ctx context.Context, l *sim.Lab) {
	layouts := make(map[ring.Name]*model.Layout)
	current := make(map[*sim.Node]*model.View)
	for ; ctx.Err() == nil; time.Sleep(sampleInterval) {
		for _, n := range l.Nodes() {
			p := n.Process()
			if p == nil || !n.Serving() || p.Err() != nil {
				delete(current, n)
				continue
			}

			state := in.node(n.Name()).ClusterState()
			if layouts[state.Name()] == nil {
				layouts[state.Name()] = describeLayout(state)
			}

			// Successive views overlap, because the node has changed its layout at some time since the last sample.
			view := &model.View{Node: n.Name(), ID: p.ID(), From: l.Now(), To: l.Now(), Layout: layouts[state.Name()]}
			previous := current[n]
			if previous != nil {
				view.From = previous.To
				previous.To = view.To
			}
			if previous == nil || previous.Layout != view.Layout {
				current[n] = view
				in.views = append(in.views, view)
			}
		}
	}
}

// describeLayout derives the fallbacks from the members where it can, so that the model does not share the product's bugs.
func describeLayout(state *ring.State) *model.Layout {
	layout := &model.Layout{Level: state.Format}
	for _, m := range state.Members {
		if m.Going != ring.Expelled {
			layout.Members = append(layout.Members, m.ID)
		}
		if m.Going == ring.Leaves {
			layout.Leaving = append(layout.Leaving, m.ID)
		}
	}

	for _, b := range state.Buckets {
		layout.Buckets = append(layout.Buckets, b.Name)
	}

	for p, entry := range state.Layout {
		placement := model.Placement{Serving: entry.Serving, Second: entry.Second(), Usable: layout.Members}
		if state.LimitsFallbacks() && len(state.Members) > len(entry.Serving)+2*state.Replicas {
			placement.Usable = slices.AppendSeq(slices.Concat(entry.Serving, entry.Second()), state.Fallbacks(ring.Partition(p)))
		}
		layout.Partitions = append(layout.Partitions, placement)
	}
	return layout
}

// readCopies reads the keys of all operations from every running node, because the checkers run only once those have stopped.
func (in *inspector) readCopies(ctx context.Context, l *sim.Lab, ops []*model.Operation) {
	in.copies = make(map[storage.Key][]storedCopy)
	for _, o := range ops {
		key := storage.Key{Bucket: o.Bucket, Key: o.Key}
		if o.Key == "" || in.copies[key] != nil {
			continue
		}

		for _, n := range l.Nodes() {
			if n.Process() == nil {
				continue
			}
			store := in.node(n.Name()).Store
			object, objectErr := store.Read(ctx, key)
			hint, hintErr := store.ReadHint(ctx, key)
			in.copies[key] = append(in.copies[key], storedCopy{n.Name(), object, hint, errors.Join(objectErr, hintErr)})
		}
	}
}

// markDuplicates marks the final reads whose values would not survive a concurrent delete. Reads never hide all siblings,
// so a value that is wrongly taken for a duplicate disappears only when its key gets another sibling.
func (in *inspector) markDuplicates(ops []*model.Operation) {
	now := time.Now().UnixMilli()
	wouldLoseValue := func(c storedCopy) bool {
		o := c.object
		if o == nil || o.Policy != causal.Siblings {
			return false
		}
		deleted := o.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: o.MaxStamp().Next(), Seen: &causal.Seen{}, Tombstone: true})
		return len(deleted.Live(now)) < len(o.Live(now))
	}

	for _, o := range ops {
		copies := in.copies[storage.Key{Bucket: o.Bucket, Key: o.Key}]
		o.ShowsDuplicate = o.Feature == model.FinalRead && slices.ContainsFunc(copies, wouldLoseValue)
	}
}

// logFailingKeys writes the copies of each key that has an anomaly to the log "replicas".
func (in *inspector) logFailingKeys(log *slog.Logger, report checker.Report) {
	for _, result := range report {
		for _, a := range result.Anomalies {
			key := storage.Key{Bucket: a.Bucket, Key: a.Key}
			for _, c := range in.copies[key] {
				c.log(log.With("node", "replicas", "bucket", a.Bucket, "key", a.Key, "replica", c.node))
			}
			delete(in.copies, key)
		}
	}
}

func (c storedCopy) log(log *slog.Logger) {
	if c.err != nil {
		log.Error("cannot read the key", "err", c.err)
	}
	logObject(log, c.object)
	if c.hint != nil {
		logObject(log.With("hint_for", c.hint.Targets), c.hint.Object)
	}
}

func logObject(log *slog.Logger, o *causal.Object) {
	if o == nil {
		log.Info("no object")
		return
	}

	withVersion := func(op causal.Operation) *slog.Logger {
		return log.With("dot", fmt.Sprintf("%x", op.Dot), "op", fmt.Sprintf("%x", op.Op), "stamp", op.Stamp.Time())
	}
	log.Info("object", "context", fmt.Sprintf("%x %x", o.Context.Dots(), o.Context.Stamp()), "epoch", o.Epoch, "register", o.Register)
	for _, s := range o.Siblings {
		version := causal.Operation{Stamp: s.Stamp, Dot: s.Dot, Op: s.Op}
		withVersion(version).Info("sibling", "tombstone", s.Tombstone, "expiry", s.Expiry, "is_copy", s.CopyOf != 0, "value", fmt.Sprintf("%.40s", s.Value))
	}
	for _, op := range o.Ops {
		withVersion(op).Info("recent operation")
	}
	for _, pin := range o.Pins {
		withVersion(pin).Info("pin")
	}
}
