package storage

import (
	"context"
	"time"
)

// CommitLatency describes how fast the disk accepts writes.
type CommitLatency struct {
	Last      time.Duration // of the last WAL fsync
	Recent    time.Duration // of the faster of the last two, so that a single stall does not count
	InFlight  time.Duration // how long the fsync or write in progress has taken; 0 if there is none
	SinceSync time.Duration // since the latest fsync began
}

// Latency returns the current measurements. It never waits for the disk.
func (s *Committer) Latency() CommitLatency {
	l := CommitLatency{Recent: s.syncs.recentDuration(), InFlight: s.syncs.runningTime()}

	s.syncs.mu.Lock()
	l.Last = s.syncs.durations[0]
	l.SinceSync = time.Since(s.syncs.lastStart)
	s.syncs.mu.Unlock()

	// A write that starts a new WAL file waits for the disk before it reaches its fsync.
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	if at := s.commits.drainedAt; !at.IsZero() {
		l.InFlight = max(l.InFlight, time.Since(at))
	}
	return l
}

// Probe is like Barrier, but waits for an fsync even if all writes are durable, in order to measure the disk.
func (s *Committer) Probe(ctx context.Context) error {
	if err := s.engine.enter(); err != nil {
		return err
	}
	defer s.engine.gate.leave()
	return s.waitForSync(ctx, s.joinNextSync())
}
