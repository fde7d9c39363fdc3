package write_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

// partOfTurn is longer than both phases of a write, and less than half of the timeout of a turn.
const partOfTurn = 20 * time.Millisecond

// withRivals runs f on a cluster in which the first two primaries of RegisterKey reach only the third.
func withRivals(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node)) {
	t.Helper()
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		c.SplitNetwork(p[:1], p[1:2])
		f(t, c, p)
	})
}

// takeTurn runs the first phase of a put once, and keeps the key's lock and the turns.
func takeTurn(t *testing.T, n *nodetest.Node, value string) nodetest.PhasedWrite {
	t.Helper()
	put := n.BeginAttempt(t, datapath.OpPut, nodetest.RegisterKey, value, request.WriteOptions{})
	if err := put.Attempt.Prepare(t.Context(), put.Operation); err != nil {
		t.Errorf("first phase at %s: %v", n.Host, err)
	}
	return put
}

// A higher ballot waits until the previous coordinator has proposed, and no longer, so neither write needs a second attempt.
func TestRivals_TakeTurns(t *testing.T) {
	for name, tc := range map[string]struct{ first, second int }{
		"at a third node":           {0, 1},
		"at the first coordinator":  {2, 0},
		"at the second coordinator": {0, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
				first := takeTurn(t, p[tc.first], "first")
				prepared := make(chan nodetest.PhasedWrite, 1)
				go func() { prepared <- takeTurn(t, p[tc.second], "second") }()
				time.Sleep(partOfTurn)

				proposedAt := time.Now()
				if _, err := first.Commit(t); err != nil {
					t.Errorf("the first write was preempted: %v", err)
				}
				must.Get((<-prepared).Commit(t))(t)
				if elapsed := time.Since(proposedAt); elapsed > partOfTurn {
					t.Errorf("the second write ended %v after the first was proposed", elapsed)
				}
				p[0].ExpectRegister(t, "second")
			})
		})
	}
}

// A coordinator that stalls between its phases does not block the key, and its late proposal is refused.
func TestRivals_UnusedTurnExpires(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		stalled := takeTurn(t, p[0], "stalled")
		must.Get(takeTurn(t, p[1], "next").Commit(t))(t)

		if _, err := stalled.Commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("the late proposal returned %v, want %v", err, placement.ErrOutranked)
		}
		p[0].ExpectRegister(t, "next")
	})
}

// A lower ballot is refused without waiting for the turn of a higher one.
func TestRivals_LowerBallotDoesNotWait(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		p[0].SetClockOffset(time.Second)
		defer takeTurn(t, p[0], "higher").Attempt.Close()

		began := time.Now()
		lower := p[1].BeginAttempt(t, datapath.OpPut, nodetest.RegisterKey, "lower", request.WriteOptions{})
		defer lower.Attempt.Close()
		err := lower.Attempt.Prepare(t.Context(), lower.Operation)
		if elapsed := time.Since(began); !errors.Is(err, placement.ErrOutranked) || elapsed > partOfTurn {
			t.Errorf("the first phase returned %v after %v", err, elapsed)
		}
	})
}

// startWaitingRead begins a read, and returns once it waits for the key's lock. The result waits for the read to end.
func startWaitingRead(t *testing.T, n *nodetest.Node, want string) (wait func()) {
	var read sync.WaitGroup
	read.Go(func() {
		v, err := n.Get(t.Context(), nodetest.RegisterKey.Bucket, nodetest.RegisterKey.Key, request.ReadOptions{})
		if data, _ := v.Bytes(); err != nil || string(data) != want {
			t.Errorf("the read returned %q, %v; want %q", data, err, want)
		}
	})
	time.Sleep(partOfTurn)
	return read.Wait
}

// A waiting read returns a proposal that began after it, without a further message.
func TestRivals_ReadSharesLaterProposal(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(takeTurn(t, p[1], "missed").Commit(t))(t)
		put := takeTurn(t, p[0], "later")
		wait := startWaitingRead(t, p[0], "later")

		defer p[0].Machine.Hold(message.MethodPrepare).Release()
		must.Get(put.Commit(t))(t)
		wait()
	})
}

// A proposal that began before a read may have been replaced before it too, although its write still has the key's lock.
func TestRivals_ReadIgnoresEarlierProposal(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		put := takeTurn(t, p[0], "replaced")
		must.Get(write.Commit(t.Context(), put.Attempt, put.Operation))(t)
		must.Get(takeTurn(t, p[1], "current").Commit(t))(t)

		wait := startWaitingRead(t, p[0], "current")
		put.Attempt.Close()
		wait()
	})
}

// A read that has waited for a proposal confirms it without the key's lock, so that the next write need not wait for that.
func TestRivals_WaitingReadDoesNotDelayWrites(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		put := takeTurn(t, p[0], "first")
		must.Do(t, put.StoreLocally(t))
		defer startWaitingRead(t, p[0], "first")()
		must.Get(put.Attempt.Replicate(t.Context(), put.Operation))(t)

		// Stop the read in the round trip that confirms the value.
		confirmation := p[0].Machine.Hold(message.MethodPrepare)
		defer confirmation.Release()
		put.Attempt.Close()
		confirmation.Await()
		confirmation.PassLaterCalls()

		began := time.Now()
		takeTurn(t, p[0], "next").Attempt.Close()
		if elapsed := time.Since(began); elapsed > partOfTurn {
			t.Errorf("the first phase of the next write took %v", elapsed)
		}
	})
}

// A read that has seen a vote above its own copy proposes without reading the votes again.
func TestRivals_StaleReadProposesAtOnce(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(takeTurn(t, p[1], "missed").Commit(t))(t)
		nodetest.Settle()

		before := p[0].Dispatcher.Counters.Messages.Load()
		p[0].ExpectRegister(t, "missed")
		if sent := p[0].Dispatcher.Counters.Messages.Load() - before; sent != 3 {
			t.Errorf("the read sent %d messages, want one for the votes and one for each phase", sent)
		}
	})
}
