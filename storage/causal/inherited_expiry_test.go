package causal

import (
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A merge gives an update the latest renewal of the expiry that it has copied, and no other.
func TestJoin_UpdateKeepsRenewal(t *testing.T) {
	write := func(o *Object, actor Actor, expiry int64, inherits bool) *Object {
		stamp := o.MaxStamp() + Stamp(actor)
		return o.Put(Write{Dot: Dot{actor, uint64(stamp)}, Stamp: stamp, Op: OpID{byte(stamp)}, Policy: LWW, Expiry: expiry, InheritsExpiry: inherits})
	}
	update := func(o *Object, actor Actor) *Object { return write(o, actor, o.Siblings[0].Expiry, true) }
	x := write(nil, 1, 10, false)

	for name, tc := range map[string]struct {
		renewed, winner *Object
		want            int64
	}{
		"longer":                       {x.RenewAt(60, 5), update(x, 2), 60},
		"shorter":                      {x.RenewAt(7, 5), update(x, 2), 7},
		"never":                        {x.RenewAt(0, 5), update(x, 2), 0},
		"two updates":                  {x.RenewAt(60, 5), update(update(x, 2), 3), 60},
		"renewal of a rival":           {update(x, 2).RenewAt(60, 5), update(x, 3), 60},
		"inherited by a rival":         {update(x.RenewAt(60, 5), 2), update(x, 3), 60},
		"update has a later renewal":   {x.RenewAt(60, 5), update(x.RenewAt(30, 6), 2), 30},
		"update is renewed later":      {x.RenewAt(60, 5), update(x, 2).RenewAt(30, 6), 30},
		"renewed again by a slow node": {x.RenewAt(60, 5), update(x.RenewAt(60, 5), 2).RenewAt(30, 4), 30},
		"put":                          {x.RenewAt(60, 5), write(x, 2, 10, false), 10},
		"update of a put":              {x.RenewAt(60, 5), update(write(x, 2, 10, false), 3), 10},
		"reclaimed":                    {x.RenewAt(60, 5), update(x, 2).Reclaimed(), 10},
	} {
		winner := must.Get(Decode(tc.winner.Append(nil)))(t)
		merged := Join(tc.renewed, winner)
		if s := merged.Siblings[0]; s.Expiry != tc.want || s.Dot != winner.Siblings[0].Dot {
			t.Errorf("%s: got %+v, want the winner with the expiry %d", name, s, tc.want)
		}
		if !Join(winner, tc.renewed).sameState(merged) || Join(merged, winner) != merged || Join(merged, tc.renewed) != merged {
			t.Errorf("%s: the result depends on the order of the merges", name)
		}
	}
}
