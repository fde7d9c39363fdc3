package disk

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Flushes and compactions are bursty: a memtable fills for seconds, and Pebble then writes it out as fast as the CPU
// and the disk allow, while requests wait for both. The pacer spreads that work over time instead. A background writer
// pauses after each chunk of an sstable, for as long as the stricter of two limits requires:
//
//   - A duty cycle, which always applies, so that a request that arrives at an idle node finds a processor.
//   - A byte rate, which applies while the store serves requests. It follows the rate of WAL writes, so background
//     work runs not much faster than new work arises.
//
// Both limits are relaxed as a backlog builds up, and are lifted well before writes stall (see Urgency). That bounds
// the backlog whatever the actual write amplification is.
const (
	// minDutyCycle is the largest fraction of time that a flush or compaction runs when there is no backlog.
	minDutyCycle = 0.25
	// paceRateFactor is the byte rate that is added to Pacing.MinRate for each byte per second written to the WAL. It
	// covers the write amplification of compactions in a store of a few GiB; a larger store runs with some backlog.
	paceRateFactor = 6
	// removeRateFactor is how much faster sstables are deleted than one compaction writes them.
	removeRateFactor = 2
	// minPause is the shortest pause, because Go's timers have about this resolution on an idle processor. Shorter
	// pauses are accumulated.
	minPause = time.Millisecond
	// maxPause bounds a single pause, which would otherwise be long after a large value or a write that the disk
	// delayed.
	maxPause = 50 * time.Millisecond
	// sampleInterval is how often the pacer samples the backlog and the load.
	sampleInterval = 100 * time.Millisecond
)

// Pacing configures the pacer.
type Pacing struct {
	Requests func() int64 // counts the store's lookups and writes
	MinRate  float64      // bytes per second that a flush or compaction may write while requests only read
}

// compactionPacer is shared by all flushes and compactions of a store.
type compactionPacer struct {
	Pacing
	urgency  func() float64 // rates Pebble's backlog: 0 or less is none; 1 or more disables pacing
	walBytes atomic.Int64   // total bytes written to the WAL
	paused   atomic.Int64   // total time that flushes and compactions have slept, in nanoseconds

	sampling sync.Mutex // held while a sample is taken
	last     atomic.Pointer[loadSample]
}

// loadSample is the pacer's view of the store at one time.
type loadSample struct {
	at                 time.Time
	walBytes, requests int64
	urgency            float64 // clamped to [0, 1]
	rate               float64 // byte rate limit without a backlog; 0 if no request arrived since the previous sample
}

// isPaced reports whether a write category is Pebble's name for a flush or a compaction.
func isPaced(category vfs.DiskWriteCategory) bool {
	return category == "pebble-memtable-flush" || category == "pebble-compaction"
}

// start takes the baseline for the first sample. It must be called before pauseAfter.
func (p *compactionPacer) start(urgency func() float64, now time.Time) {
	p.urgency = urgency
	p.last.Store(&loadSample{at: now.Add(-sampleInterval)})
}

// sample returns the latest sample, and first takes a new one if that is due.
func (p *compactionPacer) sample(now time.Time) *loadSample {
	prev := p.last.Load()
	elapsed := now.Sub(prev.at).Abs() // the clock may have been set back
	if elapsed < sampleInterval || !p.sampling.TryLock() {
		return prev
	}
	defer p.sampling.Unlock()
	s := &loadSample{at: now, walBytes: p.walBytes.Load(), requests: p.Requests(), urgency: min(max(p.urgency(), 0), 1)}
	if s.requests != prev.requests {
		s.rate = p.MinRate + paceRateFactor*float64(s.walBytes-prev.walBytes)/elapsed.Seconds()
	}
	p.last.Store(s)
	return s
}

// pauseAfter returns how long a flush or compaction should sleep after it has produced the given number of bytes in the
// given time. It returns 0 if the writer should continue and count both towards its next pause.
func (p *compactionPacer) pauseAfter(bytes int, worked time.Duration, now time.Time) time.Duration {
	s := p.sample(now)
	period := worked.Seconds() / (minDutyCycle + (1-minDutyCycle)*s.urgency)
	if s.rate > 0 {
		period = max(period, float64(bytes)/s.rate*(1-s.urgency))
	}
	pause := min(time.Duration(period*float64(time.Second))-worked, maxPause)
	if pause < minPause {
		return 0
	}
	p.paused.Add(int64(pause))
	return pause
}

// pauseAfterFreeing returns how long to sleep after freeing the given number of bytes of an obsolete sstable, or 0 if
// deletion should not be paced.
func (p *compactionPacer) pauseAfterFreeing(bytes int64, now time.Time) time.Duration {
	s := p.sample(now)
	if s.rate == 0 {
		return 0
	}
	return time.Duration(float64(bytes) / (removeRateFactor * s.rate) * (1 - s.urgency) * float64(time.Second))
}

// L0CompactionSublevels is the number of sublevels at which Pebble compacts L0. It trades read amplification for write
// amplification: with data of 120 memtables, six write about a tenth less than four.
const L0CompactionSublevels = 6

// L0UnthrottledSublevels is the number of sublevels from which flushes and compactions are not paced.
const L0UnthrottledSublevels = 2 * L0CompactionSublevels

// Thresholds for four measures of Pebble's flush and compaction backlog. Throttling is gradually relaxed above the
// first value of each pair and is off from the second, well before writes stall or reads suffer.
const (
	lowMemtables, highMemtables = 2, 3 // normally one is mutable and one is being flushed
	lowSublevels, highSublevels = L0CompactionSublevels + 1, L0UnthrottledSublevels
	// The debt is in memtables, for each level that data passes through on its way to the last. Pebble's estimate
	// includes the cost of moving all of L0 through every level, so a fixed threshold would disable pacing in a large
	// store.
	lowDebt, highDebt = 36, 72
	// The sstables that await deletion are in memtables too. A single compaction into the last level often makes 12 of them
	// obsolete, which must not count as a backlog: freeing that much at once stalled the disk for 200 ms.
	lowObsolete, highObsolete = 16, 32
)

// Urgency rates Pebble's flush and compaction backlog. At 0 or below there is none, and at 1 or above background work
// should run unthrottled.
func Urgency(m *pebble.Metrics, memtable int64) float64 {
	between := func(v, low, high float64) float64 { return (v - low) / (high - low) }
	levels := 0
	for i := 1; i < len(m.Levels)-1; i++ {
		if m.Levels[i].TablesCount > 0 {
			levels++
		}
	}
	return max(
		between(float64(m.MemTable.Size)/float64(memtable), lowMemtables, highMemtables), // by size and not by count, because the first memtables are small
		between(float64(m.Levels[0].Sublevels), lowSublevels, highSublevels),
		between(float64(m.Compact.EstimatedDebt)/float64(memtable)/float64(max(levels, 1)), lowDebt, highDebt),
		between(float64(m.Table.ObsoleteSize)/float64(memtable), lowObsolete, highObsolete),
	)
}
