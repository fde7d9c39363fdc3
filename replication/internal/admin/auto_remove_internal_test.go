package admin

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Only the time between two polls without an obstacle counts, and not a pause of the process or a jump of its clock.
func TestRemovalCountdown_CountsHealthyTime(t *testing.T) {
	const interval = 10 * time.Second
	errOther := errors.New("another member is down")

	var c removalCountdown
	now := time.Unix(0, 0)
	for i, poll := range []struct {
		after    time.Duration
		obstacle error
		want     time.Duration
	}{
		{interval, nil, 0},
		{interval, nil, interval},
		{interval, errOther, interval},
		{interval, nil, interval},
		{-time.Hour, nil, interval},
		{time.Hour, nil, 2*interval + maxRemovalPollDelay},
		{interval, errStillRunning, 0},
		{interval, nil, 0},
	} {
		now = now.Add(poll.after)
		c.recordPoll(now, interval, poll.obstacle)
		if c.elapsed != poll.want {
			t.Errorf("after poll %d, %v have elapsed, want %v", i, c.elapsed, poll.want)
		}
	}
}

func TestCheckWitness_Obstacles(t *testing.T) {
	gone := ring.Member{ID: 3, Name: "n3"}
	down := func(m ring.Member) request.MemberStatus {
		return request.MemberStatus{ID: m.ID, Name: m.Name, Health: request.HealthDown}
	}
	for want, status := range map[string]request.Status{
		"is still running": {},
		"cannot reach n2":  {Members: []request.MemberStatus{down(gone), down(ring.Member{ID: 2, Name: "n2"})}},
		"is rebuilding":    {Members: []request.MemberStatus{down(gone)}, Rebuilding: true},
	} {
		if err := checkWitness(&status, gone); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the obstacle is %v, want %q", err, want)
		}
	}
}

// A member with the only copy of a key is never removed, even if a node with its name is waiting.
func TestCheckRedundancy_OnlyCopy(t *testing.T) {
	state := &ring.State{Replicas: 1, Members: []ring.Member{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, Layout: []ring.Entry{{Serving: []ring.NodeID{4}}}}
	for _, with := range []*ring.Member{nil, {ID: 5}} {
		if err := checkRedundancy(state, removal{gone: state.Members[3], with: with}); err == nil {
			t.Errorf("with the replacement %v, the member would be removed", with)
		}
	}
}
