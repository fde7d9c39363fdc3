package client

import (
	"testing"
	"time"
)

func TestNearestFirst_FollowsOnlyLargeAndLastingDifferences(t *testing.T) {
	for name, tc := range map[string]struct {
		coordinator, other []int // successive measurements, in milliseconds
		want               bool
	}{
		"idle, one region":       {[]int{3, 3}, []int{1, 1}, false},
		"queueing under load":    {[]int{30, 25}, []int{9, 8}, false},
		"one pause":              {[]int{1, 200}, []int{1, 1}, false},
		"another region":         {[]int{30, 30}, []int{1, 1}, true},
		"pause at the start":     {[]int{30}, []int{1}, false},
		"coordinator stays slow": {[]int{1, 50, 50}, []int{1, 1, 1}, true},
		"coordinator recovers":   {[]int{50, 50, 1}, []int{1, 1, 1}, false},
	} {
		replicas := []*node{{nodeHealth: &nodeHealth{}}, {nodeHealth: &nodeHealth{}}}
		for i := range tc.coordinator {
			replicas[0].recordPing(time.Duration(tc.coordinator[i]) * time.Millisecond)
			replicas[1].recordPing(time.Duration(tc.other[i]) * time.Millisecond)
		}
		if order, _ := nearestFirst(replicas); (order[0] == replicas[1]) != tc.want {
			t.Errorf("%s: avoids the coordinator: %v, want %v", name, !tc.want, tc.want)
		}
	}
}

// A fast response proves that the coordinator is near, however long its pings have queued, but only until it has been
// slow in two measurements.
func TestNearestFirst_TrustsFastResponses(t *testing.T) {
	coordinator := &node{nodeHealth: &nodeHealth{}}
	other := &node{nodeHealth: &nodeHealth{}}
	other.recordPing(time.Millisecond)
	other.recordPing(time.Millisecond)
	const slow, fast = 30 * time.Millisecond, 2 * time.Millisecond

	for _, step := range []struct {
		name        string
		record      func(time.Duration)
		elapsed     time.Duration
		wantAvoided bool
	}{
		{"initial measurement", coordinator.recordPing, slow, false},
		{"fast request", coordinator.recordResponse, fast, false},
		{"slow request", coordinator.recordResponse, slow, false},
		{"first slow measurement", coordinator.recordPing, slow, false},
		{"second slow measurement", coordinator.recordPing, slow, true},
		{"another fast request", coordinator.recordResponse, fast, false},
	} {
		step.record(step.elapsed)
		if _, avoided := nearestFirst([]*node{coordinator, other}); avoided != step.wantAvoided {
			t.Errorf("after the %s, avoids the coordinator: %v, want %v", step.name, avoided, step.wantAvoided)
		}
	}
}
