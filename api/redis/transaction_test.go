package redis

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
)

// The timeout counts from MULTI, so further commands do not extend it, and frees the queue without the client.
func TestTransaction_Timeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var held int64
		node, budget := admission.NewMemoryBudget(1<<20, func(by int64) { held += by }), newInputBudget(1<<20)
		tx := newTransaction(budget, "b")
		for range 2 {
			r := budget.newReservation(node.Share(), nil)
			must.Do(t, r.grow(t.Context(), 1000))
			tx.add(&invocation{argsMem: r}, 1000)
			if _, aborted := tx.state(); aborted != nil {
				t.Fatalf("aborted early: %v", aborted)
			}
			time.Sleep(transactionTimeout * 2 / 3)
		}
		_, aborted := tx.state()
		if !strings.Contains(fmt.Sprint(aborted), "no EXEC within 60 seconds") || held != 0 || len(budget.holders) != 0 {
			t.Errorf("after the timeout: error %v, %d bytes held, %d holders", aborted, held, len(budget.holders))
		}
	})
}

// Neither a running command nor an upload of similar size is preempted.
func TestInputBudget_SparesPinnedAndSimilar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := newInputBudget(1500)
		reserve := func(size int64) (*reservation, error) {
			r := budget.newReservation(nil, func() { t.Errorf("a holder of %d bytes was preempted", size) })
			return r, r.grow(t.Context(), size)
		}
		must.Get(reserve(500))(t).pin()
		must.Get(reserve(250))(t)
		if _, err := reserve(200); !errors.Is(err, request.ErrOverload) {
			t.Errorf("got %v, want ErrOverload", err)
		}
	})
}
