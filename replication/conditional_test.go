package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// coordinateHere runs a put with n as its coordinator, whichever node the preference list names.
func (n *testNode) coordinateHere(t *testing.T, key storage.Key, value string, o request.WriteOptions) (request.Receipt, error) {
	t.Helper()
	return n.coordinateOp(t.Context(), datapath.OpPut, key, value, o)
}

func (n *testNode) coordinateOp(ctx context.Context, op string, key storage.Key, value string, o request.WriteOptions) (request.Receipt, error) {
	w, err := n.writes.Begin(ctx, nil, op, key, []byte(value), o)
	if err != nil {
		return request.Receipt{}, err
	}
	ctx, cancel := n.lifecycle.WithTimeout(ctx, w.Params.Timeout)
	defer cancel()
	return n.writes.Retry(ctx, w, n.writes.Coordinate)
}

// createInPhases creates a key with n as its coordinator, and calls between after the write has been prepared.
func (n *testNode) createInPhases(t *testing.T, key string, between func()) error {
	t.Helper()
	prepared := n.prepareWrite(t, datapath.OpPut, storage.Key{Bucket: "default", Key: key}, "ours", createOnce(""))
	between()
	_, err := prepared.commit(t)
	return err
}

// inSlowCluster runs f on a network whose messages take a millisecond.
func inSlowCluster(t *testing.T, size int, policy string, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	t.Helper()
	inClusterWithEnv(t, size, clusterEnv{write: addLatency}, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, policy)
		f(t, c, key, p)
	})
}

func createOnce(value string) request.WriteOptions {
	return request.WriteOptions{IfNoneMatch: "*", OpID: value}
}

// raceToCreate has two nodes coordinate the creation of a key, the second after a delay, and returns their errors.
func raceToCreate(t *testing.T, key storage.Key, racers []*testNode, delay time.Duration) []error {
	t.Helper()
	errs := make([]error, len(racers))
	var wg sync.WaitGroup
	for i, n := range racers {
		wg.Go(func() {
			time.Sleep(time.Duration(i) * delay)
			_, errs[i] = n.coordinateHere(t, key, n.host, createOnce(n.host))
		})
	}
	wg.Wait()
	return errs
}

// Two coordinators that cannot reach each other race for a key, in every interleaving and with either clock ahead. At
// most one succeeds, even with retries on every node, and a last-write-wins bucket keeps that one's value.
func TestConditional_TwoCoordinators(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW} {
		inSlowCluster(t, 3, policy, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			c.splitNetwork(p[:1], p[1:2])

			// A write takes four messages of a millisecond, so these delays cover every overlap of the two.
			results := raceResults{winners: map[storage.Key]string{}}
			for _, ahead := range p[:2] {
				for delay := time.Duration(0); delay < 4800*time.Microsecond; delay += 400 * time.Microsecond {
					for _, racers := range [][]*testNode{{p[0], p[1]}, {p[1], p[0]}} {
						ahead.setClockOffset(time.Duration(results.races) * 100 * time.Millisecond)
						results.raceAndRetry(t, storage.Key{Bucket: key.Bucket, Key: fmt.Sprint(results.races)}, racers, delay, p)
					}
				}
			}
			if results.conflicts == 0 || len(results.winners) < results.races/2 {
				t.Errorf("%s: %d conflicts and %d winners in %d races; want both outcomes", policy, results.conflicts, len(results.winners), results.races)
			}

			c.reconnect(p[0], p[1])
			time.Sleep(5 * time.Second)
			for key, winner := range results.winners {
				v := must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t)
				if data, _ := v.Bytes(); policy == ring.PolicyLWW && string(data) != winner {
					t.Errorf("race %s: %s won, but the key has %q", key.Key, winner, data)
				}
			}
		})
	}
}

type raceResults struct {
	races, conflicts int
	winners          map[storage.Key]string
}

