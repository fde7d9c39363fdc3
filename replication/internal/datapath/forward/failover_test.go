package forward

import (
	"testing"
)

// The decision about a silent coordinator, for each rule of the protocol.
func TestFailover_Decision(t *testing.T) {
	type facts = silentCoordinator
	for name, tc := range map[string]struct {
		facts facts
		want  failoverAction
	}{
		"read":                                {facts{canWait: true, isUp: true}, failOver},
		"read with a partial response":        {facts{canWait: true, isUp: true, hasKeepAlive: true}, failOver},
		"put without a keep-alive":            {facts{isWrite: true, canWait: true, isUp: true}, failOver},
		"put after a keep-alive":              {facts{isWrite: true, canWait: true, isUp: true, hasKeepAlive: true}, keepWaiting},
		"put after a keep-alive, node down":   {facts{isWrite: true, canWait: true, hasKeepAlive: true}, failOver},
		"put after a keep-alive, out of time": {facts{isWrite: true, isUp: true, hasKeepAlive: true}, failOver},
		"put in a partition":                  {facts{isWrite: true, canWait: true, isPartitioned: true}, failOver},
		"condition, node down":                {facts{isWrite: true, waitsForCoordinator: true, canWait: true}, keepWaiting},
		"condition, out of time":              {facts{isWrite: true, waitsForCoordinator: true}, failOver},
		"condition in a partition":            {facts{isWrite: true, waitsForCoordinator: true, canWait: true, isPartitioned: true}, failOverEarly},
		"condition in a partition, node up":   {facts{isWrite: true, waitsForCoordinator: true, canWait: true, isPartitioned: true, isUp: true}, keepWaiting},
		"condition in a partition, relayed":   {facts{isWrite: true, waitsForCoordinator: true, canWait: true, isPartitioned: true, isUp: true, isRelayed: true}, failOverEarly},
	} {
		if got := tc.facts.decide(); got != tc.want {
			t.Errorf("%s: got action %d, want %d", name, got, tc.want)
		}
	}
}

// A silent coordinator is marked down only if a live one would have responded by now.
func TestFailover_OwesKeepAlive(t *testing.T) {
	type facts = silentCoordinator
	for name, tc := range map[string]struct {
		facts facts
		want  bool
	}{
		"put":                    {facts{isWrite: true, sendsKeepAlives: true}, true},
		"put after a keep-alive": {facts{isWrite: true, sendsKeepAlives: true, hasKeepAlive: true}, false},
		"large put":              {facts{isWrite: true, sendsKeepAlives: true, isLarge: true}, false},
		"older format level":     {facts{isWrite: true}, false},
		"read":                   {facts{sendsKeepAlives: true}, false},
	} {
		if got := tc.facts.owesKeepAlive(); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
