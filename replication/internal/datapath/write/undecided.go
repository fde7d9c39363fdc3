package write

import (
	"errors"
	"sync"

	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// A conditional write that has not won its votes is stored all the same, and is the key's value until the rival that has
// outranked it is stored too. An atomic update that finds nothing left to do must not rely on that value.

// ErrValueContested is returned by Attempt.Confirm if the update must write the value again, under its own ballot.
var ErrValueContested = errors.New("a write with a higher ballot may still replace the value")

// maxUndecidedKeys limits an undecidedTable, which grows only by the keys whose latest conditional write has failed.
const maxUndecidedKeys = 1 << 16

// undecidedTable has the timestamp of each key's latest conditional write on this node, unless that has won. A higher
// ballot alone proves no danger, because failed conditions and restarts leave one too. Writing the value again for each
// of those would replace the puts on the minority side of a network partition.
type undecidedTable struct {
	mu    sync.Mutex
	byKey map[storage.Key]causal.Stamp
}

func (ut *undecidedTable) add(key storage.Key, stamp causal.Stamp) {
	ut.mu.Lock()
	defer ut.mu.Unlock()
	if ut.byKey == nil || len(ut.byKey) == maxUndecidedKeys {
		ut.byKey = make(map[storage.Key]causal.Stamp)
	}
	ut.byKey[key] = max(ut.byKey[key], stamp)
}

func (ut *undecidedTable) remove(key storage.Key, stamp causal.Stamp) {
	ut.mu.Lock()
	defer ut.mu.Unlock()
	if ut.byKey[key] <= stamp {
		delete(ut.byKey, key)
	}
}

// isContested reports whether the key's current object comes from an undecided write that does not outrank rival.
func (ut *undecidedTable) isContested(key storage.Key, current *causal.Object, rival causal.Stamp) bool {
	ut.mu.Lock()
	defer ut.mu.Unlock()
	stamp, isUndecided := ut.byKey[key]
	return isUndecided && stamp == current.MaxStamp() && rival >= causal.StampOf(stamp.Time())
}
