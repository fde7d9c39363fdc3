//go:build long

package read

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// A read rejects a response whose values were stripped, unless it requested none.
func TestGet_RejectsResponseWithoutValues(t *testing.T) {
	body := (&message.ReadResponse{Object: testcluster.Object(testcluster.Write(1, 1, "v")).Strip()}).Encode()
	for noValue, want := range map[bool]error{false: message.ErrMalformed, true: nil} {
		q := Request{Options: request.ReadOptions{NoValue: noValue}}
		if _, err := q.decodeResponse(body); !errors.Is(err, want) {
			t.Errorf("response without values for NoValue=%v: %v", noValue, err)
		}
	}
}

// A partition that is quarantined after a get has checked its lease and read its copy does not serve that get locally.
func TestLease_QuarantinedDuringGet(t *testing.T) {
	c := testcluster.New(t, testcluster.Options{Nodes: 3})
	rp := &Path{Node: &datapath.Node{Peers: peers.New(peers.Options{Store: c.Nodes[0].Store, Clock: clock.System{}})}}
	q := &Request{Placement: placement.List{IsReplica: true}, Params: placement.Params{Quorum: 2}, grantors: c.IDs(1)}
	if !rp.canServeLocally(q) {
		t.Fatal("the lease does not complete the read quorum")
	}

	c.Nodes[0].SetQuarantined(true)
	if rp.canServeLocally(q) {
		t.Error("a quarantined copy completes the read quorum")
	}
}
