package replication_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// While the voters count as alive, a put waits for them to create its bucket for maxBucketWait, or for its own timeout.
func TestAutoCreate_WaitsForVoters(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		c.Disconnect(n, c.Nodes[1:]...)
		time.AfterFunc(replication.MaxBucketWait+4*time.Second, func() { c.Reconnect(n, c.Nodes[1:]...) })
		started := time.Now()
		_, err := n.Put(t.Context(), "carts", "k", nil, request.WriteOptions{})
		if elapsed := time.Since(started); !errors.Is(err, request.ErrNotReady) || elapsed != replication.MaxBucketWait {
			t.Errorf("put with the default timeout, after %v: %v", elapsed, err)
		}
		if _, err := n.Put(t.Context(), "carts", "k", nil, request.WriteOptions{Timeout: 20 * time.Second}); err != nil {
			t.Errorf("put with a long timeout, after %v: %v", time.Since(started), err)
		}
	})
}

// Clients on three nodes auto-create many buckets at once. The nodes' proposals compete, but no put fails, whether the
// network latency is low or high.
func TestAutoCreate_ManyConcurrentBuckets(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, latency := range []time.Duration{time.Millisecond, 45 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) { makeManyBuckets(t, latency) })
	}
}

func makeManyBuckets(t *testing.T, latency time.Duration) {
	slow := nodetest.Env{Write: func(int) { time.Sleep(latency) }}
	nodetest.RunWithEnv(t, 3, slow, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		before := c.Nodes[0].Agent.ClusterState().Version
		var clients sync.WaitGroup
		for client := range 32 {
			clients.Go(func() {
				for i := range 10 {
					bucket := fmt.Sprintf("b%d-%d", client, i)
					if _, err := c.Nodes[client%3].Put(t.Context(), bucket, "k", []byte("v"), request.WriteOptions{}); err != nil {
						t.Errorf("first put to %s: %v", bucket, err)
					}
				}
			})
		}
		clients.Wait()
		if decided := c.Nodes[0].Agent.ClusterState().Version - before; decided > 160 {
			t.Errorf("320 buckets took %d consensus decisions; want many buckets per decision", decided)
		}
	})
}

// An application starts, and every node receives a first put to a new bucket while each fsync takes 300 ms. One voter
// proposes for all of them, so none is rejected, even if the first voter does not respond.
func TestAutoCreate_BusyMachines(t *testing.T) {
	for _, unreachable := range []int{0, 1} {
		var syncDelay atomic.Int64
		slowDisk := func(int) vfs.FS {
			return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") {
					time.Sleep(time.Duration(syncDelay.Load()))
				}
				return nil
			}))
		}

		// Without latency, a decision takes no time, and can precede the other nodes' requests.
		nodetest.RunWithEnv(t, 12, nodetest.Env{Disk: slowDisk, Write: nodetest.AddLatency}, func(t *testing.T, c *nodetest.Cluster) {
			c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
			state := c.Nodes[0].Agent.ClusterState()
			nodes := slices.SortedFunc(slices.Values(c.Nodes), func(a, b *nodetest.Node) int { return cmp.Compare(a.Self, b.Self) })

			if unreachable > 0 {
				c.Disconnect(nodes[0], nodes[1:]...)
			}

			syncDelay.Store(int64(300 * time.Millisecond))
			var clients sync.WaitGroup
			for i, n := range nodes[unreachable:] {
				clients.Go(func() {
					if err := n.AutoCreate(t.Context(), fmt.Sprint("b", i), request.DefaultTimeout, true); err != nil {
						t.Errorf("%d voters unreachable: %v", unreachable, err)
					}
				})
			}
			clients.Wait()
			syncDelay.Store(0)

			if decided := nodes[1].Agent.ClusterState().Version - state.Version; decided > 2 {
				t.Errorf("the buckets took %d decisions, want at most 2", decided)
			}
		})
	}
}

