//go:build long

package orchestrator

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
)

// image is the release with which an orchestrator starts replicas, as far as its format level shows.
type image struct{ level atomic.Int64 }

func (i *image) configure(o *henge.Options) {
	leaveOnShutdown(o)
	o.GCInterval = time.Hour // a day of rounds at the usual interval of these tests would take minutes

	join, level := o.Seams.Membership, int(i.level.Load())
	o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
		self.Level = level
		view, err := join(self)
		if err != nil {
			return nil, err
		}
		gossip, ok := view.(*podGossip)
		if !ok {
			return nil, fmt.Errorf("cannot announce format level %d: the membership is a %T", level, view)
		}
		return gossipAtLevel{gossip, level}, nil
	}
}

// gossipAtLevel announces another format level than its node supports.
type gossipAtLevel struct {
	*podGossip
	level int
}

func (g gossipAtLevel) Announce(self ring.Peer) {
	self.Level = g.level
	g.podGossip.Announce(self)
}

// deploy replaces all replicas by new ones with empty volumes, and returns the status afterwards.
func (i *image) deploy(o *orchestrator, level int) henge.Status {
	o.t.Helper()
	i.level.Store(int64(level))
	must.Do(o.t, errors.Join(o.rollOut(gracePeriod)...))
	o.awaitMembers(3)

	time.Sleep(10 * time.Second)
	return o.readyNodes()[0].Status(o.t.Context())
}

// A rollback restarts the day after which the format level rises. Hourly rollouts that replace every member do not.
func TestUpgrade_LevelRisesDespiteRollouts(t *testing.T) {
	must.SkipUnlessLong(t)

	var image image
	image.level.Store(ring.MinLevel)
	withOrchestrator(t, 3, image.configure, func(t *testing.T, o *orchestrator) {
		first := image.deploy(o, ring.Level).LevelRisesAt
		if status := image.deploy(o, ring.MinLevel); first.IsZero() || status.Level != ring.MinLevel || !status.LevelRisesAt.IsZero() {
			t.Fatalf("the rise was due at %v; after a rollback, the level is %d and rises at %v", first, status.Level, status.LevelRisesAt)
		}
		o.wantNoFailures()
		o.stopLoad() // its keys are checked at the end

		time.Sleep(10 * time.Minute)
		began := time.Now()
		risesAt := image.deploy(o, ring.Level).LevelRisesAt
		if risesAt.Before(began.Add(24*time.Hour)) || risesAt.After(time.Now().Add(24*time.Hour)) {
			t.Fatalf("after an upgrade that began at %v, the level rises at %v", began, risesAt)
		}

		for hour := 1; hour < 24; hour++ {
			time.Sleep(time.Until(began.Add(time.Duration(hour) * time.Hour)))
			if status := image.deploy(o, ring.Level); status.Level != ring.MinLevel || !status.LevelRisesAt.Equal(risesAt) {
				t.Fatalf("after rollout %d, the level is %d and rises at %v, want %v", hour, status.Level, status.LevelRisesAt, risesAt)
			}
		}

		// Check both sides of the announced time.
		time.Sleep(time.Until(risesAt) - time.Second)
		if level := o.readyNodes()[0].Layout().Level; level != ring.MinLevel {
			t.Errorf("the level is %d a second early", level)
		}
		time.Sleep(5 * time.Second)
		for _, node := range o.readyNodes() {
			if status := node.Status(t.Context()); status.Level != ring.Level || status.HeldBack != "" {
				t.Errorf("%s is at level %d: %s", status.Name, status.Level, status.HeldBack)
			}
		}
	})
}
