package replication

import (
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// An origin that does not respond to its offer leaves the key's other updates most of their timeout.
func TestUpdate_SilentOriginDoesNotBlockKey(t *testing.T) {
	inUpdateCluster(t, 4, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		offer := p[0].machine.Hold(message.MethodOffer)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer offer.Release()
		wg.Go(func() { _, _ = p[3].update(t.Context(), key, "add first") })
		offer.Await()

		began := time.Now()
		if _, err := p[0].update(t.Context(), key, "add second"); err != nil || time.Since(began) > request.DefaultTimeout/2 {
			t.Errorf("the next update returned %v after %v", err, time.Since(began))
		}
	})
}