// Neither a put that has already expired nor a delete with a TTL auto-creates its bucket.
func TestAutoCreate_InvalidExpiry(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		past := request.WriteOptions{ExpiresAt: time.Now()}
		_, err := n.Put(t.Context(), "new", "k", nil, past)
		_, deleted := n.Delete(t.Context(), "new", "k", request.WriteOptions{TTL: time.Second})
		if _, listed := n.Agent.ClusterState().Bucket("new"); listed || !errors.Is(err, request.ErrBadValue) || !errors.Is(deleted, request.ErrBadValue) {
			t.Errorf("put: %v, delete: %v, bucket created: %v", err, deleted, listed)
		}
	})
}

// The first puts to a bucket share one proposal. If that times out, a put that joined it late still gets its full
// timeout.
func TestAutoCreate_LatePutGetsFullTimeout(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		n, others := c.Nodes[0], c.Nodes[1:]
		c.Disconnect(n, others...)
		time.AfterFunc(replication.MaxBucketWait+200*time.Millisecond, func() { c.Reconnect(n, others...) })
		var clients sync.WaitGroup
		put := func() error {
			_, err := n.Put(t.Context(), "new", "k", []byte("v"), request.WriteOptions{})
			return err
		}
		clients.Go(func() {
			if err := put(); !errors.Is(err, request.ErrNotReady) {
				t.Errorf("put that timed out before the nodes returned: %v", err)
			}
		})
		time.Sleep(replication.SlowProposalTimeout - 200*time.Millisecond)
		if err := put(); err != nil {
			t.Errorf("put that joined the proposal just before it timed out: %v", err)
		}
		clients.Wait()
	})
}

// An invalid request does not auto-create its bucket, and a valid one does.
func TestAutoCreate_NotForInvalidRequest(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		state := n.Agent.ClusterState().Clone()
		state.Version++
		state.Settings.AutoBuckets, state.Settings.MaxValueBytes = true, 10
		state, err := state.Seal()
		if err != nil || n.Agent.Adopt(t.Context(), state.Raw()) != nil {
			t.Fatal(err)
		}
		token := n.MustPut(t, "k", "v", request.WriteOptions{}).Context
		put := func(value string, o request.WriteOptions) error {
			_, err := n.Put(t.Context(), "new", "k", []byte(value), o)
			return err
		}
		get := func(key string, o request.ReadOptions) error {
			_, err := n.Get(t.Context(), "new", key, o)
			return err
		}
		for name, tc := range map[string]struct{ err, want error }{
			"w above N":                      {put("v", request.WriteOptions{W: 3}), request.ErrBadParam},
			"negative timeout":               {put("v", request.WriteOptions{Timeout: -1}), request.ErrBadParam},
			"a value over the limit":         {put("more than ten bytes", request.WriteOptions{}), request.ErrTooLarge},
			"an operation id over the limit": {put("v", request.WriteOptions{OpID: strings.Repeat("o", 200)}), request.ErrBadValue},
			"context from another bucket":    {put("v", request.WriteOptions{Context: token}), request.ErrNotReady},
			"r above N":                      {get("k", request.ReadOptions{R: 3}), request.ErrBadParam},
			"empty key":                      {get("", request.ReadOptions{}), request.ErrBadKey},
		} {
			if !errors.Is(tc.err, tc.want) || request.OutcomeOf(tc.err) != request.None {
				t.Errorf("%s: %v, want %v", name, tc.err, tc.want)
			}
		}
		if _, made := n.Agent.ClusterState().Bucket("new"); made {
			t.Fatal("a rejected request created a bucket")
		}
		if err := put("v", request.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
		if b, made := n.Agent.ClusterState().Bucket("new"); !made || b.Generation == 0 {
			t.Error("a valid put created no bucket")
		}
	})
}

