package output

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestGCNotes_OneLinePerReason(t *testing.T) {
	var s Status
	for id := range ring.NodeID(9) {
		s.Views = append(s.Views, viewOf(&request.Status{Node: id + 1, Name: fmt.Sprint("n", int(id+1)), Deletes: &request.Deletes{Waiting: []string{"n10 is unreachable"}}}))
	}
	want := []string{"garbage collection is blocked on n1, n2, n3, n4 and 5 others: n10 is unreachable (henge status --deletes)"}
	if got := s.gcNotes(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
