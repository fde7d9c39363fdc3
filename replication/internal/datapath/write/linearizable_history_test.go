package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// A retry states its age, so after a jump of all clocks it seems to have begun at another time than its first attempt.
// It is still not applied again.
func TestLinearizable_RetryAfterClockJump(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		size                      int
		jump                      time.Duration
		restarts                  bool
		writesBefore, writesAfter int // relative to the jump
		want                      error
	}{
		"forward":                {size: 3, jump: time.Hour, writesAfter: 20},
		"forward, single node":   {size: 1, jump: 37 * time.Second, writesAfter: 20},
		"forward, then restart":  {size: 3, jump: time.Hour, restarts: true, writesAfter: 20},
		"backward":               {size: 3, jump: -time.Hour, writesAfter: 20},
		"forward, full history":  {size: 3, jump: 2 * time.Second, writesBefore: causal.MaxHistory, want: request.ErrWriteConflict},
		"backward, full history": {size: 1, jump: -time.Hour, writesBefore: causal.MaxHistory, want: request.ErrWriteConflict},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunLinearizable(t, tc.size, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
				time.Sleep(causal.HistoryWindow)
				began := time.Now()
				must.Get(p[0].PutRegister(t, "first", request.WriteOptions{OpID: "op"}))(t)
				p[0].OverwriteRegister(t, tc.writesBefore)

				c.StepAllClocks(tc.jump)
				if tc.restarts {
					p[0].Stop()
					p[0].OpenStore(t, p[0].Machine.Disk)
					c.StartNode(p[0])
					p[0].PullState(t, p[1])
					time.Sleep(3 * time.Second)
				}
				p[0].OverwriteRegister(t, tc.writesAfter)

				for _, n := range p {
					_, err := n.PutRegister(t, "first", request.WriteOptions{OpID: "op", RetryAge: time.Since(began)})
					if !errors.Is(err, tc.want) {
						t.Errorf("the retry at %s returned %v, want %v", n.Host, err, tc.want)
					}
				}
				p[0].ExpectRegister(t, "later")

				// A jump postpones eviction only for a while.
				time.Sleep(3 * time.Minute)
				p[0].OverwriteRegister(t, 1)
				if kept := len(p[0].StoredRegister(t).Register.History); tc.jump > 0 && kept != 1 {
					t.Errorf("the history has %d outcomes three minutes later, want 1", kept)
				}
			})
		})
	}
}

// A clock jump does not let GC purge the outcomes of a deleted key.
func TestLinearizable_TombstoneSurvivesClockJump(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		c.SetOneSecondGrace(t)
		time.Sleep(causal.HistoryWindow)
		began := time.Now()
		must.Get(p[0].PutRegister(t, "first", request.WriteOptions{OpID: "op"}))(t)
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)

		c.StepAllClocks(time.Hour)
		time.Sleep(20 * time.Second)
		must.Get(p[0].PutRegister(t, "first", request.WriteOptions{OpID: "op", RetryAge: time.Since(began)}))(t)
		p[0].ExpectRegister(t, "")
	})
}

// The metadata cache omits a long history, but the tombstone of an expired value has it.
func TestLinearizable_ReclaimKeepsHistory(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		const writes = 40
		p[0].OverwriteRegister(t, writes-1)
		must.Get(p[0].PutRegister(t, string(make([]byte, 64<<10)), request.WriteOptions{TTL: time.Second}))(t)
		if cached := must.Get(p[1].Store.ReadMetadata(t.Context(), nodetest.RegisterKey))(t); len(cached.Register.History) != 0 {
			t.Errorf("the cached metadata has %d outcomes", len(cached.Register.History))
		}

		time.Sleep(5 * time.Minute)
		for _, n := range p {
			o := n.StoredRegister(t)
			if !o.Siblings[0].Tombstone || len(o.Register.History) != writes {
				t.Errorf("%s: tombstone=%t with %d outcomes, want one with %d", n.Host, o.Siblings[0].Tombstone, len(o.Register.History), writes)
			}
		}
	})
}
