package client_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Concurrent updates of one key take turns, so that few merges are wasted.
func TestUpdate_TakesTurns(t *testing.T) {
	inBubble(func(t *testing.T) {
		const clients, updatesEach = 8, 10
		b := dialInBubble(t, openNode(t).Handler()).Bucket("default")
		var merges atomic.Int64
		appendByte := func(siblings []request.Sibling) ([]byte, error) {
			merges.Add(1)
			time.Sleep(time.Millisecond)
			return append(request.Value{Siblings: siblings}.Latest(), 'x'), nil
		}

		var wg sync.WaitGroup
		for range clients {
			wg.Go(func() {
				for range updatesEach {
					must.Get(b.Update(t.Context(), "k", appendByte))(t)
				}
			})
		}
		wg.Wait()

		wantSingle(t, b, strings.Repeat("x", clients*updatesEach))
		if merges.Load() > 2*clients*updatesEach {
			t.Errorf("%d updates took %d merges", clients*updatesEach, merges.Load())
		}
	})(t)
}
