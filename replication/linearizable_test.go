package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

var (
	linearizableBucket = ring.Bucket{Name: "b", Policy: ring.PolicyLWW, Strict: true, Linearizable: true}
	registerKey        = storage.Key{Bucket: "b", Key: "k"}
)

// inLinearizableCluster runs f on a cluster with a linearizable bucket. p has the primaries of registerKey in
// preference order.
func inLinearizableCluster(t *testing.T, size int, f func(t *testing.T, c *cluster, p []*testNode)) {
	t.Helper()
	inLinearizableClusterAt(t, ring.Level, size, f)
}

func inLinearizableClusterAt(t *testing.T, level, size int, f func(t *testing.T, c *cluster, p []*testNode)) {
	t.Helper()
	inClusterWithEnv(t, size, clusterEnv{level: level, write: addLatency}, func(t *testing.T, c *cluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), linearizableBucket))(t)
		time.Sleep(time.Second)
		f(t, c, c.registerPrimaries())
	})
}

func (c *cluster) registerPrimaries() (primaries []*testNode) {
	state := c.nodes[0].agent.ClusterState()
	for _, id := range state.Primaries(registerKey.Position().Partition(state.Partitions)) {
		for _, n := range c.nodes {
			if n.self == id {
				primaries = append(primaries, n)
			}
		}
	}
	return primaries
}

func (n *testNode) putRegister(t *testing.T, value string, o request.WriteOptions) (request.Receipt, error) {
	return n.Put(t.Context(), registerKey.Bucket, registerKey.Key, []byte(value), o)
}

// expectRegister fails the test unless a read returns want, or finds nothing if want is empty.
func (n *testNode) expectRegister(t *testing.T, want string) {
	t.Helper()
	v, err := n.Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{})
	if want == "" && errors.Is(err, request.ErrNotFound) {
		return
	}
	if data, _ := v.Bytes(); err != nil || string(data) != want {
		t.Fatalf("read at %s returned %q, %v; want %q", n.host, data, err, want)
	}
}

func (n *testNode) storedRegister(t *testing.T) *causal.Object {
	t.Helper()
	return must.Get(n.store.Read(t.Context(), registerKey))(t)
}

// prepareRegisterPut runs the first phase of a put with n as its coordinator.
func (n *testNode) prepareRegisterPut(t *testing.T, value string, o request.WriteOptions) phasedWrite {
	t.Helper()
	o.Timeout = request.MaxTimeout
	return n.prepareWrite(t, datapath.OpPut, registerKey, value, o)
}

// acceptOnlyHere leaves a put accepted by n alone, as if n had crashed before sending it.
func (n *testNode) acceptOnlyHere(t *testing.T, value string, o request.WriteOptions) {
	t.Helper()
	must.Do(t, n.prepareRegisterPut(t, value, o).storeLocally(t))
}

func (c *cluster) healAround(n *testNode, others ...*testNode) {
	c.reconnect(n, others...)
	time.Sleep(3 * time.Second)
}

func TestLinearizable_Operations(t *testing.T) {
	for _, size := range []int{1, 5} {
		inLinearizableCluster(t, size, func(t *testing.T, c *cluster, _ []*testNode) {
			for _, n := range c.nodes {
				n.expectRegister(t, "")
				if _, err := n.Renew(t.Context(), "b", "k", request.WriteOptions{TTL: time.Hour}); !errors.Is(err, request.ErrNotFound) {
					t.Errorf("renewal of an absent key: %v", err)
				}

				first := must.Get(n.putRegister(t, "1", request.WriteOptions{IfNoneMatch: "*", TTL: time.Second}))(t)
				must.Get(n.Renew(t.Context(), "b", "k", request.WriteOptions{TTL: time.Hour}))(t)
				time.Sleep(2 * time.Second)
				n.expectRegister(t, "1")

				must.Get(n.putRegister(t, "2", request.WriteOptions{IfMatch: first.ETag}))(t)
				_, err := n.putRegister(t, "3", request.WriteOptions{IfMatch: first.ETag})
				if !errors.Is(err, request.ErrPrecondition) || request.OutcomeOf(err) != request.None {
					t.Errorf("put with an old ETag: %v, outcome %s", err, request.OutcomeOf(err))
				}
				n.expectRegister(t, "2")

				must.Get(n.Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)
			}
		})
	}
}

func TestLinearizable_RejectsWeakening(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		for _, o := range []request.WriteOptions{{W: 1}, {Strict: request.Off}, {Unsynced: request.On}} {
			if _, err := p[0].putRegister(t, "v", o); !errors.Is(err, request.ErrBadParam) {
				t.Errorf("put with %+v: %v", o, err)
			}
		}
		for _, o := range []request.ReadOptions{{R: 1}, {Strict: request.Off}} {
			if _, err := p[0].Get(t.Context(), "b", "k", o); !errors.Is(err, request.ErrBadParam) {
				t.Errorf("get with %+v: %v", o, err)
			}
		}

		for name, weaken := range map[string]func(*ring.Bucket){
			"r":            func(b *ring.Bucket) { b.R = 1 },
			"w":            func(b *ring.Bucket) { b.W = 1 },
			"strict":       func(b *ring.Bucket) { b.Strict = false },
			"sync":         func(b *ring.Bucket) { b.Unsynced = true },
			"coordinator":  func(b *ring.Bucket) { b.Coordinator = ring.CoordinatorNearest },
			"linearizable": func(b *ring.Bucket) { b.Linearizable = false },
		} {
			_, err := p[0].SetBucket(t.Context(), "b", func(b ring.Bucket) (ring.Bucket, error) {
				weaken(&b)
				return b, nil
			})
			if err == nil || !strings.Contains(err.Error(), "linearizable") {
				t.Errorf("weakening %s: %v", name, err)
			}
		}

		// Weaker cluster defaults are ignored.
		c.updateSettings(t, func(s *ring.Settings) { s.R, s.W, s.Unsynced = 1, 1, true }, c.nodes...)
		if receipt := must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t); receipt.Durable < 2 {
			t.Errorf("put has %d durable acks", receipt.Durable)
		}
		p[0].expectRegister(t, "v")
	})
}

func TestLinearizable_RequiresFormatLevel(t *testing.T) {
	inClusterAt(t, formatlevel.Linearizable-1, 3, func(t *testing.T, c *cluster) {
		state := c.nodes[0].agent.ClusterState()
		if _, err := state.WithBucket(linearizableBucket); !errors.Is(err, ring.ErrLevel) {
			t.Errorf("creation at level 3: %v", err)
		}
	})
}

// The minority side serves nothing although it has fallbacks, and the majority side goes on.
func TestLinearizable_NetworkPartition(t *testing.T) {
	inLinearizableCluster(t, 5, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		c.splitNetwork(p[:1], p[1:])
		must.Get(p[1].putRegister(t, "new", request.WriteOptions{}))(t)

		_, readErr := p[0].Get(t.Context(), "b", "k", request.ReadOptions{})
		_, writeErr := p[0].putRegister(t, "lost", request.WriteOptions{})
		for _, err := range []error{readErr, writeErr} {
			if !errors.Is(err, request.ErrQuorum) || !errors.Is(err, request.ErrLinearizable) {
				t.Errorf("request on the minority side: %v", err)
			}
		}

		c.healAround(p[0], p[1:]...)
		p[0].expectRegister(t, "new")
	})
}

func delayWALFsync(op errorfs.Op) error {
	if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") {
		time.Sleep(60 * time.Millisecond)
	}
	return nil
}
