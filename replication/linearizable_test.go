package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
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
	inClusterWithEnv(t, size, clusterEnv{write: addLatency}, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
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
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		state := c.nodes[0].agent.ClusterState().Clone()
		state.Format = 3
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

// A read whose majority agrees writes nothing.
func TestLinearizable_ReadCost(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "v", request.WriteOptions{W: request.All}))(t)
		ballot := p[0].storedRegister(t).Ballot()
		messages := p[0].Counters.Messages.Load()

		p[0].expectRegister(t, "v")
		if sent := p[0].Counters.Messages.Load() - messages; sent != 1 || p[0].storedRegister(t).Ballot() != ballot {
			t.Errorf("the read sent %d messages, or proposed a new ballot", sent)
		}
	})
}

// A write on a replaced version is rejected at the cost of a read, unless it is the write that has replaced it, or the
// coordinator's copy is not the chosen one.
func TestLinearizable_StaleETag(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		old := must.Get(p[0].putRegister(t, "old", request.WriteOptions{}))(t)
		replace := request.WriteOptions{IfMatch: old.ETag, OpID: "op", W: request.All}
		current := must.Get(p[0].putRegister(t, "new", replace))(t)
		ballot := p[0].storedRegister(t).Ballot()
		messages := p[0].Counters.Messages.Load()

		if _, err := p[0].putRegister(t, "late", request.WriteOptions{IfMatch: old.ETag}); !request.IsFinal(err) {
			t.Errorf("write on the old version: %v", err)
		}
		if sent := p[0].Counters.Messages.Load() - messages; sent != 1 || p[0].storedRegister(t).Ballot() != ballot {
			t.Errorf("the rejection sent %d messages, or proposed a new ballot", sent)
		}
		if _, err := p[0].putRegister(t, "new", replace); err != nil {
			t.Errorf("retry of the applied write: %v", err)
		}

		// A rejection that depends on a proposal chooses it.
		p[0].acceptOnlyHere(t, "proposed", request.WriteOptions{})
		if _, err := p[0].putRegister(t, "late", request.WriteOptions{IfMatch: current.ETag}); !request.IsFinal(err) {
			t.Errorf("write on the version that a proposal replaces: %v", err)
		}
		c.splitNetwork(p[:1], p[1:])
		p[1].expectRegister(t, "proposed")
	})
}

// A value that only one replica has accepted is chosen by the read that returns it.
func TestLinearizable_ReadWritesBack(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].acceptOnlyHere(t, "new", request.WriteOptions{})
		p[0].expectRegister(t, "new")

		c.splitNetwork(p[:1], p[1:])
		p[1].expectRegister(t, "new")
	})
}

// Repair gives a majority a proposal that a later ballot has not seen. A read must not return it and then lose it.
func TestLinearizable_RepairIsNoVote(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		old := must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].acceptOnlyHere(t, "first", request.WriteOptions{IfMatch: old.ETag})
		c.splitNetwork(p[:1], p[2:])
		second := p[2].prepareRegisterPut(t, "second", request.WriteOptions{IfMatch: old.ETag})

		must.Get(p[1].replica.JoinLocal(t.Context(), registerKey, p[0].storedRegister(t), storage.KindRepair))(t)
		p[0].expectRegister(t, "first")

		if _, err := second.commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("second write on the same version: %v", err)
		}
		p[2].expectRegister(t, "first")
	})
}

// A replica keeps its promise across a restart, whatever its clock shows.
func TestLinearizable_PromiseSurvivesRestart(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		key := registerKey
		future := causal.StampOf(time.Now().Add(24 * time.Hour))
		must.Get(p[1].replica.PromiseRegister(t.Context(), key, future))(t)

		state := p[1].agent.ClusterState()
		p[1].stop()
		p[1].openStore(t, p[1].machine.Disk)
		c.startNode(p[1])
		must.Do(t, p[1].agent.Adopt(t.Context(), state.Raw()))
		if promised := p[1].replica.PromisedBallot(key); promised < future {
			t.Errorf("promise is %v after the restart, want %v", promised.Time(), future.Time())
		}

		// Such a promise blocks nothing.
		c.splitNetwork(p[:2], p[2:])
		time.Sleep(3 * time.Second)
		must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t)
		p[1].expectRegister(t, "v")
	})
}

