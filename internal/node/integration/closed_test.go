package integration

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// closedCalls returns a call for each method of Node and Bucket that can return an error.
func closedCalls(ctx context.Context, n *henge.Node, b *henge.Bucket) map[string]func() error {
	second := func(_ any, err error) error { return err }
	same := func(s henge.Settings) (henge.Settings, error) { return s, nil }
	return map[string]func() error{
		"Node.AmendChange":      func() error { return n.AmendChange(ctx, "n2", "") },
		"Node.Apply":            func() error { return n.Apply(ctx, "") },
		"Node.AwaitSafeToStop":  func() error { return n.AwaitSafeToStop(ctx) },
		"Node.BucketProperties": func() error { return second(n.BucketProperties(ctx, "default")) },
		"Node.Buckets":          func() error { return second(n.Buckets(ctx)) },
		"Node.CheckJoined":      n.CheckJoined,
		"Node.CheckSafeToStop":  func() error { return n.CheckSafeToStop(ctx) },
		"Node.Close":            n.Close,
		"Node.CreateBucket":     func() error { return second(n.CreateBucket(ctx, "carts", henge.BucketChange{})) },
		"Node.OpenBucket":       func() error { return second(n.OpenBucket(ctx, "carts", henge.BucketSettings{})) },
		"Node.EnsureBucket":     func() error { return second(n.EnsureBucket(ctx, "carts", henge.BucketChange{})) },
		"Node.Drain":            func() error { return n.Drain(ctx) },
		"Node.DropBucket":       func() error { return n.DropBucket(ctx, "default") },
		"Node.Err":              n.Err,
		"Node.Explain":          func() error { return second(n.Explain(ctx, "default", "k")) },
		"Node.FinalizeUpgrade":  func() error { return n.FinalizeUpgrade(ctx) },
		"Node.ForceLayout":      func() error { return n.ForceLayout(ctx, nil, "") },
		"Node.Leave":            func() error { return n.Leave(ctx) },
		"Node.LeaveWith":        func() error { return n.LeaveWith(ctx, henge.LeaveOptions{}) },
		"Node.PauseChange":      func() error { return n.PauseChange(ctx) },
		"Node.Plan":             func() error { return second(n.Plan(ctx)) },
		"Node.Ready":            func() error { return n.Ready(ctx) },
		"Node.RecordBackup":     func() error { return n.RecordBackup(ctx, time.Now()) },
		"Node.ResumeChange":     func() error { return n.ResumeChange(ctx) },
		"Node.RevertChange":     func() error { return n.RevertChange(ctx) },
		"Node.SetBucket":        func() error { return second(n.SetBucket(ctx, "default", henge.BucketChange{})) },
		"Node.SetSettings":      func() error { return second(n.SetSettings(ctx, same)) },
		"Node.Settings":         func() error { return second(n.Settings()) },
		"Node.Stage":            func() error { return n.Stage(ctx, henge.LayoutStep{Verb: "add", Node: "n2"}) },
		"Node.Unstage":          func() error { return n.Unstage(ctx) },
		"Node.Top":              func() error { return second(n.Top(ctx)) },
		"Node.Usage":            func() error { return second(n.Usage(ctx)) },
		"Node.Verify":           func() error { return second(n.Verify(ctx, henge.VerifyOptions{})) },
		"Node.View":             func() error { return second(n.View(ctx)) },

		"Node.CheckIndexes":       func() error { return second(n.CheckIndexes(ctx)) },
		"Node.CreateIndex":        func() error { return second(n.CreateIndex(ctx, "default", "ix", "a")) },
		"Node.DropIndex":          func() error { return n.DropIndex(ctx, "default", "ix") },
		"Node.CreateIndexAtLevel": func() error { return second(n.CreateIndexAtLevel(ctx, "default", "ix", 9, "a")) },
		"Node.EnsureIndex":        func() error { return n.EnsureIndex(ctx, "default", "ix", "a") },
		"Node.Index":              func() error { return second(n.Index(ctx, "default", "ix")) },
		"Node.Indexes":            func() error { return second(n.Indexes(ctx, "default")) },

		"Bucket.Changes": func() error {
			for _, err := range b.Changes(ctx, henge.ChangeOptions{}) {
				return err
			}
			return nil
		},
		"Bucket.Delete": func() error { return second(b.Delete(ctx, "k", henge.WriteOptions{})) },
		"Bucket.Get":    func() error { return second(b.Get(ctx, "k", henge.ReadOptions{})) },
		"Bucket.Policy": func() error { return second(b.Policy(ctx)) },
		"Bucket.Put":    func() error { return second(b.Put(ctx, "k", nil, henge.WriteOptions{})) },
		"Bucket.Scan": func() error {
			for _, err := range b.Scan(ctx, henge.ScanOptions{}) {
				return err
			}
			return nil
		},

		"Bucket.Batch":     func() error { return b.Batch(ctx, []henge.Item{{Get: "k"}}, henge.BatchOptions{})[0].Err },
		"Bucket.Merge":     func() error { return second(b.Merge(ctx, "k", henge.Inc("n", 1))) },
		"Bucket.MergeWith": func() error { return second(b.MergeWith(ctx, "k", henge.WriteOptions{}, henge.Inc("n", 1))) },
		"Bucket.Near": func() error {
			near := b.Near(henge.NearOptions{})
			near.Close()
			if err := near.Err(); !errors.Is(err, henge.ErrClosed) {
				return err
			}
			return second(near.Get(ctx, "k", henge.ReadOptions{}))
		},
		"Bucket.Renew": func() error { return second(b.Renew(ctx, "k", time.Hour)) },
		"Bucket.Update": func() error {
			return second(b.Update(ctx, "k", func([]henge.Sibling) ([]byte, error) { return nil, nil }))
		},
		"Bucket.UpdateWith": func() error {
			return second(b.UpdateWith(ctx, "k", func([]henge.Sibling) (henge.Merged, error) { return henge.Merged{}, nil }))
		},
	}
}

