package changefeed

import (
	"testing"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// A consumer that has missed the renewal which ended a linearizable value receives its tombstone, and only once.
func TestDeliveredSet_ExpiredLinearizableValue(t *testing.T) {
	object := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.LWW})
	value := &event{key: "k", seen: object.Context}
	tombstone := &event{key: "k", seen: object.Context, isLinearizableDelete: true}

	if !stateOf(value, time.Time{}).includes(value) || stateOf(value, time.Time{}).includes(tombstone) {
		t.Fatal("after the value, only the value must count as a duplicate")
	}

	if !stateOf(tombstone, time.Time{}).includes(tombstone) {
		t.Error("the tombstone would be sent twice")
	}
}
