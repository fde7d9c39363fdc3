package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// oneLeft answers for a node of three whose others are down.
func oneLeft(t *testing.T) shell {
	t.Helper()
	name := ring.Name{Version: 3}
	status := request.Status{Node: 1, Name: "n1", Cluster: "c1", Document: name, Ready: true, Replicas: 3, Parts: 8, Buckets: []string{"default"}}
	layout := request.Layout{Cluster: "c1", Document: name, Partitions: 8, Replicas: slices.Repeat([][]int{{0, 1, 2}}, 8)}
	for i, health := range []string{"up", "down", "down"} {
		id, name := ring.NodeID(i+1), fmt.Sprintf("n%d", i+1) //nolint:gosec // few
		status.Members = append(status.Members, request.MemberStatus{ID: id, Name: name, Health: health, Reason: "stopped answering"})
		layout.Nodes = append(layout.Nodes, request.LayoutNode{ID: id, Name: name, Up: health == "up"})
	}
	answers := map[string]any{
		wire.Cluster: status, wire.Layout: layout, wire.ClusterSettings: wire.SettingsOf(ring.Settings{}),
		wire.AllBuckets: wire.Buckets{Buckets: []wire.Bucket{wire.BucketOf(ring.Bucket{Name: "default"})}},
	}
	return serving(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(wire.ClusterID, "c1")
		answer, known := answers[r.URL.Path]
		if !known { // as a node of an earlier release, which has no verdict
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			answer = map[string]any{"code": "no_route", "status": http.StatusNotFound}
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
}

// The table of henge status shows addresses so.
func TestAnAddressWithoutASchemeServesAsAURL(t *testing.T) {
	s := node(t)
	address := strings.TrimPrefix(s.url, "http://")
	s.sh(exit.OK, "bench", "--url", address, "--target", "http", "--workload", "load", "--keys", "5")
	named := target{urls: []string{address}}
	if got := named.urlOf(request.MemberStatus{HTTP: "n2:7420"}); got != "http://n2:7420" {
		t.Errorf("another member is asked at %q", got)
	}
}

func TestStatusTellsTheVerdictByItsExitCode(t *testing.T) {
	s := node(t)
	s.sh(exit.OK, "status", "--check")
	gone := httptest.NewServer(http.NotFoundHandler())
	gone.Close()
	s.sh(exit.Unavailable, "status", "--check", "--url", gone.URL)
	s = oneLeft(t)
	const verdict = "No key can be read or written: n2 and n3 are down."
	for code, args := range map[exit.Code][]string{exit.OK: {"status"}, exit.Quorum: {"status", "--check"}} {
		if out := s.sh(code, args...).out; !strings.HasPrefix(out, verdict+"\n") {
			t.Errorf("henge %s begins with\n%s\nwant %s", strings.Join(args, " "), out, verdict)
		}
	}
	var told struct {
		Verdict string
		All     *bool `json:"all_served"`
		Nodes   []json.RawMessage
	}
	if s.json(&told, "status"); told.Verdict != verdict || told.All == nil || *told.All || len(told.Nodes) != 1 {
		t.Errorf("the document reads %+v", told)
	}
}