// Once a read has found a value expired, a coordinator with a slower clock cannot return it.
func TestLinearizable_ExpiryIsChosen(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "v", request.WriteOptions{W: request.All, TTL: time.Second}))(t)
		time.Sleep(1100 * time.Millisecond)
		p[0].expectRegister(t, "")

		for _, n := range c.nodes {
			n.setClockOffset(-time.Minute)
		}
		time.Sleep(3 * time.Second)
		p[0].expectRegister(t, "")
	})
}

// A proposal that was prepared before a delete cannot bring the key back after its tombstone is collected, even on a
// replica that never promised the delete's ballot.
func TestLinearizable_NoResurrectionAfterGC(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		c.setOneSecondGrace(t)
		delayed := p[2].prepareRegisterPut(t, "delayed", request.WriteOptions{})

		c.splitNetwork(p[:2], p[2:])
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)
		c.healAround(p[2], p[:2]...)

		// The tombstone has the delete's outcome, so it outlasts the grace period.
		time.Sleep(causal.HistoryWindow - 5*time.Second)
		if p[0].storedRegister(t) == nil {
			t.Fatal("the tombstone was collected while the delete could be retried")
		}
		time.Sleep(causal.HistoryWindow + 2*gcScanWait)
		if o := p[2].storedRegister(t); o != nil {
			t.Fatalf("the tombstone was not collected: %+v", o)
		}

		// Make the request seem recent, as a wrong clock could.
		delayed.w = p[2].beginAttempt(t, datapath.OpPut, registerKey, "delayed", request.WriteOptions{}).w
		if _, err := delayed.commit(t); err == nil || p[2].storedRegister(t) != nil {
			t.Errorf("the delayed proposal was stored: %v", err)
		}
	})
}

// A retry reports what happened to the first attempt, even after many other writes, until the history is full.
func TestLinearizable_RetryOutcome(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		began := time.Now()
		must.Get(p[0].putRegister(t, "first", createOnce("op")))(t)
		must.Get(p[0].putRegister(t, "first", request.WriteOptions{OpID: "other"}))(t)
		overwrite := func(times int) {
			for range times {
				must.Get(p[0].putRegister(t, "later", request.WriteOptions{}))(t)
			}
		}
		retry := func(op string) error {
			_, err := p[1].putRegister(t, "first", request.WriteOptions{IfNoneMatch: "*", OpID: op, RetryAge: time.Since(began)})
			return err
		}

		overwrite(20)
		must.Do(t, retry("op"))

		time.Sleep(causal.HistoryWindow)
		overwrite(1)
		must.Do(t, retry("op")) // the first retry has pinned the outcome
		if err := retry("other"); !errors.Is(err, request.ErrWriteConflict) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("retry after the window: %v", err)
		}
		p[2].expectRegister(t, "later")
	})
}

// After a retry has been rejected, neither an attempt that one replica has accepted nor a delayed one takes effect.
func TestLinearizable_RejectionIsFinal(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		p[0].acceptOnlyHere(t, "ours", createOnce("op"))
		c.splitNetwork(p[:1], p[1:])
		must.Get(p[1].putRegister(t, "theirs", createOnce("other")))(t)
		if _, err := p[1].putRegister(t, "ours", createOnce("op")); !request.IsFinal(err) {
			t.Fatalf("retry: %v", err)
		}

		c.healAround(p[0], p[1:]...)
		p[0].expectRegister(t, "theirs")
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)
		if _, err := p[0].putRegister(t, "ours", createOnce("op")); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("delayed attempt: %v", err)
		}
	})
}

// recreateRegisterBucket drops the linearizable bucket and creates it again.
func (n *testNode) recreateRegisterBucket(t *testing.T) {
	t.Helper()
	must.Do(t, n.DropBucket(t.Context(), linearizableBucket.Name, 0))
	must.Get(n.CreateBucket(t.Context(), linearizableBucket))(t)
}

