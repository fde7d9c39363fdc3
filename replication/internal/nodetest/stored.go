package nodetest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// StoredValues returns the values in the node's own copy of a key, or "" if it has none.
func (n *Node) StoredValues(t *testing.T, key string) string {
	t.Helper()
	o := must.Get(n.Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
	return JoinValues(o)
}

// StoredHint returns the node's hint for a key in the default bucket, or nil.
func (n *Node) StoredHint(t *testing.T, key string) *storage.Hint {
	t.Helper()
	return must.Get(n.Store.ReadHint(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
}

// JoinValues lists the siblings, except for the copy that a put adds beside its first version. Whether it needs one
// depends on a race between the put and the replication of its predecessor.
func JoinValues(o *causal.Object) string {
	if o == nil {
		return ""
	}
	var all []string
	for i := range o.Siblings {
		if o.Siblings[i].Tombstone {
			all = append(all, "†")
			continue
		}

		isOriginal := func(s causal.Sibling) bool { return s.Op == o.Siblings[i].Op && s.Stamp == o.Siblings[i].CopyOf }
		if o.Siblings[i].CopyOf == 0 || !slices.ContainsFunc(o.Siblings, isOriginal) {
			all = append(all, string(o.Siblings[i].Value))
		}
	}
	slices.Sort(all)
	return strings.Join(all, "+")
}

// StoreVersion writes a value directly to the given nodes, as if the others had missed it.
func StoreVersion(t *testing.T, key, value string, actor causal.Actor, nodes ...*Node) {
	t.Helper()
	bucket, _ := nodes[0].Agent.ClusterState().Bucket("default")
	var none *causal.Object
	object := none.Put(causal.Write{
		Dot: causal.Dot{Actor: actor, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte(value),
	})
	for _, n := range nodes {
		must.Get(n.Replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, object, storage.KindJoin))(t)
	}
}

// DropLocalCopy removes a key from one replica, as disk corruption might.
func DropLocalCopy(t *testing.T, n *Node, key string) {
	t.Helper()
	must.Get(n.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
		tx.SetObject((*causal.Object)(nil))
		return nil
	}))(t)
}

// SampleObject returns an object of the default bucket.
func SampleObject(state *ring.State) *causal.Object {
	bucket, _ := state.Bucket("default")
	var none *causal.Object
	return none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte("x")})
}

// MissWrite runs a write while p[0] is cut off, and then lets p[0] reach p[2] but not p[1], which has the hint.
func (c *Cluster) MissWrite(p []*Node, write func()) {
	c.SplitNetwork(p[:1], p[1:])
	write()

	c.Reconnect(p[0], p[2])
	for !p[0].Health.Up(p[2].Self) || !p[2].Health.Up(p[0].Self) {
		time.Sleep(time.Millisecond)
	}
}

// storedOrQuarantined is StoredValues, except that it returns "quarantined" if the partition is quarantined.
func (n *Node) storedOrQuarantined(t *testing.T, key string) string {
	t.Helper()
	o, err := n.Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key})
	if err != nil {
		return "quarantined"
	}
	return JoinValues(o)
}

// CountPins returns the number of pins in the node's own object of a key.
func (n *Node) CountPins(t *testing.T, key storage.Key) int {
	t.Helper()
	object, _, err := n.Replica.ReadLocal(t.Context(), key, true)
	must.Do(t, err)
	return object.CountPins()
}