// raceAndRetry runs raceToCreate, and retries each write conflict on the given nodes until it succeeds.
func (r *raceResults) raceAndRetry(t *testing.T, key storage.Key, racers []*testNode, delay time.Duration, retryOn []*testNode) {
	t.Helper()
	r.races++
	for i, err := range raceToCreate(t, key, racers, delay) {
		value := racers[i].host
		isConflict := errors.Is(err, request.ErrWriteConflict)
		if isConflict != (request.OutcomeOf(err) == request.Unknown) {
			t.Errorf("race %s: %v has the outcome %s", key.Key, err, request.OutcomeOf(err))
		}

		r.conflicts += datapath.BoolToInt(isConflict)
		for _, n := range retryOn {
			if isConflict && err != nil {
				_, err = n.coordinateHere(t, key, value, createOnce(value))
			}
		}
		if err != nil {
			continue
		}

		if r.winners[key] != "" {
			t.Errorf("race %s: both writes succeeded", key.Key)
		}
		r.winners[key] = value
	}
}

// The first replica has never been down and has seen no node fail, but another node has written in its place.
func TestConditional_StaleCoordinator(t *testing.T) {
	for name, level := range map[string]int{"with ballots": ring.Level, "without": formatlevel.Ballots - 1} {
		inClusterAt(t, level, 3, func(t *testing.T, c *cluster) {
			key, p, _ := c.nthKey(0)
			time.Sleep(time.Minute)
			storeVersion(t, key, "first", 7, p[1], p[2])
			if _, err := p[0].Put(t.Context(), "default", key, []byte("second"), createOnce("")); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("%s: got %v, want %v", name, err, request.ErrPrecondition)
			}
		})
	}
}

// A version reaches the other replicas between the two phases, without a ballot. They vote
// against the write, unless one of them and the coordinator are a majority for it.
func TestConditional_ConcurrentVersion(t *testing.T) {
	for holders, want := range map[int]error{1: nil, 2: request.ErrWriteConflict} {
		inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
			key, p, _ := c.nthKey(0)
			err := p[0].createInPhases(t, key, func() { storeVersion(t, key, "rival", 7, p[1:1+holders]...) })
			if !errors.Is(err, want) {
				t.Errorf("with the rival on %d replicas: got %v, want %v", holders, err, want)
			}
		})
	}
}

// The replicas reject a write for its GC epoch, and its coordinator merges a rival before it re-reads the object. The
// resent object includes the rival, so no replica objects, but the write must not succeed.
func TestConditional_ResendAfterGC(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
		key, p, _ := c.nthKey(0)
		beginGC := func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1, Round: 1}
			return e, true
		}

		// The replicas store the rival and begin a GC round. The rival reaches the coordinator after its own version.
		var rival sync.WaitGroup
		err := p[0].createInPhases(t, key, func() {
			storeVersion(t, key, "rival", 7, p[1:]...)
			for _, n := range p[1:] {
				must.Do(t, n.store.Epochs.Change(t.Context(), []ring.Partition{partitionOf(c, key)}, beginGC))
			}
			rival.Go(func() {
				synctest.Wait()
				storeVersion(t, key, "rival", 7, p[0])
			})
		})
		rival.Wait()

		if sent := p[0].Counters.Messages.Load(); !errors.Is(err, request.ErrWriteConflict) || sent < 4 {
			t.Errorf("got %v after %d messages; want %v after a prepare, two writes and a resend", err, sent, request.ErrWriteConflict)
		}
	})
}

// A sole replica decides conditions under its key lock, without the fsync that a ballot needs.
func TestConditional_SoleReplica(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		n.mustPut(t, "k", "1", createOnce("1"))
		if _, err := n.Put(t.Context(), "default", "k", []byte("2"), createOnce("2")); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("second write: got %v, want %v", err, request.ErrPrecondition)
		}
		if bound := must.Get(n.store.Meta.Read("ballot-bound"))(t); bound != nil {
			t.Errorf("the node has persisted the ballot bound %x", bound)
		}
	})
}

// While a partition moves, the votes of its old replicas are not enough: a write that the new ones alone have
// acknowledged, under a later layout, need not have reached any of them.
func TestConditional_Rebalance(t *testing.T) {
	inSlowCluster(t, 6, ring.PolicySiblings, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
		key, p, others := c.nthKey(0)
		next := []ring.NodeID{others[0].self, others[1].self, others[2].self}
		state := c.setLayoutEntry(key, ring.Entry{Serving: c.layoutEntry(key).Serving, Next: next, Phase: ring.PhaseCopy})
		storeRival := func() {
			for _, n := range others[:2] {
				must.Get(n.store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindJoin, func(tx *storage.Tx) error {
					tx.Join(sampleObject(state))
					return nil
				}))(t)
			}
		}
		if err := p[0].createInPhases(t, key, storeRival); !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("a majority of the new replicas have another write: got %v, want %v", err, request.ErrWriteConflict)
		}
	})
}

