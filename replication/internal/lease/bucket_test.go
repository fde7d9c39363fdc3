package lease

import (
	"testing"

	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
)

// setCoordinator installs, on the given nodes, a cluster state in which the default bucket has the given setting.
func (f *fixture) setCoordinator(setting string, nodes ...*testcluster.Node) {
	next := f.cluster.Next(func(next *ring.State) {
		next.Version = max(f.holderNode.ClusterState().Version, f.grantorNode.ClusterState().Version) + 1
		next.Buckets[0].Coordinator = setting
	})
	for _, n := range nodes {
		n.Install(next)
	}
}

// acquireLeaseForOtherBucket makes the holder request a lease by reading a bucket that leases cover.
func (f *fixture) acquireLeaseForOtherBucket() {
	f.t.Helper()
	for range getsPerRequest + 1 {
		if f.holder.ValidGrantors(f.holderNode.ClusterState(), f.partition, "other", []ring.NodeID{f.grantorNode.ID}, 1) != nil {
			return
		}
	}
	f.t.Fatal("no lease although the replicas are in sync")
}

// A write to a bucket with its own coordinators skips the wait for a lease only if the holder cannot use that lease
// for the bucket, whichever node learns of a change of the setting first.
func TestLease_CoordinatorSetting(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.mustAcquireLease()
		f.setCoordinator("zone:a", f.grantorNode)
		if !f.hasLease() || f.timeAck(f.thirdNode) == 0 {
			t.Error("a write did not wait for a holder that does not know the setting yet")
		}
	})
	withFixture(t, func(t *testing.T, f *fixture) {
		f.setCoordinator("zone:a", f.holderNode, f.grantorNode)
		f.acquireLeaseForOtherBucket()
		if f.hasLease() || f.timeAck(f.thirdNode) != 0 {
			t.Error("the lease covers a bucket with its own coordinators")
		}
		f.setCoordinator("", f.holderNode)
		if f.hasLease() {
			t.Error("the holder uses a lease for a bucket whose writes the grantor does not delay")
		}
	})
}
