package model

import (
	"fmt"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// checkLocks checks that fencing tokens grow and that leases do not overlap.
func (m *Model) checkLocks(result *checker.Result) {
	for _, k := range m.keysOf(LockBucket) {
		for i, a := range k.grants {
			result.Stats["grants"]++
			m.countJudged(result, a)
			for _, b := range k.grants[i+1:] {
				switch {
				case max(a.Ended, b.Ended) >= k.rolledBackAt:
				case a.Number == b.Number:
					report(result, fmt.Sprintf("token %d was granted twice", a.Number), a, b)
				case a.Ended < b.Began && b.Number < a.Number:
					report(result, fmt.Sprintf("token %d was granted after token %d", b.Number, a.Number), a, b)
				case a.Ended < b.HeldTo && b.Ended < a.HeldTo && !m.HasWrongClientClocks:
					report(result, fmt.Sprintf("the leases of tokens %d and %d overlap", a.Number, b.Number), a, b)
				}
			}
		}
	}
}