// A recreated bucket does not know what its predecessor stored, so it cannot reject an older write with finality.
func TestLinearizable_RetryAfterBucketDrop(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		created := must.Get(p[0].putRegister(t, "old", request.WriteOptions{}))(t)
		options := request.WriteOptions{IfMatch: created.ETag, OpID: "op"}
		must.Get(p[0].putRegister(t, "ours", options))(t)
		p[0].recreateRegisterBucket(t)
		recreated := time.Now()

		// A prompt retry does not report its age.
		if _, err := p[0].putRegister(t, "ours", options); !errors.Is(err, request.ErrPrecondition) || request.IsFinal(err) {
			t.Errorf("prompt retry: %v, final=%t", err, request.IsFinal(err))
		}

		// Neither creating the bucket again nor changing it may lose the creation time.
		time.Sleep(time.Second)
		must.Get(p[0].CreateBucket(t.Context(), linearizableBucket))(t)
		must.Get(p[0].SetBucket(t.Context(), "b", func(ring.Bucket) (ring.Bucket, error) {
			changed := linearizableBucket
			changed.Owner = "checkout"
			return changed, nil
		}))(t)

		// The age of a retry can be understated, so that its first attempt seems to have followed the drop.
		for _, n := range p {
			options.RetryAge = time.Since(recreated)
			if _, err := n.putRegister(t, "ours", options); !errors.Is(err, request.ErrPrecondition) || request.IsFinal(err) {
				t.Errorf("retry at %s: %v, final=%t", n.host, err, request.IsFinal(err))
			}
		}
		if _, err := p[1].putRegister(t, "new", request.WriteOptions{IfMatch: created.ETag}); !request.IsFinal(err) {
			t.Errorf("write that began after the bucket was recreated: %v", err)
		}
	})
}

// A forwarded write belongs to the bucket in which it began, even if it reaches a coordinator after that was dropped.
func TestLinearizable_FailoverAfterBucketDrop(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		options := request.WriteOptions{IfMatch: "*", Timeout: request.MaxTimeout}
		w := must.Get(p[1].writes.Begin(t.Context(), nil, datapath.OpPut, registerKey, []byte("ours"), options))(t)
		p[0].recreateRegisterBucket(t)

		if _, err := p[1].routeWrite(t.Context(), w); !errors.Is(err, request.ErrNoBucket) {
			t.Errorf("forwarded write: %v", err)
		}
	})
}

// incrementHere adds one to the register with n as the coordinator, and resolves unknown outcomes by retrying.
func (n *testNode) incrementHere(ctx context.Context, opID string) error {
	v, err := n.Get(ctx, "b", "k", request.ReadOptions{})
	if err != nil {
		return write.NotWritten(err)
	}
	data, _ := v.Bytes()
	count, _ := strconv.Atoi(string(data))

	began := time.Now()
	put := func() error {
		_, err := n.coordinateOp(ctx, datapath.OpPut, registerKey, strconv.Itoa(count+1), request.WriteOptions{IfMatch: v.ETag, OpID: opID, RetryAge: time.Since(began)})
		return err
	}
	err = put()
	if request.OutcomeOf(err) != request.Unknown {
		return err
	}
	for request.Retryable(err) {
		err = put()
	}
	return err
}

// All replicas coordinate increments at once, with skewed clocks. The counter equals the number of successes.
func TestLinearizable_DuelingCoordinators(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "0", request.WriteOptions{}))(t)

		var successes atomic.Int64
		var wg sync.WaitGroup
		for i, n := range p {
			n.setClockOffset(time.Duration(i) * 50 * time.Millisecond)
			wg.Go(func() {
				for round := range 40 {
					err := n.incrementHere(t.Context(), fmt.Sprint(i, "-", round))
					if err == nil {
						successes.Add(1)
					} else if request.OutcomeOf(err) == request.Unknown {
						t.Errorf("unknown outcome: %v", err)
					}
				}
			})
		}
		wg.Wait()

		if successes.Load() == 0 {
			t.Error("no increment succeeded")
		}
		p[0].expectRegister(t, fmt.Sprint(successes.Load()))
	})
}