// errorlessCalls covers the methods that return no error. They must not panic or block after Close.
var errorlessCalls = map[string]func(context.Context, *henge.Node){
	"Node.Addrs":          func(_ context.Context, n *henge.Node) { n.Addrs() },
	"Node.Attach":         func(_ context.Context, n *henge.Node) { n.Attach(new(http.Server)) },
	"Node.Bucket":         func(_ context.Context, n *henge.Node) { n.Bucket("default") },
	"Node.Done":           func(_ context.Context, n *henge.Node) { <-n.Done() },
	"Node.Handler":        func(_ context.Context, n *henge.Node) { n.Handler() },
	"Node.ID":             func(_ context.Context, n *henge.Node) { n.ID() },
	"Node.Layout":         func(_ context.Context, n *henge.Node) { n.Layout() },
	"Node.LayoutProgress": func(ctx context.Context, n *henge.Node) { n.LayoutProgress(ctx) },
	"Node.Metrics":        func(_ context.Context, n *henge.Node) { n.Metrics() },
	"Node.Status":         func(ctx context.Context, n *henge.Node) { n.Status(ctx) },
}

func TestClose_AllMethodsReturnErrClosed(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
	must.Do(t, node.Ready(t.Context()))
	before := node.Bucket("default")
	must.Do(t, node.Close())
	for _, b := range []*henge.Bucket{before, node.Bucket("default")} {
		calls := closedCalls(t.Context(), node, b)
		for name, call := range calls {
			for range 20 { // repeat, because a select on two closed channels picks at random
				if err := call(); !errors.Is(err, henge.ErrClosed) {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		for _, of := range []reflect.Type{reflect.TypeFor[*henge.Node](), reflect.TypeFor[*henge.Bucket]()} {
			for method := range of.Methods() {
				name := of.Elem().Name() + "." + method.Name
				if call := errorlessCalls[name]; call != nil {
					call(t.Context(), node)
				} else if calls[name] == nil {
					t.Errorf("%s is not covered by this test", name)
				}
			}
		}
	}
}
