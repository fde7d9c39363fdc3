package document

import (
	"fmt"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// A cart that never rests keeps 128 removal markers. Only retried writes add to that, up to 1,024 more, and a trim drops
// none of them. These are the bounds that the manual states.
func TestMarkers_OfBusyCartAreBounded(t *testing.T) {
	const edits, plainMarkers, pinnedMarkers = 1300, 128, 1024
	for isRetried, want := range map[bool]int{false: plainMarkers, true: plainMarkers + pinnedMarkers} {
		r := newReplica(1)
		for i := range edits {
			must(t, r.update(t, fmt.Sprintf(`{"set":{"lines/%d":1},"drop":["lines/%d"]}`, i+1, i)))
			*r.clock += causal.Stamp(1 << 16) // a millisecond

			// A trim has dropped the earlier pins, whose markers stay.
			r.o = r.o.Without(causal.Records{Pins: r.o.Pins})
			if isRetried {
				r.o = r.o.Pin(r.o.Ops[0].Op, 0)
			}
		}

		if markers := r.o.Context.Len() - len(r.o.Context.Dots()); markers != want {
			t.Errorf("with retries = %t, the cart has %d markers after %d edits, want %d", isRetried, markers, edits, want)
		}
	}
}
