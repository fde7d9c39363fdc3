package backup

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A linearizable bucket can be restored although its numeric quorums are a minority of the target's replicas.
func TestRestore_LinearizableWithMoreReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0, 0, 0), t.TempDir()
		c.create(t, "b", wire.BucketChange{Linearizable: new(true)})
		c.put(t, "b", "k", "v")
		mustBackup(t, c, dir)

		// Record the settings of a cluster with one replica.
		d := must.Get(openDirectory(t.Context(), localStore(dir), WriteLock))(t)
		settings := &d.Buckets["b"].Files[0].Settings
		settings.R, settings.W = "1", "1"
		must.Do(t, d.save(t.Context()))
		must.Do(t, d.Close())

		wantRestored(t, c, dir, "b", map[string]string{"k": "v"})
	})
}

// The restore that a policy conflict suggests keeps --ignore-policy, and must not pass for the catch-up that has failed.
func TestCatchUp_PolicyRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "b", wire.BucketChange{Linearizable: new(true)})
		c.create(t, "copy", wire.BucketChange{})
		point := mustBackup(t, c, dir).point.Began

		_, err := restoreCopy(t, c, dir, point, point)
		wantContains(t, fmt.Sprint(err), "--as copy --ignore-policy", "repeat this catch-up")
	})
}
