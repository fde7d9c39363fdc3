package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

func (n *testNode) overwriteRegister(t *testing.T, times int) {
	t.Helper()
	for range times {
		must.Get(n.putRegister(t, "later", request.WriteOptions{}))(t)
	}
}

// stepAllClocks steps every wall clock, and waits until the nodes have measured each other's again.
func (c *cluster) stepAllClocks(offset time.Duration) {
	for _, n := range c.nodes {
		n.setClockOffset(offset)
	}
	time.Sleep(6 * time.Second)
}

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
			inLinearizableCluster(t, tc.size, func(t *testing.T, c *cluster, p []*testNode) {
				time.Sleep(causal.HistoryWindow)
				began := time.Now()
				must.Get(p[0].putRegister(t, "first", request.WriteOptions{OpID: "op"}))(t)
				p[0].overwriteRegister(t, tc.writesBefore)

				c.stepAllClocks(tc.jump)
				if tc.restarts {
					p[0].stop()
					p[0].openStore(t, p[0].machine.Disk)
					c.startNode(p[0])
					p[0].pullState(t, p[1])
					time.Sleep(3 * time.Second)
				}
				p[0].overwriteRegister(t, tc.writesAfter)

				for _, n := range p {
					_, err := n.putRegister(t, "first", request.WriteOptions{OpID: "op", RetryAge: time.Since(began)})
					if !errors.Is(err, tc.want) {
						t.Errorf("the retry at %s returned %v, want %v", n.host, err, tc.want)
					}
				}
				p[0].expectRegister(t, "later")

				// A jump postpones eviction only for a while.
				time.Sleep(3 * time.Minute)
				p[0].overwriteRegister(t, 1)
				if kept := len(p[0].storedRegister(t).Register.History); tc.jump > 0 && kept != 1 {
					t.Errorf("the history has %d outcomes three minutes later, want 1", kept)
				}
			})
		})
	}
}

// A clock jump does not let GC purge the outcomes of a deleted key.
func TestLinearizable_TombstoneSurvivesClockJump(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		c.setOneSecondGrace(t)
		time.Sleep(causal.HistoryWindow)
		began := time.Now()
		must.Get(p[0].putRegister(t, "first", request.WriteOptions{OpID: "op"}))(t)
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)

		c.stepAllClocks(time.Hour)
		time.Sleep(20 * time.Second)
		must.Get(p[0].putRegister(t, "first", request.WriteOptions{OpID: "op", RetryAge: time.Since(began)}))(t)
		p[0].expectRegister(t, "")
	})
}

// The metadata cache omits a long history, but the tombstone of an expired value has it.
func TestLinearizable_ReclaimKeepsHistory(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		const writes = 40
		p[0].overwriteRegister(t, writes-1)
		must.Get(p[0].putRegister(t, string(make([]byte, 64<<10)), request.WriteOptions{TTL: time.Second}))(t)
		if cached := must.Get(p[1].store.ReadMetadata(t.Context(), registerKey))(t); len(cached.Register.History) != 0 {
			t.Errorf("the cached metadata has %d outcomes", len(cached.Register.History))
		}

		time.Sleep(5 * time.Minute)
		for _, n := range p {
			o := n.storedRegister(t)
			if !o.Siblings[0].Tombstone || len(o.Register.History) != writes {
				t.Errorf("%s: tombstone=%t with %d outcomes, want one with %d", n.host, o.Siblings[0].Tombstone, len(o.Register.History), writes)
			}
		}
	})
}