// storeLoserAndWinner gives the nodes a version of createOnce("loser"), and a later one by another coordinator.
func storeLoserAndWinner(t *testing.T, key storage.Key, p []*testNode) {
	t.Helper()
	state := p[0].agent.ClusterState()
	bucket, _ := state.Bucket(key.Bucket)
	var merged *causal.Object
	for i, op := range []causal.OpID{causal.NewOpID(string(state.Secret), "loser", datapath.OpPut, []byte("loser")), {1}} {
		merged = causal.Join(merged, (*causal.Object)(nil).Put(causal.Write{
			Dot: causal.Dot{Actor: causal.Actor(i + 1), Counter: 1}, Stamp: causal.StampOf(time.Now().Add(time.Duration(i-2) * time.Second)),
			Op: op, Policy: causal.Siblings, Generation: bucket.Generation, Value: op[:],
		}))
	}
	for _, n := range p {
		must.Get(n.replica.JoinLocal(t.Context(), key, merged, storage.KindJoin))(t)
	}
}

// A loser's retry also fails after the replication factor has been lowered to one.
func TestConditional_LoserIsRetriedOnSoleReplica(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
		key, p, _ := c.nthKey(0)
		storeLoserAndWinner(t, storage.Key{Bucket: "default", Key: key}, p)
		c.setReplicasAt(t, key, p[:1], p...)

		if _, err := p[0].Put(t.Context(), "default", key, []byte("loser"), createOnce("loser")); !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("retry: %v, want %v", err, request.ErrWriteConflict)
		}
		etag := must.Get(p[0].Get(t.Context(), "default", key, request.ReadOptions{}))(t).ETag
		p[0].mustPut(t, key, "next", request.WriteOptions{IfMatch: etag})
	})
}

// Once the replicas have merged a loser with the winner, none has a version to object with, and in time none has
// the winner's ballot. The loser's retry must fail nevertheless.
func TestConditional_LoserIsRetried(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		storeLoserAndWinner(t, key, p)
		for _, n := range p {
			if _, err := n.Put(t.Context(), key.Bucket, key.Key, []byte("loser"), createOnce("loser")); !errors.Is(err, request.ErrWriteConflict) {
				t.Errorf("retry through %s: %v, want %v", n.host, err, request.ErrWriteConflict)
			}
		}

		// A later write that replaces both vouches only for the winner.
		etag := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t).ETag
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("next"), request.WriteOptions{IfMatch: etag}))(t)
		if _, err := p[0].Put(t.Context(), key.Bucket, key.Key, []byte("loser"), createOnce("loser")); !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("retry after the next write: %v, want %v", err, request.ErrWriteConflict)
		}
	})
}

// A node that has prepared a ballot, as a replica or as its coordinator, still outranks lower ones after a crash.
// Otherwise a write with a lower timestamp could win, and be displaced by the stored loser.
func TestConditional_BallotSurvivesCrash(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 3, d.newDisk, func(t *testing.T, c *cluster) {
		key := storage.Key{Bucket: "default", Key: "k"}
		c.isolateAndMarkDown(c.nodes[2], c.nodes[:2]...)
		c.nodes[0].setClockOffset(10 * time.Second)
		c.nodes[0].prepareWrite(t, datapath.OpPut, key, "", createOnce("loser"))
		prepared := c.nodes[1].replica.RivalBallot(key, ballot.Ballot{Actor: 1})
		if time.Until(prepared.Time()) < time.Second {
			t.Fatalf("the replica knows the ballot %v, want that of the fast clock", prepared.Time())
		}
		c.nodes[0].setClockOffset(0)
		for i, n := range c.nodes[:2] {
			c.restartOnDisk(t, d, i, d.syncedImage(i), nil)
			if rival := n.replica.RivalBallot(key, ballot.Ballot{Actor: 1}); rival < prepared {
				t.Errorf("%s accepts ballots above %v, but had prepared %v", n.host, rival.Time(), prepared.Time())
			}
		}
		time.Sleep(2 * time.Second)
		must.Get(c.nodes[1].coordinateHere(t, key, "winner", createOnce("winner")))(t)
		if stored := must.Get(c.nodes[1].store.Read(t.Context(), key))(t); stored.MaxStamp() <= prepared {
			t.Errorf("the winner has the timestamp %v, and the loser %v", stored.MaxStamp().Time(), prepared.Time())
		}
	})
}

