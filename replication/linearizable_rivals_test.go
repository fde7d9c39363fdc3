package replication

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
)

// partOfTurn is longer than both phases of a write, and less than half of the timeout of a turn.
const partOfTurn = 20 * time.Millisecond

// withRivals runs f on a cluster in which the first two primaries of registerKey reach only the third.
func withRivals(t *testing.T, f func(t *testing.T, c *cluster, p []*testNode)) {
	t.Helper()
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		c.splitNetwork(p[:1], p[1:2])
		f(t, c, p)
	})
}

// takeTurn runs the first phase of a put once, and keeps the key's lock and the turns.
func (n *testNode) takeTurn(t *testing.T, value string) phasedWrite {
	t.Helper()
	put := n.beginAttempt(t, datapath.OpPut, registerKey, value, request.WriteOptions{})
	if err := put.attempt.Prepare(t.Context(), put.w); err != nil {
		t.Errorf("first phase at %s: %v", n.host, err)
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
			withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
				first := p[tc.first].takeTurn(t, "first")
				prepared := make(chan phasedWrite, 1)
				go func() { prepared <- p[tc.second].takeTurn(t, "second") }()
				time.Sleep(partOfTurn)

				proposedAt := time.Now()
				if _, err := first.commit(t); err != nil {
					t.Errorf("the first write was preempted: %v", err)
				}
				must.Get((<-prepared).commit(t))(t)
				if elapsed := time.Since(proposedAt); elapsed > partOfTurn {
					t.Errorf("the second write ended %v after the first was proposed", elapsed)
				}
				p[0].expectRegister(t, "second")
			})
		})
	}
}

// A coordinator that stalls between its phases does not block the key, and its late proposal is refused.
func TestRivals_UnusedTurnExpires(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
		stalled := p[0].takeTurn(t, "stalled")
		must.Get(p[1].takeTurn(t, "next").commit(t))(t)

		if _, err := stalled.commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("the late proposal returned %v, want %v", err, placement.ErrOutranked)
		}
		p[0].expectRegister(t, "next")
	})
}

// A lower ballot is refused without waiting for the turn of a higher one.
func TestRivals_LowerBallotDoesNotWait(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
		p[0].setClockOffset(time.Second)
		defer p[0].takeTurn(t, "higher").attempt.Close()

		began := time.Now()
		lower := p[1].beginAttempt(t, datapath.OpPut, registerKey, "lower", request.WriteOptions{})
		defer lower.attempt.Close()
		err := lower.attempt.Prepare(t.Context(), lower.w)
		if elapsed := time.Since(began); !errors.Is(err, placement.ErrOutranked) || elapsed > partOfTurn {
			t.Errorf("the first phase returned %v after %v", err, elapsed)
		}
	})
}

// startWaitingRead begins a read, and returns once it waits for the key's lock. The result waits for the read to end.
func (n *testNode) startWaitingRead(t *testing.T, want string) (wait func()) {
	var read sync.WaitGroup
	read.Go(func() {
		v, err := n.Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{})
		if data, _ := v.Bytes(); err != nil || string(data) != want {
			t.Errorf("the read returned %q, %v; want %q", data, err, want)
		}
	})
	time.Sleep(partOfTurn)
	return read.Wait
}

// A waiting read returns a proposal that began after it, without a further message.
func TestRivals_ReadSharesLaterProposal(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
		must.Get(p[1].takeTurn(t, "missed").commit(t))(t)
		put := p[0].takeTurn(t, "later")
		wait := p[0].startWaitingRead(t, "later")

		defer p[0].machine.Hold(message.MethodPrepare).Release()
		must.Get(put.commit(t))(t)
		wait()
	})
}

// A proposal that began before a read may have been replaced before it too, although its write still has the key's lock.
func TestRivals_ReadIgnoresEarlierProposal(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
		put := p[0].takeTurn(t, "replaced")
		must.Get(write.Commit(t.Context(), put.attempt, put.w))(t)
		must.Get(p[1].takeTurn(t, "current").commit(t))(t)

		wait := p[0].startWaitingRead(t, "current")
		put.attempt.Close()
		wait()
	})
}

// A read that has seen a vote above its own copy proposes without reading the votes again.
func TestRivals_StaleReadProposesAtOnce(t *testing.T) {
	withRivals(t, func(t *testing.T, _ *cluster, p []*testNode) {
		must.Get(p[1].takeTurn(t, "missed").commit(t))(t)
		settle()

		before := p[0].dispatcher.Counters.Messages.Load()
		p[0].expectRegister(t, "missed")
		if sent := p[0].dispatcher.Counters.Messages.Load() - before; sent != 3 {
			t.Errorf("the read sent %d messages, want one for the votes and one for each phase", sent)
		}
	})
}
