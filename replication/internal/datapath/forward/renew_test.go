package forward_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/forward"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

func TestRenew_Errors(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyMerge} {
		nodetest.RunWithBucket(t, policy, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			if _, err := p[0].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Hour}); !errors.Is(err, request.ErrPolicy) {
				t.Errorf("in a bucket of policy %s: %v", policy, err)
			}
		})
	}
	// This is the reply of a release without renewals.
	raw := must.Get(message.Reply{Err: fmt.Errorf("%w: verb %q", message.ErrMalformed, datapath.OpRenew)}.Encode(message.JSON))(t)
	resp, err := message.DecodeReply(raw)
	if err != nil || !forward.IsUnsupportedOp(resp.Err, 2) {
		t.Errorf("reply of a node without renewals: %v, %v", resp.Err, err)
	}
}

// If the key's coordinator runs a release without renewals, any replica can renew the value instead.
func TestRenew_CoordinatorWithoutSupport(t *testing.T) {
	nodetest.RunAt(t, ring.FirstLevel, 4, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicyLWW}))(t)
		time.Sleep(time.Second)
		must.Get(c.Nodes[0].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All}))(t)
		renewed := 0
		for i, n := range c.Nodes {
			o := request.WriteOptions{TTL: time.Duration(i+1) * time.Hour}
			slot := must.Get(n.Router.Admit(t.Context(), "b", &o.Timeout))(t)
			w := must.Get(n.Writes.Begin(t.Context(), slot, datapath.OpRenew, storage.Key{Bucket: "b", Key: "k"}, nil, o))(t)
			_, err := n.Router.RenewLocally(t.Context(), w, errors.New("malformed"))
			slot.Release()
			if err != nil && !errors.Is(err, request.ErrLevel) {
				t.Errorf("%s: %v", n.Host, err)
			}
			if _, left := n.ValueAndTTL(t, "b", "k"); err == nil && left != o.TTL {
				t.Errorf("after a renewal at %s, the TTL is %v", n.Host, left)
			}
			renewed += datapath.BoolToInt(err == nil)
		}
		if renewed != 3 {
			t.Errorf("%d nodes renewed the value, want the three that hold it", renewed)
		}
	})
}

// Once all nodes support renewals, a coordinator's internal error is not mistaken for an older release.
func TestRenew_InternalErrorIsReturned(t *testing.T) {
	err := errors.New("disk failed")
	for level, want := range map[int]bool{2: true, 3: false, ring.Level: false} {
		if got := forward.IsUnsupportedOp(err, level); got != want {
			t.Errorf("at format level %d, isUnsupportedOp is %t", level, got)
		}
	}
}