// Values and promises move with their partitions, and writes go on meanwhile.
func TestLinearizable_Rebalance(t *testing.T) {
	inLinearizableCluster(t, 4, func(t *testing.T, c *cluster, p []*testNode) {
		// Replace the coordinator by the node that is no replica.
		joiner := c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return !slices.Contains(p, n) })]
		key := registerKey
		promised := causal.StampOf(time.Now().Add(time.Hour))
		must.Get(p[1].replica.PromiseRegister(t.Context(), storage.Key{Bucket: "b", Key: "other"}, promised))(t)
		must.Get(p[0].agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			next := state.Clone()
			next.Version++
			next.Change = &ring.Change{Applied: next.Version}
			e := &next.Layout[key.Position().Partition(next.Partitions)]
			e.Next = []ring.NodeID{joiner.self, p[1].self, p[2].self}
			e.Phase = ring.PhaseWait
			e.Changed = next.Version
			return next.Seal()
		}))(t)

		for i := 0; p[0].agent.ClusterState().Change != nil; i++ {
			if i == 600 {
				t.Fatal("the layout change has not finished")
			}
			must.Get(c.nodes[i%4].putRegister(t, fmt.Sprint(i), request.WriteOptions{}))(t)
			time.Sleep(100 * time.Millisecond)
			c.nodes[(i+1)%4].expectRegister(t, fmt.Sprint(i))
		}

		if got := joiner.replica.PromisedBallot(storage.Key{Bucket: "b", Key: "other"}); got < promised {
			t.Errorf("the new replica has promised %v, want %v", got.Time(), promised.Time())
		}
	})
}

// A feed that has sent a proposal sends the key again when that proposal loses.
func TestLinearizable_FeedAfterLostProposal(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].SetBucket(t.Context(), "b", func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)
		feed := must.Get(p[0].Watch("b", request.ChangeOptions{Values: true}))(t)
		defer feed.Close()
		awaitValue := func(want string) {
			t.Helper()
			for range 20 {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if data, _ := event.Value.Bytes(); string(data) == want {
						return
					}
				}
			}
			t.Fatalf("the feed has not sent %q", want)
		}

		must.Get(p[0].putRegister(t, "kept", request.WriteOptions{W: request.All}))(t)
		awaitValue("kept")
		p[0].acceptOnlyHere(t, "lost", request.WriteOptions{})
		awaitValue("lost")

		// A failed condition on the other side proposes the old value again.
		c.splitNetwork(p[:1], p[1:])
		if _, err := p[1].putRegister(t, "other", createOnce("op")); !request.IsFinal(err) {
			t.Fatalf("creation of an existing key: %v", err)
		}
		c.healAround(p[0], p[1:]...)
		p[0].expectRegister(t, "kept")
		awaitValue("kept")
	})
}

// A consumer that orders events by time ends with the chosen value, although the feed has sent a lost proposal whose
// coordinator had a fast clock.
func TestLinearizable_FeedOrderWithFastClock(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].SetBucket(t.Context(), "b", func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)
		feed := must.Get(p[0].Watch("b", request.ChangeOptions{Values: true}))(t)
		defer feed.Close()

		var newest request.Event
		awaitNewest := func(want string) {
			t.Helper()
			for range 20 {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if event.Key != "" && !event.At.Before(newest.At) {
						newest = event
					}
				}
				if data, _ := newest.Value.Bytes(); string(data) == want {
					return
				}
			}
			t.Fatalf("the newest event is %+v, want the value %q", newest, want)
		}

		p[0].setClockOffset(50 * time.Second)
		p[0].acceptOnlyHere(t, "lost", request.WriteOptions{})
		awaitNewest("lost")

		// Coordinators with the right time write later values.
		for _, value := range []string{"first", "second"} {
			c.splitNetwork(p[:1], p[1:])
			must.Get(p[1].coordinateHere(t, registerKey, value, request.WriteOptions{}))(t)
			c.healAround(p[0], p[1:]...)
			awaitNewest(value)
		}
	})
}

// A proposal that only its coordinator accepts is not acknowledged, although the other replicas respond.
func TestLinearizable_OutrankedProposal(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		first := p[0].prepareRegisterPut(t, "first", createOnce("first"))
		c.splitNetwork(p[:1], p[2:])
		must.Get(p[2].coordinateHere(t, registerKey, "second", createOnce("second")))(t)

		if _, err := first.commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("outranked proposal: %v", err)
		}
		p[0].expectRegister(t, "second")
	})
}

func delayWALFsync(op errorfs.Op) error {
	if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") {
		time.Sleep(60 * time.Millisecond)
	}
	return nil
}

