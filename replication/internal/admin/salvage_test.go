//go:build long

package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

func TestSalvage_IsKnownToReplicas(t *testing.T) {
	dot := causal.Dot{Actor: 1, Counter: 1}
	put := func(o *causal.Object, policy causal.Policy, versionDot causal.Dot, stamp causal.Stamp, op byte) *causal.Object {
		return o.Put(causal.Write{Dot: versionDot, Stamp: stamp, Policy: policy, Op: causal.OpID{op}, Seen: &causal.Seen{}})
	}
	mine := func(policy causal.Policy) quarantinedValue {
		return quarantinedValue{policy: policy, sibling: put(nil, policy, dot, 5, 1).Siblings[0]}
	}
	other := causal.Dot{Actor: 2, Counter: 1}
	for name, tc := range map[string]struct {
		object *causal.Object
		policy causal.Policy
		want   bool
	}{
		"no object":           {nil, causal.Siblings, false},
		"same version":        {put(nil, causal.Siblings, dot, 5, 1), causal.Siblings, true},
		"concurrent version":  {put(nil, causal.Siblings, other, 9, 2), causal.Siblings, false},
		"same operation":      {put(nil, causal.Siblings, other, 9, 1), causal.Siblings, true},
		"already restored":    {put(nil, causal.Siblings, other, 9, 7), causal.Siblings, true},
		"later LWW version":   {put(nil, causal.LWW, other, 9, 2), causal.LWW, true},
		"earlier LWW version": {put(nil, causal.LWW, other, 3, 2), causal.LWW, false},
		"one of two siblings": {put(put(nil, causal.Siblings, dot, 5, 1), causal.Siblings, other, 9, 2), causal.Siblings, true},
	} {
		if got := isKnownToReplicas(tc.object, mine(tc.policy), causal.OpID{7}); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}

// A restored value replaces what the replicas store only in a linearizable bucket, which cannot keep both.
func TestSalvage_RestoreContext(t *testing.T) {
	dot := causal.Dot{Actor: 1, Counter: 1}
	v := quarantinedValue{current: (*causal.Object)(nil).Put(causal.Write{Dot: dot, Stamp: 1, Policy: causal.LWW})}
	for _, v.bucket.Linearizable = range []bool{false, true} {
		if got := v.restoreContext().Context.Covers(dot); got != v.bucket.Linearizable {
			t.Errorf("linearizable: %v: the context covers the stored version: %v", v.bucket.Linearizable, got)
		}
	}
}

func TestSalvage_CursorRoundTrip(t *testing.T) {
	for _, at := range []storage.QuarantineCursor{{Key: storage.Key{Bucket: "b", Key: "\xff"}}, {Hint: true, Key: storage.Key{Bucket: "b", Key: "k"}}} {
		if got, err := decodeSalvageCursor(encodeSalvageCursor(at)); err != nil || got != at {
			t.Errorf("%+v round-trips as %+v, %v", at, got, err)
		}
	}
	for _, text := range []string{"o", "o.", "x." + strings.TrimPrefix(encodeSalvageCursor(storage.QuarantineCursor{Key: storage.Key{Bucket: "b", Key: "k"}}), "o."), "."} {
		if _, err := decodeSalvageCursor(text); !errors.Is(err, request.ErrBadValue) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
