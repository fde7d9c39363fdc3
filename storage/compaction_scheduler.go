package storage

import "github.com/cockroachdb/pebble/v2"

// compactionScheduler is Pebble's default scheduler without its ticker, which wakes an idle process ten times a second.
// The ticker only notices that a growing backlog allows a further concurrent compaction. We check that after each flush,
// and the embedded scheduler does whenever a compaction ends.
type compactionScheduler struct {
	*pebble.ConcurrencyLimitScheduler
}

func newCompactionScheduler() compactionScheduler {
	return compactionScheduler{pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()} // the only exported constructor
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. Pebble calls it after a flush.
func (s compactionScheduler) UpdateGetAllowedWithoutPermission() {
	// Returning a grant makes the scheduler start the waiting compactions. That needs the database's mutex, which the
	// caller holds. Unregister waits for the goroutine if it has begun to use the database.
	if granted, grant := s.TrySchedule(); granted {
		go grant.Done()
	}
}
