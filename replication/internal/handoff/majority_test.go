package handoff

import (
	"testing"
	"time"
)

// MajorityLag covers a hint once a majority of the primaries has its write, although the hint remains for its target.
func TestMajorityLag_CoversReplicatedHints(t *testing.T) {
	for name, tc := range map[string]struct {
		isReference     bool
		down, rejecting []int // indexes of the primaries, of which the first is the target
		isCovered       bool
	}{
		"target is down":           {down: []int{0}, isCovered: true},
		"target rejects the hint":  {rejecting: []int{0}, isCovered: true},
		"two primaries are down":   {down: []int{0, 1}},
		"two primaries reject it":  {rejecting: []int{0, 1}},
		"reference, target down":   {isReference: true, down: []int{0}, isCovered: true},
		"reference, target reject": {isReference: true, rejecting: []int{0}, isCovered: true},
	} {
		t.Run(name, func(t *testing.T) {
			runTest(t, Options{}, func(t *testing.T, env *testEnv) {
				key, primaries := env.findKey(0, tc.isReference)
				if primaries[0] == env.ID {
					primaries = primaries[1:]
				}
				for _, i := range tc.down {
					env.setDown(true, primaries[i])
				}
				for _, i := range tc.rejecting {
					env.setRejecting(primaries[i], true)
				}

				if tc.isReference {
					env.storeReferenceHint(key, "v", primaries[0])
				} else {
					env.storeHint(key, "v", 1, 2, primaries[0])
				}
				if lag := env.handoff.MajorityLag(); lag == 0 {
					t.Error("the hint is covered before a delivery pass has read it")
				}

				time.Sleep(time.Minute)
				if lag := env.handoff.MajorityLag(); lag < time.Minute != tc.isCovered || env.readHint(key) == nil {
					t.Errorf("the lag is %v with the hint %+v, want it covered: %t", lag, env.readHint(key), tc.isCovered)
				}
			})
		})
	}
}
