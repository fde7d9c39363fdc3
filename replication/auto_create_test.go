package replication

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// A node that is proposing its own buckets includes those pending on other nodes, and forgets them once they exist.
func TestBucketCreator_IncludesRemoteBuckets(t *testing.T) {
	state := must.Get(ring.First(ring.FirstOptions{
		Cluster: strings.Repeat("a", 32), Secret: make([]byte, 32), Partitions: 8, Replicas: 3,
		Members: []ring.Member{{ID: 1, Name: "n0", Weight: 100, RPC: "n0:1"}}, Levels: map[ring.NodeID]int{1: ring.Level},
	}))(t)
	b := &bucketCreator{}
	b.AddRemote([]string{"early"})
	b.pending, b.proposing = map[string]*pendingBucket{"ours": {done: make(chan struct{})}}, true
	b.AddRemote([]string{"theirs", "not a name", "default"})
	next := must.Get(b.addPending(state))(t)
	for name, want := range map[string]bool{"ours": true, "theirs": true, "early": false, "not a name": false} {
		if _, is := next.Bucket(name); is != want {
			t.Errorf("bucket %q exists: %v, want %v", name, is, want)
		}
	}
	bucket := b.pending["ours"]
	b.onNewState(next)
	select {
	case <-bucket.done:
	default:
		t.Error("the request waiting for the new bucket was not woken")
	}
	if again, err := b.addPending(next); again != nil || err != nil || len(b.remote) != 0 {
		t.Errorf("remote buckets still pending: %v; next edit: %v, %v; want none", b.remote, again, err)
	}
}
