package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

// A put or delete with a causal context fails if, and only if, it would undo a put or delete that has followed its read.
func TestLinearizable_OldContext(t *testing.T) {
	must.SkipUnlessLong(t)
	type step func(t *testing.T, c *nodetest.Cluster)
	key := nodetest.RegisterKey
	put := func(value string, ttl time.Duration) step {
		return func(t *testing.T, c *nodetest.Cluster) {
			must.Get(c.Nodes[0].PutRegister(t, value, request.WriteOptions{TTL: ttl}))(t)
		}
	}
	remove := func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
	}
	renew := func(t *testing.T, c *nodetest.Cluster) { c.Nodes[0].MustRenew(t, key, time.Hour) }
	collect := func(t *testing.T, c *nodetest.Cluster) { c.AwaitCollected(t, key) }
	wait := func(*testing.T, *nodetest.Cluster) { time.Sleep(2 * time.Second) }
	fail := func(t *testing.T, c *nodetest.Cluster) {
		if _, err := c.Nodes[0].PutRegister(t, "rejected", request.WriteOptions{IfMatch: "*"}); !errors.Is(err, request.ErrPrecondition) {
			t.Fatalf("got %v, want %v", err, request.ErrPrecondition)
		}
	}

	for name, tc := range map[string]struct {
		before, after []step // the read
		isOld         bool
		kept          string // if the context is old
	}{
		"unchanged":          {before: []step{put("1", 0)}},
		"renewed":            {before: []step{put("1", 0)}, after: []step{renew}},
		"expired":            {before: []step{put("1", time.Second)}, after: []step{wait}},
		"still absent":       {after: []step{fail}},
		"still deleted":      {before: []step{put("1", 0), remove}},
		"replaced":           {before: []step{put("1", 0)}, after: []step{put("2", 0)}, isOld: true, kept: "2"},
		"created":            {after: []step{put("2", 0)}, isOld: true, kept: "2"},
		"deleted":            {before: []step{put("1", 0)}, after: []step{remove}, isOld: true},
		"created and gone":   {after: []step{put("2", 0), remove}, isOld: true},
		"collected":          {before: []step{put("1", 0)}, after: []step{remove, collect}, isOld: true},
		"collected and back": {before: []step{put("1", 0)}, after: []step{remove, collect, put("2", 0)}, isOld: true, kept: "2"},
	} {
		for _, op := range []string{"put", "delete"} {
			t.Run(name+"/"+op, func(t *testing.T) {
				nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
					for _, step := range tc.before {
						step(t, c)
					}
					read, err := p[1].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{})
					if err != nil && !errors.Is(err, request.ErrNotFound) {
						t.Fatal(err)
					}
					for _, step := range tc.after {
						step(t, c)
					}

					o := request.WriteOptions{Context: read.Context}
					want, isRejected := "", tc.isOld && tc.kept != ""
					if op == "put" {
						want, isRejected = "late", tc.isOld
						_, err = p[1].PutRegister(t, want, o)
					} else {
						_, err = p[1].Delete(t.Context(), key.Bucket, key.Key, o)
					}

					if isRejected {
						want = tc.kept
					}
					if isRejected && (!errors.Is(err, request.ErrPrecondition) || request.OutcomeOf(err) != request.None) || !isRejected && err != nil {
						t.Errorf("got %v, want a rejection: %v", err, isRejected)
					}
					p[2].ExpectRegister(t, want)
				})
			})
		}
	}
}

// The context of a receipt serves for the next write, and the retry of that write does not take its own version for a change.
func TestLinearizable_ContextOfReceipt(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		first := must.Get(p[0].PutRegister(t, "1", request.WriteOptions{}))(t)
		second := must.Get(p[1].PutRegister(t, "2", request.WriteOptions{Context: first.Context}))(t)
		must.Get(p[2].PutRegister(t, "2", request.WriteOptions{Context: first.Context, OpID: second.OpID, RetryAge: time.Millisecond}))(t)
		must.Get(p[2].PutRegister(t, "3", request.WriteOptions{Context: second.Context}))(t)
		p[0].ExpectRegister(t, "3")
	})
}
