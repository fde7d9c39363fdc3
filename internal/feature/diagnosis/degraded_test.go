package diagnosis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestVerdict_SlowDisk(t *testing.T) {
	for name, c := range map[string]struct {
		millis [3]int
		want   []ring.NodeID
	}{
		"idle":                     {[3]int{0, 0, 0}, nil},
		"hard disks":               {[3]int{25, 30, 45}, nil},
		"fast, though not equally": {[3]int{1, 1, 15}, nil},
		"one is slow":              {[3]int{1, 2, 50}, []ring.NodeID{3}},
		"two are slow":             {[3]int{50, 2, 60}, []ring.NodeID{1, 3}},
		"all are too slow":         {[3]int{300, 300, 300}, []ring.NodeID{1, 2, 3}},
	} {
		f := testCluster{nodes: 3}.facts()
		for i, ms := range c.millis {
			f.Nodes[i].Status.DiskLatency = time.Duration(ms) * time.Millisecond
		}
		v := Diagnose(f)
		var got []ring.NodeID
		for _, d := range v.Degraded {
			got = append(got, d.Node)
		}
		if !slices.Equal(got, c.want) || strings.Contains(v.Why, "Any node may be switched off") != (c.want == nil) {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// A slow node measures its peers as slow, and the failure detector marks it down now and then.
func TestVerdict_SlowNodeIsNotDownAndCannotAccuseOthers(t *testing.T) {
	f := testCluster{nodes: 3, down: map[int]time.Time{3: downSince}}.facts()
	f.Nodes[0].Status.Links = []request.Link{{Node: 2}, {Node: 3, Slow: time.Second}}
	f.Nodes[1].Status.Links = []request.Link{{Node: 1}, {Node: 3, Slow: time.Second}}
	for _, own := range []*request.Status{nil, {Links: []request.Link{{Node: 1, Slow: time.Second}, {Node: 2, Slow: time.Second}}}} {
		f.Nodes[2].Status = own
		v := Diagnose(f)
		if len(v.Degraded) != 1 || len(v.Todo) != 1 || !strings.HasPrefix(v.Why, "n3 is slow: its peers wait up to 1000 ms") {
			t.Errorf("%+v", v)
		}
	}
}

// Overloaded nodes share one sentence and one remedy. A peer that has one of them as down does not make it an outage
// or a broken link.
func TestVerdict_Overloaded(t *testing.T) {
	f := testCluster{nodes: 3, down: map[int]time.Time{3: downSince}}.facts()
	f.Nodes[1].Status.Overload = &request.Overload{Queued: 30, Rejected: 5}
	f.Nodes[2].Status = &request.Status{Overload: &request.Overload{Queued: 12}}

	v := Diagnose(f)
	const want = "n2 and n3 are overloaded: in the last 20 seconds, up to 42 requests were queued and 5 were rejected. "
	if len(v.Degraded) != 2 || len(v.Todo) != 1 || !strings.HasPrefix(v.Why, want) || strings.Contains(v.Why, ". .") {
		t.Errorf("%+v", v)
	}
}