// A coordinator whose clock is ahead prepares a write at one replica and stores it only locally. That replica is then
// replaced, and a rival wins without either of them. The loser must not displace it once the network has healed.
func TestConditional_BallotSurvivesRebalance(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		loser, replaced, staying, joiner := p[0], p[1], p[2], p[3]
		c.splitNetwork(p[:1], p[2:])
		loser.setClockOffset(50 * time.Second)
		lost := loser.prepareWrite(t, datapath.OpPut, key, "loser", createOnce("loser"))
		must.Do(t, lost.storeLocally(t))
		c.splitNetwork(p[:1], p[1:2])

		time.Sleep(5 * time.Second)
		c.moveReplica(t, staying, lost.w.Placement.Partition, replaced, joiner)
		must.Get(staying.Put(t.Context(), key.Bucket, key.Key, []byte("winner"), createOnce("winner")))(t)

		c.reconnect(loser, p[1:]...)
		time.Sleep(10 * time.Second)
		v := must.Get(staying.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t)
		if data, _ := v.Bytes(); string(data) != "winner" {
			t.Errorf("the key has %q, want the winner", data)
		}
	})
}

// moveReplica moves one replica of a partition with the real protocol, and waits until the former one has left.
func (c *cluster) moveReplica(t *testing.T, proposer *testNode, p ring.Partition, from, to *testNode) {
	t.Helper()
	must.Get(proposer.agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		next := state.Clone()
		next.Version++
		next.Change = &ring.Change{Applied: next.Version}

		e := &next.Layout[p]
		e.Next = slices.Clone(e.Serving)
		e.Next[slices.Index(e.Next, from.self)] = to.self
		e.Phase = ring.PhaseWait
		e.Changed = next.Version
		return next.Seal()
	}))(t)

	for deadline := time.Now().Add(20 * time.Second); proposer.agent.ClusterState().Entry(p).StoresWrites(from.self); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the partition has not moved: %+v", proposer.agent.ClusterState().Entry(p))
		}
	}
}

// The persisted bound covers every ballot that the skew limit allows, also if that is more than a minute.
func TestConditional_BoundFollowsSkewLimit(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		ahead := causal.StampOf(time.Now().Add(10 * time.Minute))
		must.Do(t, n.replica.CoverBallot(t.Context(), ahead))
		if must.Get(n.store.Meta.Read("ballot-bound"))(t) != nil {
			t.Error("a ballot beyond the skew limit has raised the bound")
		}

		c.updateSettings(t, func(s *ring.Settings) { s.SkewMillis = (5 * time.Minute).Milliseconds() }, c.nodes...)
		must.Do(t, n.replica.CoverBallot(t.Context(), ahead))
		if must.Get(n.store.Meta.Read("ballot-bound"))(t) == nil {
			t.Error("a ballot from a clock within the skew limit has not raised the bound")
		}
	})
}

// The retry of a winner succeeds on every node, also after its coordinator has replaced the value.
func TestConditional_WinnerIsRetried(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		first := must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("1"), createOnce("1")))(t)
		for _, n := range p {
			if r, err := n.coordinateHere(t, key, "1", createOnce("1")); err != nil || r.ETag != first.ETag {
				t.Errorf("retry on %s: ETag %q, %v; want %q", n.host, r.ETag, err, first.ETag)
			}
		}
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("2"), request.WriteOptions{IfMatch: first.ETag}))(t)
		if _, err := p[1].Put(t.Context(), key.Bucket, key.Key, []byte("1"), createOnce("1")); err != nil {
			t.Errorf("retry after the next write: %v", err)
		}
	})
}

