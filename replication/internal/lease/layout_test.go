package lease

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// A grantor waits only for a lease whose partition has a new layout entry, or one that it may have forgotten in a restart.
func TestGrantor_AwaitOutdated(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.mustAcquireLease()
		state := f.grantorNode.ClusterState().Clone()
		state.Version++
		expectWait := func(when string, want time.Duration) {
			t.Helper()
			began := time.Now()
			must.Do(t, f.grantor.AwaitOutdated(t.Context(), state))
			if waited := time.Since(began); waited != want {
				t.Errorf("%s: waited %v, want %v", when, waited, want)
			}
		}

		expectWait("with the same entry", 0)
		state.Layout[f.partition].Changed = state.Version
		expectWait("with a new entry", GrantDuration)
		expectWait("after the lease", 0)
		f.grantor = NewGrantor(f.grantorNode.Store, f.grantorNode.ClusterState, clock.System{}, runNow)
		expectWait("after a restart", GrantDuration)
	})
}
