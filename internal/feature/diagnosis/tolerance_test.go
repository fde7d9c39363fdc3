package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestCheckSafeToStop(t *testing.T) {
	healthy := testCluster{nodes: 3}
	oneDown := testCluster{nodes: 3, down: map[int]time.Time{3: downSince}}
	cases := map[string]struct {
		cluster testCluster
		modify  func(Facts)
		stop    ring.NodeID
		want    string // part of the error, or empty if the node may stop
	}{
		"all are up":         {cluster: healthy, stop: 2},
		"it is down already": {cluster: oneDown, stop: 3},
		"it is not a member": {cluster: oneDown, stop: 9},
		"another is down":    {cluster: oneDown, stop: 2, want: "no key can be read or written"},
		"fallbacks cannot make a majority": {
			cluster: testCluster{nodes: 5, down: map[int]time.Time{3: downSince}}, stop: 2, want: "conditional writes, locks and listings fail",
		},
		"a bucket needs all replicas": {
			cluster: testCluster{nodes: 3, buckets: []Bucket{{Name: "carts", W: request.All}}}, stop: 2, want: "no key can be written",
		},
		"another has a full disk": {
			cluster: testCluster{nodes: 3, room: map[int]request.Room{3: request.RoomNone}}, stop: 2, want: "no key can be written",
		},
		"another is not ready": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[2].Status.Waiting = "shutting down" }, stop: 2, want: "no key can be read or written",
		},
		"another waits to stop": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[2].Status.StopRequestedAt = f.Now }, stop: 2, want: "no key can be read or written",
		},
		"a status is missing": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[2].Status = nil }, stop: 2, want: "the status of n3 is missing",
		},
		"a layout change": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[0].Status.Changing = true }, stop: 2, want: "layout change",
		},
		"a rebuild": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[2].Status.SetAside.Fenced = 1 }, stop: 2, want: "n3 is still rebuilding",
		},
		"the reporter was expelled": {
			cluster: healthy, modify: func(f Facts) { f.Nodes[0].Status.Expelled = true }, stop: 2, want: "cannot report",
		},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			facts := c.cluster.facts()
			if c.modify != nil {
				c.modify(facts)
			}

			err := CheckSafeToStop(facts, c.stop)
			if c.want == "" && err != nil {
				t.Errorf("got %v, want nil", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