// A write's coordinator fails before it responds, and the next one builds on that write. Its retry succeeds without
// changing the key, also while the next write is in flight, and after the object has evicted its operation.
func TestConditional_RetryAfterTakeover(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW} {
		inSlowCluster(t, 3, policy, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
			etag := must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("first"), createOnce("first")))(t).ETag
			p[0].stop()
			time.Sleep(2 * time.Second)

			var wg sync.WaitGroup
			wg.Go(func() {
				for i := range 10 {
					etag = must.Get(p[1].coordinateHere(t, key, fmt.Sprint(i), request.WriteOptions{IfMatch: etag}))(t).ETag
				}
			})
			time.Sleep(500 * time.Microsecond)
			for _, when := range []string{"during the next write", "after ten writes"} {
				if _, err := p[1].coordinateHere(t, key, "first", createOnce("first")); err != nil {
					t.Errorf("%s: retry %s: %v", policy, when, err)
				}
				wg.Wait()
			}

			if got := p[2].readValue(t, key); got != "9" {
				t.Errorf("%s: the value is %q", policy, got)
			}
		})
	}
}

// A write builds on a stored loser without having seen the winner, and loses too. That proves nothing about the first.
func TestConditional_RetryAfterFailedTakeover(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
		name, p, _ := c.nthKey(0)
		key := storage.Key{Bucket: "default", Key: name}
		p[0].mustPut(t, "creates the bucket", "", request.WriteOptions{})
		must.Do(t, p[0].prepareWrite(t, datapath.OpPut, key, "loser", createOnce("loser")).storeLocally(t))
		loser := must.Get(p[0].store.Read(t.Context(), key))(t)
		must.Get(p[1].replica.JoinLocal(t.Context(), key, loser, storage.KindJoin))(t)

		time.Sleep(5 * time.Millisecond)
		next := p[1].prepareWrite(t, datapath.OpPut, key, "next", request.WriteOptions{IfMatch: read.ETagOf(loser.Siblings)})
		storeVersion(t, name, "rival", 7, p[0], p[2])
		if _, err := next.commit(t); !errors.Is(err, request.ErrWriteConflict) {
			t.Fatalf("the next write: %v, want %v", err, request.ErrWriteConflict)
		}

		if _, err := p[1].coordinateHere(t, key, "loser", createOnce("loser")); !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("retry: %v, want %v", err, request.ErrWriteConflict)
		}
	})
}

// A write on the version of a coordinator whose clock is ahead gets a later timestamp at its first success.
func TestConditional_ClockBehind(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.splitNetwork(p[:1], p[1:2])
		p[0].setClockOffset(10 * time.Second)
		first := must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("1"), request.WriteOptions{}))(t)
		must.Get(p[1].coordinateHere(t, key, "2", request.WriteOptions{IfMatch: first.ETag}))(t)
		if data, _ := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t).Bytes(); string(data) != "2" {
			t.Errorf("the key has %q, want the second value", data)
		}
	})
}

// A fallback coordinates a sloppy write if the forwarding node reaches no replica. Its ballots have no actor, and must
// not compete with its own writes.
func TestConditional_FallbackCoordinates(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		r := must.Get(p[3].coordinateHere(t, key, "1", request.WriteOptions{IfNoneMatch: "*", Strict: request.Off}))(t)
		must.Get(p[3].coordinateHere(t, key, "2", request.WriteOptions{IfMatch: r.ETag, Strict: request.Off}))(t)
	})
}

