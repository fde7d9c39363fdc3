//go:build long

package admin

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/ring"
)

func TestDescribeChanges_MembersAndRebalance(t *testing.T) {
	member := func(id ring.NodeID, name string) ring.Member {
		return ring.Member{ID: id, Name: name, Weight: 100, RPC: name + ":1"}
	}
	before, after := firstState(t, member(1, "a"), member(2, "b")), firstState(t, member(1, "a"), member(3, "c"), member(4, "d"))
	after.Change = &ring.Change{}
	for _, tc := range []struct {
		from, to *ring.State
		want     []string
	}{
		{before, before, nil},
		{before, after, []string{"Joined the cluster: c and d.", "Left the cluster: b.", "A rebalance started."}},
		{after, before, []string{"Joined the cluster: b.", "Left the cluster: c and d.", "The rebalance ended."}},
	} {
		if got := describeChanges(tc.from, tc.to); !slices.Equal(got, tc.want) {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}

// A member's cached history survives its failure and its restart, without duplicates and within the bound.
func TestExtend_KeepsEarlierEntries(t *testing.T) {
	for name, tc := range map[string]struct{ fresh, want []int64 }{
		"no response":  {nil, []int64{1, 2, 3}},
		"overlap":      {[]int64{2, 3, 4}, []int64{1, 2, 3, 4}},
		"restart":      {[]int64{7}, []int64{1, 2, 3, 7}},
		"at the bound": {[]int64{7, 8}, []int64{2, 3, 7, 8}},
	} {
		if got := extend(4, []int64{1, 2, 3}, tc.fresh, func(s int64) time.Time { return time.Unix(s, 0) }); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
