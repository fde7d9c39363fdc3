package disk

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/storage/clock"
)

// SpaceLevel classifies the free disk space relative to the watermarks.
type SpaceLevel int32

// The space levels, in order of severity.
const (
	SpaceOK   SpaceLevel = iota
	SpaceLow             // client puts and new hints are rejected
	SpaceFull            // only meta records and writes that free space, now or after compaction, are accepted
)

// String returns "ok", "low" or "full".
func (l SpaceLevel) String() string { return [...]string{"ok", "low", "full"}[l] }

// SpaceState is the result of the latest free space check.
type SpaceState struct {
	Level     SpaceLevel `metric:"store_space_level" help:"0 if there is enough disk space, 1 if client puts are rejected, 2 if only writes that free space are accepted."`
	Known     bool       // false if the file system cannot report its usage; Level is then always SpaceOK
	Free      uint64     `metric:"store_space_free_bytes" help:"Free space on the disk."`
	Total     uint64
	Low, Full uint64  // the watermarks, in free bytes
	Loss      float64 // rate at which Free has shrunk over the last hours, in bytes per second; 0 if it has not
}

const (
	// spacePollInterval is the time between free space checks, each of which costs microseconds. Writes rarely take the
	// disk from the low to the full watermark in that time, and spacePollBytes handles the bursts that do.
	spacePollInterval = time.Second
	// spacePollBytes is the number of bytes written that triggers a free space check ahead of schedule.
	spacePollBytes = 32 << 20
)

// Defaults for SpaceOptions.
const (
	// DefaultLowWater is the free space below which client puts are rejected, unless the memtables are large. It suffices to
	// compact the largest sstables.
	DefaultLowWater = 256 << 20
	// DefaultFullWater is the free space below which the disk counts as full, unless the memtables are large.
	DefaultFullWater = 64 << 20
	// The default watermarks are at least this many memtables. A write goes to a WAL file that already has its space, so the
	// free space falls only later, by a whole flush. A full disk must have room for the flushes of both memtables, and for the
	// compaction that frees the space of deleted values. Pebble keeps no reserve, and retries a failed flush forever.
	lowWaterMemTables, fullWaterMemTables = 5, 3
	// DefaultBallast is enough for one more WAL file on a full disk.
	DefaultBallast = 16 << 20
	// The default low watermark is at most 1/lowWaterDivisor of the disk, and the default ballast 1/ballastDivisor. That
	// suffices because the store scales its memtables and sstables to a small disk too.
	lowWaterDivisor, ballastDivisor = 10, 64
)

// SpaceOptions configures a Space.
type SpaceOptions struct {
	// Low is the number of free bytes below which the level is SpaceLow. The default is DefaultLowWater or 10% of the
	// disk, whichever is less, but at least five memtables.
	Low uint64
	// Full is the number of free bytes below which the level is SpaceFull. The default is a quarter of Low or
	// DefaultFullWater, whichever is less, but at least three memtables or three fifths of Low, whichever is less.
	Full uint64
	// MemTableBytes is the configured size of a memtable, before MemTableLimit applies.
	MemTableBytes int64
	// Usage returns the free and total bytes of the disk that holds dir. If nil, the file system is queried.
	Usage func(dir string) (free, total uint64, err error)
	// Ballast is the size of the ballast file. The default is DefaultBallast, or less on a small disk, if Usage is nil,
	// and otherwise no ballast. A negative value disables it.
	Ballast int64
}

// Space monitors free disk space and manages the ballast file. It is driven by a timer, so it has no goroutine between
// checks.
type Space struct {
	usage   func() (free, total uint64, err error)
	opts    SpaceOptions
	clock   clock.Clock
	ballast *ballastManager
	log     *ThrottledLog

	state   atomic.Pointer[SpaceState]
	written atomic.Int64 // bytes written since the last free space check

	mu        chan struct{} // a mutex that supports try-lock; held during a free space check
	stopped   bool          // guarded by mu
	timer     clock.Timer   // guarded by mu
	trend     spaceTrend    // guarded by mu
	lastLevel SpaceLevel    // the level at the previous check, so that only changes are logged; guarded by mu
}

var errBelowWatermark = errors.New("free space is below a watermark")

