package causal

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
)

func expiringValue(policy Policy) *Object {
	return (*Object)(nil).Put(Write{
		Dot: Dot{Actor: 1, Counter: 1}, Stamp: 1, Op: OpID{1}, Policy: policy, Generation: 1, Expiry: 1000, ContentType: "text/plain", Value: []byte("value"),
	})
}

// A reclaimed copy wins against the expired value and loses against its renewal, whether or not either is stripped.
func TestReclaimed_Join(t *testing.T) {
	value := expiringValue(LWW)
	reclaimed, renewed := value.Reclaimed(), value.Renew(500)
	for _, r := range []*Object{reclaimed, reclaimed.Strip(), value.Strip().Reclaimed()} {
		for _, v := range []*Object{value, value.Strip()} {
			if !Join(v, r).Siblings[0].Tombstone || !Join(r, v).Siblings[0].Tombstone {
				t.Errorf("joining %+v restored the value of %+v", v.Siblings, r.Siblings)
			}
		}
		if Join(r, renewed) != renewed || Join(renewed, r) != renewed {
			t.Errorf("%+v won against a renewal", r.Siblings)
		}
	}
	if live := reclaimed.Live(0); len(live) != 0 {
		t.Errorf("a clock that is behind shows %+v", live)
	}
}

// Join stays a semilattice over any mix of writes, renewals and reclaimed copies.
func TestReclaimed_IsSemilattice(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		policy := rapid.SampledFrom([]Policy{Siblings, LWW}).Draw(t, "policy")
		pool := []*Object{expiringValue(policy)}
		draw := func() *Object { return pool[rapid.IntRange(0, len(pool)-1).Draw(t, "object")] }
		for actor := range Actor(8) {
			o, expiry := draw(), rapid.Int64Range(1, 3).Draw(t, "expiry")
			switch step := rapid.IntRange(0, 3).Draw(t, "step"); {
			case step == 0:
				o = o.Put(Write{Dot: Dot{Actor: actor + 2, Counter: 1}, Stamp: o.MaxStamp() + 1, Generation: 1, Expiry: expiry, Value: []byte("v")})
			case step == 1:
				o = Join(o, draw())
			case step == 2 && o.Revision() != (Revision{}):
				o = o.Renew(expiry)
			default:
				o = o.Reclaimed()
			}
			pool = append(pool, o)
		}
		a, b, c := draw(), draw(), draw()
		if !Join(a, b).sameState(Join(b, a)) || !Join(Join(a, b), c).sameState(Join(a, Join(b, c))) || !Join(a, cloneObject(a)).sameState(a) {
			t.Fatalf("not a semilattice: %+v, %+v, %+v", a, b, c)
		}
	})
}
