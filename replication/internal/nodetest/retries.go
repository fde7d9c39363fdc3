package nodetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// ForgetKey removes a key from one replica, as if it had missed all writes.
func (n *Node) ForgetKey(t *testing.T, key storage.Key) {
	t.Helper()
	must.Get(n.Store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
		tx.SetObject(nil)
		return nil
	}))(t)
	Settle()
}

// The values that the tests of retries write.
const (
	RetriedValue = `{"x":1}`     // by PutRetried
	LaterValue   = `{"later":1}` // last, by Overwrite
)

// The options of two attempts of one write.
var (
	FirstAttempt = request.WriteOptions{OpID: "x"}
	RetryAttempt = request.WriteOptions{OpID: "x", RetryAge: time.Millisecond}
)

// RunWithEachBucket runs f in a cluster of three nodes for every kind of bucket.
func RunWithEachBucket(t *testing.T, f func(t *testing.T, c *Cluster, key storage.Key, p []*Node)) {
	RunWithUpdates(t, 3, f)
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyMerge} {
		t.Run(policy, func(t *testing.T) { RunWithLatency(t, 3, policy, f) })
	}
}

// PutRetried puts RetriedValue.
func (n *Node) PutRetried(t *testing.T, key storage.Key, o request.WriteOptions) error {
	_, err := n.Put(t.Context(), key.Bucket, key.Key, []byte(RetriedValue), o)
	return err
}

// Overwrite replaces the value the given number of times, and leaves LaterValue.
func (n *Node) Overwrite(t *testing.T, key storage.Key, times int) {
	t.Helper()
	for i := range times {
		must.Get(n.Put(t.Context(), key.Bucket, key.Key, fmt.Appendf(nil, `{"later":%d}`, times-i), request.WriteOptions{}))(t)
	}
}

// AttemptWithin returns the options of a first attempt that expires after the given time.
func (n *Node) AttemptWithin(window time.Duration) request.WriteOptions {
	return request.WriteOptions{OpID: "x", Attempt: request.Attempt{Deadline: n.Now().Add(window).UnixMilli()}}
}