// A read does not return a value that all replicas have stored but a crash could still undo.
func TestLinearizable_ReadWaitsForFsync(t *testing.T) {
	var isSlow atomic.Bool
	inClusterWithDisks(t, 3, func(int) vfs.FS { return faultyFS(&isSlow, delayWALFsync) }, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
		must.Get(c.nodes[0].CreateBucket(t.Context(), linearizableBucket))(t)
		time.Sleep(time.Second)
		coordinator := c.registerPrimaries()[0]
		must.Get(coordinator.putRegister(t, "old", request.WriteOptions{W: request.All}))(t)

		isSlow.Store(true)
		defer isSlow.Store(false)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if _, err := coordinator.putRegister(t, "new", request.WriteOptions{}); err != nil {
				t.Errorf("put: %v", err)
			}
		})
		time.Sleep(10 * time.Millisecond)

		// Virtual time passes only while the read waits for the disks.
		began := time.Now()
		v := must.Get(coordinator.Get(t.Context(), "b", "k", request.ReadOptions{}))(t)
		if data, _ := v.Bytes(); string(data) == "new" && time.Since(began) == 0 {
			t.Error("the read returned a value that no replica had fsynced")
		}
	})
}

// A replica whose promises are far ahead, as after a restart, votes against proposals that were prepared without it.
// It blocks no write, and still stores those that need all replicas.
func TestLinearizable_OneReplicaVotesAgainst(t *testing.T) {
	for ahead := 1; ahead <= 2; ahead++ {
		inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
			future := causal.StampOf(time.Now().Add(time.Hour))
			must.Get(p[ahead].replica.PromiseRegister(t.Context(), registerKey, future))(t)

			for range 10 {
				must.Get(p[0].putRegister(t, "majority", request.WriteOptions{}))(t)
			}
			must.Get(p[0].putRegister(t, "all", request.WriteOptions{W: request.All}))(t)
			if got := joinValues(p[ahead].storedRegister(t)); got != "all" {
				t.Errorf("the replica that is ahead stores %q", got)
			}
		})
	}
}

// A conditional write is prepared on a value that then expires unread. Its proposal reaches a replica during a GC
// round, after the replicas were compared and before that one has raised its epoch. It may take effect or not, but not
// after a read has found the key absent.
func TestLinearizable_ProposalArrivesDuringGC(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		c.setOneSecondGrace(t)
		old := must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All, TTL: time.Second}))(t)

		// The coordinator sends its proposal, and loses its own copy in a crash.
		partition := p[1].prepareRegisterPut(t, "delayed", request.WriteOptions{IfMatch: old.ETag}).w.Placement.Partition
		b := p[1].replica.PromisedBallot(registerKey)
		read := p[1].storedRegister(t)
		version := causal.Write{Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: b, Policy: causal.LWW, Generation: read.Generation, Value: []byte("delayed")}
		delayed := read.Put(version).WithRegister(causal.RegisterState{Ballot: b}).At(read.Epoch)

		// The expired value is reclaimed, so that the next round can purge it.
		time.Sleep(causal.HistoryWindow - time.Second)
		for _, n := range p {
			must.Get(n.replica.JoinLocal(t.Context(), registerKey, n.storedRegister(t).Reclaimed(), storage.KindJoin))(t)
		}

		// The round's leader raises its epoch one message delay before the others.
		for deadline := time.Now().Add(2 * gcScanWait); p[0].store.Epochs.Of(partition).Raised == read.Epoch; {
			if time.Now().After(deadline) {
				t.Fatal("no GC round has begun")
			}
			time.Sleep(500 * time.Microsecond)
		}
		must.Get(p[2].replica.JoinLocal(t.Context(), registerKey, delayed, storage.KindJoin))(t)
		time.Sleep(50 * time.Millisecond)

		// Read without that replica, and then through it.
		c.splitNetwork(p[:2], p[2:])
		first, err := p[0].Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{})
		if !errors.Is(err, request.ErrNotFound) {
			must.Do(t, err)
		}
		c.healAround(p[2], p[:2]...)
		c.splitNetwork(p[:1], p[1:])
		p[2].expectRegister(t, string(first.Latest()))
	})
}