// A request that stores nothing does not auto-create its bucket, and behaves as for a missing key.
func TestAutoCreate_NotWithoutWrite(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		n := c.Nodes[0]
		v, err := n.Get(t.Context(), "new", "k", request.ReadOptions{})
		if !errors.Is(err, request.ErrNotFound) || v.Answers.Got < 2 {
			t.Errorf("get: %v with %d responses; want ErrNotFound from a quorum", err, v.Answers.Got)
		}
		receipt, err := n.Delete(t.Context(), "new", "k", request.WriteOptions{})
		if err != nil || receipt.Acks < 2 {
			t.Errorf("delete: %v with %d acks; want success from a quorum", err, receipt.Acks)
		}
		for what, o := range map[string]request.WriteOptions{"any value": {IfMatch: "*"}, "one value": {IfMatch: "tag"}} {
			if _, err := n.Put(t.Context(), "new", "k", []byte("v"), o); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("put with If-Match on %s: %v", what, err)
			}
			if _, err := n.Delete(t.Context(), "new", "k", o); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("delete with If-Match on %s: %v", what, err)
			}
		}
		for _, n := range c.Nodes {
			if _, made := n.Agent.ClusterState().Bucket("new"); made {
				t.Errorf("%s lists the bucket", n.Host)
			}
		}
	})
}

// A read that began before its own node created the bucket is retried, and finds the value.
func TestAutoCreate_DuringRead(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		n := c.Nodes[0]
		q := must.Get(n.Reads.NewRequest(storage.Key{Bucket: "new", Key: "k"}, request.ReadOptions{}))(t)
		must.Get(n.Put(t.Context(), "new", "k", []byte("v"), request.WriteOptions{}))(t)
		if v, err := read.WithRetries(t.Context(), n.Reads, q, n.Reads.Serve); err != nil || len(v.Siblings) != 1 || string(v.Siblings[0].Data) != "v" {
			t.Errorf("read: %+v, %v; want what was put", v, err)
		}
	})
}

// A node whose cluster state does not list a bucket yet fetches the newer state and finds the bucket's keys.
func TestAutoCreate_StaleNodeLearnsBucket(t *testing.T) {
	for name, use := range map[string]func(t *testing.T, n *nodetest.Node) error{
		"by a get": func(t *testing.T, n *nodetest.Node) error {
			_, err := n.Get(t.Context(), "new", "k", request.ReadOptions{})
			return err
		},
		"by a delete": func(t *testing.T, n *nodetest.Node) error {
			if _, err := n.Delete(t.Context(), "new", "k", request.WriteOptions{}); err != nil {
				return err
			}
			if _, err := n.Get(t.Context(), "new", "k", request.ReadOptions{}); !errors.Is(err, request.ErrNotFound) {
				t.Errorf("after the delete: %v", err)
			}
			return nil
		},
		"by a put with If-Match": func(t *testing.T, n *nodetest.Node) error {
			_, err := n.Put(t.Context(), "new", "k", []byte("w"), request.WriteOptions{IfMatch: "*"})
			if errors.Is(err, request.ErrPrecondition) {
				return nil // the coordinator evaluates the condition, and its copy may not have the value yet
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
				behind := c.Nodes[2]
				c.Disconnect(behind, c.Nodes[:2]...)
				must.Get(c.Nodes[0].Put(t.Context(), "new", "k", []byte("v"), request.WriteOptions{}))(t)
				if _, listed := behind.Agent.ClusterState().Bucket("new"); listed {
					t.Fatal("the disconnected node already knows the bucket")
				}

				c.Reconnect(behind, c.Nodes[:2]...)
				if err := use(t, behind); err != nil {
					t.Error(err)
				}
				if _, listed := behind.Agent.ClusterState().Bucket("new"); !listed {
					t.Error("the node has not learned of the bucket")
				}
			})
		})
	}
}

func TestAutoCreate_DisabledErrorNamesRemedy(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		_, get := n.Get(t.Context(), "new", "k", request.ReadOptions{})
		_, put := n.Put(t.Context(), "new", "k", nil, request.WriteOptions{})
		_, del := n.Delete(t.Context(), "new", "k", request.WriteOptions{})
		for what, err := range map[string]error{"get": get, "put": put, "delete": del} {
			if !errors.Is(err, request.ErrNoBucket) || !strings.Contains(err.Error(), "henge bucket create new") {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}
