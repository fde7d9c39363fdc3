//go:build long

package write

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// While another update keeps the turn, a read with an age is told to repeat itself, and any other proceeds out of turn.
func TestTurns_WaitTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := Turns{clock: clock.System{}}
		q := new(read.Request)
		q.Params.Timeout = request.DefaultTimeout
		turns.ObserveConflict(q.Key)
		must.Do(t, turns.Await(t.Context(), q, 0))
		defer turns.Extend(q.Key)()

		for age, want := range map[time.Duration]error{0: nil, time.Millisecond: request.ErrContended} {
			q.Options.UpdateAge = age
			if err := turns.Await(t.Context(), q, 0); !errors.Is(err, want) {
				t.Errorf("read with the age %v: got %v, want %v", age, err, want)
			}
		}
	})
}
