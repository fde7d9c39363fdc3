package automanage

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// These tests cover the inputs that the search does not vary.

// Each condition alone delays the removal of node 5, which has been down for 45 minutes.
func TestCluster_RemovalObstacles(t *testing.T) {
	gone := []ring.NodeID{5}
	for name, tc := range map[string]struct {
		change func(*Cluster)
		want   Reason
	}{
		"in gossip":     {func(c *Cluster) { c.Liveness[5] = Unresponsive }, StillRunning},
		"seen by one":   {func(c *Cluster) { c.Reports[2] = Report{} }, StillRunning},
		"broken link":   {func(c *Cluster) { c.Reports[2] = Report{SeesDown: []ring.NodeID{3, 5}} }, OtherMemberDown},
		"rebuilding":    {func(c *Cluster) { c.Reports[2] = Report{SeesDown: gone, IsRebuilding: true} }, MemberUnhealthy},
		"staged steps":  {func(c *Cluster) { c.HasStagedSteps = true }, StepsStaged},
		"paused change": {func(c *Cluster) { c.State.Change = &ring.Change{Paused: true} }, ChangePaused},
		"only copy":     {func(c *Cluster) { c.State.Layout[0].Serving = gone }, OnlyCopy},
		"rebuild with N of 1": {func(c *Cluster) {
			c.State.Replicas = 1
			c.Candidates = []ring.Member{newMember(6, 5)}
		}, OnlyCopy},
		"shutdown during maintenance": {func(c *Cluster) {
			c.State.Settings.RemoveAfterMillis = time.Hour.Milliseconds()
			c.Reports[2] = Report{SeesDown: gone, StoppingSince: time.Unix(1, 0)}
		}, Countdown},
		"served with an expelled member": {func(c *Cluster) {
			c.State = must.Get(Apply(c.State, []ring.Step{removal{gone: newMember(4, 4)}.step()}))(t)
		}, ExpulsionInProgress},
		"joined before an expulsion": {func(c *Cluster) {
			c.State = must.Get(firstState(4))(t)
			c.State = must.Get(c.State.ApplySteps(ring.Step{Verb: ring.VerbAdd, Node: 5, Member: new(newMember(5, 5))}))(t)
			c.State = must.Get(c.State.Amended(4, nil))(t)
		}, ExpulsionInProgress},
	} {
		w := (&search{t: t, replicas: 5}).firstWorld(0)
		w.delete(5)
		w.outage, w.elapsed = 5, 9
		c := w.observe()
		if d := c.Decide(); len(d.Steps) != 1 {
			t.Fatalf("without an obstacle, the decision is %+v", d)
		}

		tc.change(&c)
		if d := c.Decide(); len(d.Waits) != 1 || d.Waits[0].Reason != tc.want {
			t.Errorf("%s: the decision is %+v, want to wait for %q", name, d, tc.want)
		}
	}
}

// Of two new processes with one name, only the later is added.
func TestCluster_AddsNameOnce(t *testing.T) {
	c := Cluster{State: must.Get(firstState(3))(t), Candidates: []ring.Member{newMember(5, 4), newMember(4, 4)}}
	if d := c.Decide(); len(d.Steps) != 1 || d.Steps[0].Node != 5 {
		t.Errorf("the decision is %+v", d)
	}
}

func TestSelf_GivesUp(t *testing.T) {
	for name, tc := range map[string]struct {
		self Self
		want Action
	}{
		"late successor":    {Self{BlockedFor: 9 * time.Minute}, KeepWaiting},
		"no successor":      {Self{BlockedFor: 10 * time.Minute}, GiveUp},
		"later deadline":    {Self{BlockedFor: time.Hour, HasDeadline: true}, KeepWaiting},
		"all shutting down": {Self{BlockedFor: 30 * time.Second, HasDeadline: true, AreOthersStopping: true}, GiveUp},
	} {
		s := tc.self
		s.View = View{State: must.Get(firstState(3))(t), Reports: map[ring.NodeID]Report{}}
		s.ID = 1
		s.WantsToLeave = true
		s.StoppingSince = time.Unix(1, 0)
		s.Refusal = &Wait{Reason: PlanRefused}
		if got, _ := s.Decide(); got != tc.want {
			t.Errorf("%s: action %d, want %d", name, got, tc.want)
		}
	}
}
