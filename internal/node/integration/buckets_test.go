package integration

import (
	"context"
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// bucketAdmin lists the bucket management methods common to Node and Client.
type bucketAdmin interface {
	Buckets(ctx context.Context) ([]henge.BucketProperties, error)
	BucketProperties(ctx context.Context, name string) (henge.BucketProperties, error)
	CreateBucket(ctx context.Context, name string, p henge.BucketChange) (henge.BucketProperties, error)
	SetBucket(ctx context.Context, name string, p henge.BucketChange) (henge.BucketProperties, error)
	DropBucket(ctx context.Context, name string) error
}

var (
	_ bucketAdmin = (*henge.Node)(nil)
	_ bucketAdmin = (*client.Client)(nil)
)

// runBucketScript creates, updates and drops buckets, and returns the result of each step.
func runBucketScript(ctx context.Context, k bucketAdmin) (results []string) {
	record := func(b any, err error) {
		line := fmt.Sprintf("%+v", b)
		if err != nil {
			line = request.CodeOf(err) + ", outcome " + string(request.OutcomeOf(err))
		}
		results = append(results, line)
	}
	shop := henge.BucketChange{Owner: new("shop"), Policy: new("lww"), TTL: new("90s")}
	record(k.BucketProperties(ctx, "carts"))
	record(k.SetBucket(ctx, "carts", shop))
	record(k.CreateBucket(ctx, "carts", shop))
	record(k.CreateBucket(ctx, "carts", shop))
	record(k.CreateBucket(ctx, "carts", henge.BucketChange{Owner: new("other")}))
	record(k.CreateBucket(ctx, "other", henge.BucketChange{Policy: new("newest")}))
	record(k.CreateBucket(ctx, "No.Way", henge.BucketChange{}))
	record(k.SetBucket(ctx, "carts", henge.BucketChange{Policy: new("siblings")}))
	record(k.SetBucket(ctx, "carts", henge.BucketChange{R: new("4")}))
	record(k.SetBucket(ctx, "carts", henge.BucketChange{R: new("one"), TTL: new("none")}))
	record(k.BucketProperties(ctx, "carts"))
	record(k.BucketProperties(ctx, "No.Way"))
	record(k.Buckets(ctx))
	record(nil, k.DropBucket(ctx, "carts"))
	record(nil, k.DropBucket(ctx, "carts"))
	record(nil, k.DropBucket(ctx, "No.Way"))
	record(k.Buckets(ctx))
	return results
}

func TestBuckets_NodeMatchesClient(t *testing.T) {
	var results [2][]string
	for i := range results {
		node := openInMemory(t, henge.Options{Partitions: 8})
		var k bucketAdmin = node
		if i == 1 {
			server := httptest.NewServer(node.Handler())
			defer server.Close()
			c := must.Get(client.New(client.Options{URLs: []string{server.URL}, Pinned: true}))(t)
			defer func() { _ = c.Close() }()
			k = c
		}
		results[i] = runBucketScript(t.Context(), k)
	}
	const (
		carts = "{Name:carts Generation:2 Policy:lww Owner:shop R:default W:default Strict:false Sync:true RequireContext:false TTL:1m30s Changes:false Coordinator: ReclaimEarly:false QuotaBytes:0 Linearizable:false Restored: TTLScope: Expiries:false}"
		later = "{Name:carts Generation:2 Policy:lww Owner:shop R:1 W:default Strict:false Sync:true RequireContext:false TTL:none Changes:false Coordinator: ReclaimEarly:false QuotaBytes:0 Linearizable:false Restored: TTLScope: Expiries:false}"
		first = "{Name:default Generation:1 Policy:siblings Owner: R:default W:default Strict:false Sync:true RequireContext:false TTL:none Changes:false Coordinator: ReclaimEarly:false QuotaBytes:0 Linearizable:false Restored: TTLScope: Expiries:false}"
	)
	want := []string{
		"no_bucket, outcome none", "no_bucket, outcome none", carts, carts, "bucket_exists, outcome none", "bad_value, outcome none",
		"bad_bucket, outcome none", "bucket_exists, outcome none", "bad_value, outcome none", later, later, "bad_bucket, outcome none",
		"[" + later + " " + first + "]", "<nil>", "no_bucket, outcome none", "bad_bucket, outcome none", "[" + first + "]",
	}
	if diff := cmp.Diff(want, results[0]); diff != "" {
		t.Errorf("embedded node (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(results[0], results[1]); diff != "" {
		t.Errorf("(-node +client):\n%s", diff)
	}
}

// A node can drop a new bucket before its own cluster state has it.
func TestBuckets_DropFromAnyNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i, n := range c.nodes {
			name := fmt.Sprintf("made-by-%d", i)
			must.Get(n.CreateBucket(t.Context(), name, henge.BucketChange{}))(t)
			if err := c.nodes[(i+1)%3].DropBucket(t.Context(), name); err != nil {
				t.Errorf("drop %s: %v", name, err)
			}
		}
	})
}