// NewSpace runs a first free space check, which also determines whether the file system can report its usage. Call
// Start to begin polling.
func NewSpace(d *Directory, o SpaceOptions, log *ThrottledLog, c clock.Clock) (*Space, error) {
	s := &Space{opts: o, clock: c, log: log, mu: make(chan struct{}, 1)}
	s.state.Store(&SpaceState{})
	s.usage = func() (uint64, uint64, error) { return o.Usage(d.Path) }
	if o.Usage == nil {
		s.usage = func() (uint64, uint64, error) {
			usage, err := d.FS.GetDiskUsage(d.Path)
			return usage.AvailBytes, usage.TotalBytes, err
		}
	}

	// The default size of the ballast depends on the size of the disk.
	free, total, err := s.usage()
	size := o.Ballast
	if size == 0 && o.Usage == nil {
		size = int64(min(DefaultBallast, total/ballastDivisor))
	}
	if size > 0 {
		s.ballast = &ballastManager{fs: d.FS, path: d.FS.PathJoin(d.Path, ballastFile), size: size, log: log}
		s.ballast.adoptExisting()
	}

	if errors.Is(err, vfs.ErrUnsupported) {
		return s, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read free disk space of %s: %w", d.Path, err)
	}
	s.state.Store(s.classify(free, total))
	return s, nil
}

// State returns the result of the latest free space check.
func (s *Space) State() SpaceState { return *s.state.Load() }

// MemTableLimit returns the largest memtable that suits a disk of the given size. WAL files, L0 and Lbase are all sized in
// memtables, and with 16 MiB each they would take half of a 400 MiB disk.
func MemTableLimit(diskBytes uint64) int64 {
	const minDiskMemTables = 128
	return int64(diskBytes / minDiskMemTables)
}

// classify compares the free space with the watermarks.
func (s *Space) classify(free, total uint64) *SpaceState {
	st := &SpaceState{Known: true, Free: free, Total: total, Low: s.opts.Low, Full: s.opts.Full}
	memTable := uint64(min(s.opts.MemTableBytes, MemTableLimit(total)))
	if st.Low == 0 {
		st.Low = min(DefaultLowWater, total/lowWaterDivisor)
		st.Low = max(st.Low, lowWaterMemTables*memTable, st.Full)
	}
	if st.Full == 0 {
		// An explicit low watermark may leave less room than the memtables need.
		flushRoom := fullWaterMemTables * min(memTable, st.Low/lowWaterMemTables)
		st.Full = max(min(DefaultFullWater, st.Low/4), flushRoom)
	}

	switch {
	case free < st.Full:
		st.Level = SpaceFull
	case free < st.Low:
		st.Level = SpaceLow
	}
	return st
}

// Start begins polling, unless the file system cannot report its usage.
func (s *Space) Start() {
	if s.state.Load().Known {
		s.scheduleCheck(0)
	}
}

// scheduleCheck arranges for a free space check after d, unless Stop has been called.
func (s *Space) scheduleCheck(d time.Duration) {
	s.mu <- struct{}{}
	defer func() { <-s.mu }()
	s.scheduleCheckLocked(d)
}

