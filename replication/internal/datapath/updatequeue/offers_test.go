//go:build long

package updatequeue

import (
	"testing"

	"github.com/hengedb/henge/replication/internal/message"
)

// An origin holds one offer at a time, which only the same copy of the update can replace or retract.
func TestUpdate_OriginHoldsOneOffer(t *testing.T) {
	var pending PendingUpdates
	pending.Add(t.Context(), "u")
	for i, step := range []struct {
		offer message.Offer
		want  bool
	}{
		{message.Offer{Update: "other", Copy: 1}, false},
		{message.Offer{Update: "u", Copy: 1, Batch: "a"}, true},
		{message.Offer{Update: "u", Copy: 2, Batch: "b"}, false},
		{message.Offer{Update: "u", Copy: 2, Retract: true}, false},
		{message.Offer{Update: "u", Copy: 2, Batch: "b"}, false},
		{message.Offer{Update: "u", Copy: 1, Batch: "c"}, true},
		{message.Offer{Update: "u", Copy: 1, Retract: true}, false},
		{message.Offer{Update: "u", Copy: 2, Batch: "d"}, true},
	} {
		if got := pending.accept(step.offer); got != step.want {
			t.Errorf("step %d: accept(%+v) = %t", i, step.offer, got)
		}
	}

	if p := pending.Remove("u"); p.Offer.Batch != "d" {
		t.Errorf("the final offer is %+v", p.Offer)
	}
	if pending.accept(message.Offer{Update: "u", Copy: 2}) {
		t.Error("an offer was accepted after the response to the client")
	}
}