// A replica votes only after its fsync, so a write cannot succeed on its coordinator's disk alone.
func TestLinearizable_VoteWaitsForFsync(t *testing.T) {
	var isSlow [3]atomic.Bool
	inClusterWithDisks(t, 3, func(i int) vfs.FS { return faultyFS(&isSlow[i], delayWALFsync) }, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
		must.Get(c.nodes[0].CreateBucket(t.Context(), linearizableBucket))(t)
		time.Sleep(time.Second)
		w := c.nodes[0].prepareRegisterPut(t, "v", request.WriteOptions{})

		for i := 1; i < len(isSlow); i++ {
			isSlow[i].Store(true)
			defer isSlow[i].Store(false)
		}

		// Virtual time passes only while the write waits for the disks.
		began := time.Now()
		must.Get(w.commit(t))(t)
		if time.Since(began) == 0 {
			t.Error("the write succeeded before a second replica had fsynced it")
		}
	})
}

// While a partition moves, its old replicas can neither choose a proposal nor confirm a read without the new ones.
func TestLinearizable_RebalanceNeedsBothMajorities(t *testing.T) {
	inLinearizableCluster(t, 6, func(t *testing.T, c *cluster, p []*testNode) {
		joiners := slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return slices.Contains(p, n) })
		key := registerKey
		state := p[0].agent.ClusterState().Clone()
		state.Version++
		e := &state.Layout[key.Position().Partition(state.Partitions)]
		e.Next = []ring.NodeID{joiners[0].self, joiners[1].self, joiners[2].self}
		e.Phase = ring.PhaseCopy
		e.Changed = state.Version
		state = must.Get(state.Seal())(t)
		for _, n := range c.nodes {
			must.Do(t, n.agent.Adopt(t.Context(), state.Raw()))
			must.Do(t, n.peers.WaitInstalled(t.Context()))
		}

		// The new replicas promise a higher ballot between the phases.
		w := p[0].prepareRegisterPut(t, "v", request.WriteOptions{})
		for _, n := range joiners {
			must.Get(n.replica.PromiseRegister(t.Context(), key, p[0].replica.PromisedBallot(key).Next()))(t)
		}
		if _, err := w.commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("proposal that only the old replicas accept: %v", err)
		}

		c.splitNetwork(p, joiners)
		if _, err := p[0].Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{}); !errors.Is(err, request.ErrQuorum) {
			t.Errorf("read without the new replicas: %v", err)
		}
	})
}

// Like any write, a proposal leaves a hint for a replica that is down, as its receipt says.
func TestLinearizable_HintForDownReplica(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		c.splitNetwork(p[:2], p[2:])
		receipt := must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t)

		hint := must.Get(p[0].store.ReadHint(t.Context(), registerKey))(t)
		if receipt.Hinted != 1 || hint == nil || !slices.Equal(hint.Targets, []ring.NodeID{p[2].self}) {
			t.Errorf("the receipt counts %d hints and the coordinator stores %+v, want one for %s", receipt.Hinted, hint, p[2].self)
		}
	})
}

// A write fails over if the write before it keeps the key on its coordinator without making progress.
func TestLinearizable_FailsOverBehindStalledWrite(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		stalled := p[0].beginAttempt(t, datapath.OpPut, registerKey, "stalled", request.WriteOptions{})
		defer stalled.attempt.Close()
		must.Do(t, stalled.attempt.Prepare(t.Context(), stalled.w))

		must.Get(p[1].putRegister(t, "v", request.WriteOptions{}))(t)
	})
}

// A write learns of a ballot that only one replica has promised, although the other, whose disk is full, completes its
// first phase.
func TestLinearizable_FullReplicaHidesBallot(t *testing.T) {
	for full := 1; full <= 2; full++ {
		inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
			ahead := p[3-full]
			ahead.setClockOffset(50 * time.Second)
			c.disconnect(ahead, p[0], p[full])
			time.Sleep(time.Minute)
			if _, err := ahead.putRegister(t, "lost", request.WriteOptions{}); err == nil {
				t.Fatal("a put succeeded without a majority")
			}

			p[full].free.Store(0)
			c.healAround(ahead, p[0], p[full])
			time.Sleep(5 * time.Second)
			must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t)
		})
	}
}