func (s *Space) scheduleCheckLocked(d time.Duration) {
	if s.stopped {
		return
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	s.timer = s.clock.AfterFunc(d, s.poll)
}

// poll checks the free space and schedules the next check.
func (s *Space) poll() {
	if s.Refresh() {
		s.scheduleCheck(clock.UntilTick(s.clock, spacePollInterval))
	}
}

// Refresh checks the free space now, and creates or deletes the ballast as needed. It returns false after Stop.
func (s *Space) Refresh() bool {
	s.mu <- struct{}{}
	defer func() { <-s.mu }()
	if s.stopped {
		return false
	}

	s.written.Store(0)
	free, total, err := s.usage()
	if err != nil {
		s.log.Warn("cannot read free disk space", err)
		return true
	}

	st := s.classify(free, total)
	s.trend = s.trend.add(s.clock.Now(), free)
	st.Loss = s.trend.fillRate()
	// Log only changes of the level.
	if st.Level != SpaceOK && st.Level != s.lastLevel {
		s.log.Warn("low disk space", fmt.Errorf("%w: %d bytes free, watermarks at %d and %d", errBelowWatermark, free, st.Low, st.Full))
	}
	s.lastLevel = st.Level
	s.state.Store(st)
	s.ballast.reconcile(st)
	return true
}

// Wrote records that n bytes are being written, and triggers an early free space check after a burst.
func (s *Space) Wrote(n int) {
	st := s.state.Load()
	if !st.Known {
		return
	}
	// Check more often on a small disk: its low and full watermarks are close together, and a burst must not cross both
	// between two checks.
	threshold := min(spacePollBytes, int64(st.Low/4))
	if total := s.written.Add(int64(n)); total < threshold || total-int64(n) >= threshold {
		return
	}
	select {
	case s.mu <- struct{}{}:
		s.scheduleCheckLocked(0)
		<-s.mu
	default: // a check is already running
	}
}

// Stop ends polling. No check is running when it returns.
func (s *Space) Stop() {
	s.mu <- struct{}{}
	defer func() { <-s.mu }()
	s.stopped = true
	if s.timer != nil {
		s.timer.Stop()
	}
}

// ballastManager manages the ballast, a file that only reserves space. It is deleted when the disk fills up, so that
// WAL writes and compactions can continue, and recreated once there is room. A nil pointer means that there is no
// ballast.
type ballastManager struct {
	fs      vfs.FS // not wrapped in ErrorFS, whose ENOSPC handler calls back into this type
	path    string
	size    int64
	log     *ThrottledLog
	present atomic.Bool
}

// remove deletes the ballast. It may be called from inside a Pebble file operation that hit ENOSPC.
func (b *ballastManager) remove() {
	if b == nil || !b.present.Swap(false) {
		return
	}
	if err := b.fs.Remove(b.path); err != nil {
		b.log.Warn("cannot remove ballast file", err)
	}
}

// reconcile creates or deletes the ballast according to the free space.
func (b *ballastManager) reconcile(st *SpaceState) {
	switch {
	case b == nil:
	case st.Level == SpaceFull:
		b.remove()
	case !b.present.Load() && st.Free > st.Low+uint64(b.size):
		if err := b.create(); err != nil {
			b.log.Warn("cannot create ballast file", err)
		}
	}
}

// adoptExisting takes over a ballast from an earlier run, or deletes it if it has the wrong size.
func (b *ballastManager) adoptExisting() {
	if b == nil {
		return
	}
	info, err := b.fs.Stat(b.path)
	if err != nil {
		return // there is no ballast file
	}
	b.present.Store(true)
	if info.Size() != b.size {
		b.remove()
	}
}

// create writes the ballast. Its content is random, so that a compressing file system cannot shrink it.
func (b *ballastManager) create() (err error) {
	f, err := b.fs.Create(b.path, "henge-ballast")
	if err != nil {
		return err
	}

	noise := rand.NewChaCha8([32]byte{})
	_, err = io.CopyN(writerOnly{f}, noise, b.size)
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}

	if err != nil {
		_ = b.fs.Remove(b.path) // a partial ballast would only waste space
		return fmt.Errorf("%s: %w", b.path, err)
	}
	b.present.Store(true)
	return nil
}

// writerOnly hides all methods but Write from io.Copy.
type writerOnly struct{ io.Writer }

const (
	// trendInterval is the minimum time between two samples of the free space.
	trendInterval = time.Minute
	// maxTrendSamples is the number of free space samples kept, which covers three hours.
	maxTrendSamples = 181
	// minTrendSamples is the number of free space samples needed to report how fast the disk is filling.
	minTrendSamples = 11
)

// spaceTrend holds recent samples of the free space, oldest first.
type spaceTrend []spaceSample

type spaceSample struct {
	at   time.Time
	free uint64
}

// add appends a sample of the free space, unless the previous one is less than trendInterval old.
func (t spaceTrend) add(now time.Time, free uint64) spaceTrend {
	if n := len(t); n > 0 && now.Sub(t[n-1].at) < trendInterval {
		return t
	}
	return append(t[max(0, len(t)+1-maxTrendSamples):], spaceSample{now, free})
}

// fillRate returns how fast free space is shrinking, in bytes per second. It takes the lower of the rates in the two
// halves of the window, to ignore the space that a compaction uses temporarily. It returns 0 if free space is not
// shrinking or there are too few samples.
func (t spaceTrend) fillRate() float64 {
	n := len(t)
	if n < minTrendSamples {
		return 0
	}
	rate := func(from, to spaceSample) float64 {
		return (float64(from.free) - float64(to.free)) / to.at.Sub(from.at).Seconds()
	}
	return max(0, min(rate(t[0], t[n/2]), rate(t[n/2], t[n-1])))
}