// On the minority side of a network partition, a conditional write fails without storing anything, unless it has opted
// out of the guarantee or would only become a sibling of a rival.
func TestConditional_MinoritySide(t *testing.T) {
	type read = request.Value
	ifMatch := func(v read) request.WriteOptions { return request.WriteOptions{IfMatch: v.ETag} }
	update := func(v read) request.WriteOptions { return request.WriteOptions{IfMatch: v.ETag, Context: v.Context} }
	with := func(o request.WriteOptions) func(read) request.WriteOptions {
		return func(v read) request.WriteOptions {
			o.IfMatch = cmp.Or(o.IfMatch, v.ETag)
			return o
		}
	}
	for name, tc := range map[string]struct {
		policy   string
		options  func(read) request.WriteOptions
		accepted bool
	}{
		"If-Match":               {ring.PolicySiblings, ifMatch, false},
		"If-Match in lww":        {ring.PolicyLWW, ifMatch, false},
		"update in lww":          {ring.PolicyLWW, update, false},
		"update with siblings":   {ring.PolicySiblings, update, true},
		"update of a document":   {ring.PolicyMerge, update, true},
		"If-Match on a document": {ring.PolicyMerge, ifMatch, false},
		"If-Match: *":            {ring.PolicyLWW, with(request.WriteOptions{IfMatch: "*"}), true},
		"strict=false":           {ring.PolicyLWW, with(request.WriteOptions{Strict: request.Off}), true},
		"sync=false":             {ring.PolicyLWW, with(request.WriteOptions{Unsynced: request.On}), true},
		"w=1":                    {ring.PolicyLWW, with(request.WriteOptions{W: 1}), true},
	} {
		t.Run(name, func(t *testing.T) {
			inClusterWithEnv(t, 5, clusterEnv{write: addLatency}, func(t *testing.T, c *cluster) {
				key, p := c.createBucketAndKey(t, tc.policy)
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(`{"v":1}`), request.WriteOptions{W: request.All}))(t)
				value := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
				c.splitNetwork([]*testNode{p[0], p[3]}, []*testNode{p[1], p[2], p[4]})
				time.Sleep(2 * time.Second)

				// Send the write through the fallback, so that the coordinator must reach the same decision.
				_, err := p[3].Put(t.Context(), key.Bucket, key.Key, []byte(`{"v":2}`), tc.options(value))
				rejected := errors.Is(err, request.ErrQuorum) && request.OutcomeOf(err) == request.None && strings.Contains(err.Error(), "strict=false")
				if tc.accepted && err != nil || !tc.accepted && !rejected {
					t.Errorf("minority side: %v; want accepted = %v", err, tc.accepted)
				}

				if _, err := p[4].Put(t.Context(), key.Bucket, key.Key, []byte(`{"v":3}`), tc.options(value)); err != nil {
					t.Errorf("majority side: %v", err)
				}
			})
		})
	}
}

// Of two creations of a key on both sides of a network partition, only the one with a majority of the primaries
// succeeds, whichever side that is.
func TestConditional_OneWinnerAcrossPartition(t *testing.T) {
	inSlowCluster(t, 5, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.splitNetwork(p[:2], p[2:])
		time.Sleep(2 * time.Second)

		for i := range 40 {
			key := storage.Key{Bucket: key.Bucket, Key: fmt.Sprint(i)}
			if winners := raceAcrossPartition(t, key, createOnce(""), p[0], p[4]); winners != 1 {
				t.Errorf("key %s has %d winners, want 1", key.Key, winners)
			}
		}
	})
}

// raceAcrossPartition sends the same conditional write through a node on each side of a network partition, and
// returns how many succeeded.
func raceAcrossPartition(t *testing.T, key storage.Key, o request.WriteOptions, sides ...*testNode) (winners int) {
	t.Helper()
	for _, n := range sides {
		_, err := n.Put(t.Context(), key.Bucket, key.Key, []byte(n.host), o)
		if err == nil {
			winners++
		} else if request.OutcomeOf(err) != request.None {
			t.Errorf("put through %s may be stored: %v", n.host, err)
		}
	}
	return winners
}

// Three nodes split two and two while one is being replaced. Each side has two primaries, but neither has a majority
// of both the old and the new replica set.
func TestConditional_PartitionDuringReplacement(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicyLWW, func(t *testing.T, c *cluster, _ storage.Key, _ []*testNode) {
		key, p, others := c.nthKey(0)
		joiner := others[0]
		next := []ring.NodeID{p[0].self, p[1].self, joiner.self}
		c.setLayoutEntry(key, ring.Entry{Serving: c.layoutEntry(key).Serving, Next: next, Phase: ring.PhaseCopy})
		c.splitNetwork([]*testNode{p[0], p[2]}, []*testNode{p[1], joiner})
		time.Sleep(2 * time.Second)

		if winners := raceAcrossPartition(t, storage.Key{Bucket: "default", Key: key}, createOnce(""), p[0], p[1]); winners != 0 {
			t.Errorf("%d conditional writes succeeded without a majority of both replica sets", winners)
		}
		if winners := raceAcrossPartition(t, storage.Key{Bucket: "default", Key: key}, request.WriteOptions{}, p[0], p[1]); winners != 2 {
			t.Errorf("%d of 2 unconditional writes succeeded", winners)
		}
	})
}
