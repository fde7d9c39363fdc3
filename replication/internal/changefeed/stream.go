package changefeed

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// stream tails the change logs of one bucket for all consumers with the same options.
type stream struct {
	feed      *Feed
	key       streamKey
	consumers int // the number of consumers that share this stream; guarded by Feed.mu
	ctx       context.Context
	cancel    context.CancelFunc
	cache     eventCache
	readSeq   atomic.Int64 // the number of reads of keys that have begun

	mu        sync.Mutex  // guards the fields below
	state     *ring.State // the newest cluster state that was passed to observeState
	tailers   map[ring.NodeID]*logTailer
	logEnds   map[ring.NodeID]causal.Stamp // each member logs no further record before this time, except for copies
	newEvents chan struct{}                // closed and replaced to wake the consumers when new events arrive
}

func newStream(f *Feed, key streamKey) *stream {
	s := &stream{feed: f, key: key, tailers: make(map[ring.NodeID]*logTailer), logEnds: make(map[ring.NodeID]causal.Stamp), newEvents: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(f.Context())
	return s
}

// newEventsChan returns a channel that is closed when new events may be available.
func (s *stream) newEventsChan() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newEvents
}

func (s *stream) notifyConsumers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.newEvents)
	s.newEvents = make(chan struct{})
}

// observeState discards the buffered pages if the members have changed. The buffers lack the records that a rebalance
// has backdated, and do not show that a log is no longer complete, so consumers must read the logs themselves.
func (s *stream) observeState(state *ring.State) {
	s.mu.Lock()
	defer s.mu.Unlock()

	previous := s.state
	if previous != nil && previous.Era == state.Era && previous.Version >= state.Version {
		return
	}
	s.state = state

	sameID := func(a, b ring.Member) bool { return a.ID == b.ID }
	if previous == nil || slices.EqualFunc(previous.Members, state.Members, sameID) {
		return
	}
	for _, t := range s.tailers {
		t.resetBuffer()
	}
}

// tailerFor returns the tailer of a member's log, starting it if necessary.
func (s *stream) tailerFor(id ring.NodeID) *logTailer {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tailers[id]
	if t == nil {
		t = &logTailer{stream: s, node: id}
		s.tailers[id] = t
		s.feed.opts.Lifecycle.Go(t.run)
	}
	return t
}

// removeTailer unregisters the tailer of a node that is no longer a member.
func (s *stream) removeTailer(t *logTailer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tailers, t.node)
	delete(s.logEnds, t.node)
}

// maxLag returns the largest delay with which this stream is reading the change log of any responsive member.
func (s *stream) maxLag(now time.Time) (lag time.Duration) {
	s.mu.Lock()
	tailers := slices.Collect(maps.Values(s.tailers))
	s.mu.Unlock()
	for _, t := range tailers {
		t.mu.Lock()
		if t.started && !t.unresponsive {
			lag = max(lag, now.Sub(t.end.Time()))
		}
		t.mu.Unlock()
	}
	return lag
}

// A logEnd is a time before which a member had logged all its records.
type logEnd struct {
	member ring.NodeID
	at     causal.Stamp
}

func (s *stream) noteLogEnd(member ring.NodeID, at causal.Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logEnds[member] = max(s.logEnds[member], at)
}

// knownLogEnds returns the ends of the logs of the nodes from which the key of a member's record may be read.
func (s *stream) knownLogEnds(member ring.NodeID, key storage.Key) []logEnd {
	primaries := s.primariesOf(key)
	ends := make([]logEnd, 0, len(primaries)+1)

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range primaries {
		ends = append(ends, logEnd{id, s.logEnds[id]})
	}
	return append(ends, logEnd{member, s.logEnds[member]})
}

// eventPage has the events for a range of one member's change log, and the log position at the end of that range.
type eventPage struct {
	to      logPosition
	records []storage.Change
	events  []*event // one for each record
}

// sliceFrom returns the part of the page that a reader at the given position has not read.
func (p *eventPage) sliceFrom(from logPosition) eventPage {
	i := from.firstUnread(p.records)
	return eventPage{to: p.to, records: p.records[i:], events: p.events[i:]}
}

// An eventFilter reports whether an event that was read earlier may be used for a record.
type eventFilter func(*event, storage.Change) bool

func anyEvent(*event, storage.Change) bool { return true }

// readPage fetches a page of a member's log and reads the changed keys. The log need not be complete before knownGap.
func (s *stream) readPage(ctx context.Context, member ring.NodeID, from logPosition, knownGap causal.Stamp, wait time.Duration, canUse eventFilter) (*eventPage, logResponse, error) {
	resp, err := s.feed.fetchLog(ctx, member, logRequest{
		Bucket: s.key.bucket, LogNumber: s.key.logNumber, At: from.at, Copies: from.copies, KnownGap: knownGap,
		WaitMillis: wait.Milliseconds(), Renewals: s.key.renewals,
	})
	if err != nil || resp.Truncated {
		return nil, resp, err
	}
	s.noteLogEnd(member, resp.Copies)

	p := &eventPage{to: logPosition{at: resp.At, copies: resp.Copies}, records: resp.changes[from.firstUnread(resp.changes):]}
	return p, resp, s.resolvePage(ctx, member, from, p, canUse)
}

// resolvePage sets the events of a page that begins at from. It shortens the page if resolveChanges stops early.
func (s *stream) resolvePage(ctx context.Context, member ring.NodeID, from logPosition, p *eventPage, canUse eventFilter) (err error) {
	p.events, err = s.resolveChanges(ctx, member, p.records, canUse)
	if count := len(p.events); count < len(p.records) {
		p.to = from.advanceTo(p.records[count].At)
		p.records = slices.Clone(p.records[:count]) // a buffer must not retain the others
	}
	return err
}

// size returns the approximate memory use of the page in bytes.
func (p *eventPage) size() (size int) {
	for _, e := range p.events {
		size += e.size
	}
	return size
}

const (
	// readConcurrency is the number of changed keys that are read concurrently for one page of a change log.
	readConcurrency = 16
	// targetPageBytes is the total size of events at which a page of a change log is cut short.
	targetPageBytes = 1 << 20
)

// pageBytes returns what the event counts against targetPageBytes. A large value ends its page, because a consumer stops
// there too, and would otherwise read the page's remaining keys again for each such value.
func (e *event) pageBytes() int64 {
	if e.largeBytes > 0 {
		return targetPageBytes
	}
	return int64(e.size)
}

// keyRead is the read for one record of a page.
type keyRead struct {
	index int
	done  <-chan struct{}
}

// resolveChanges reads the changed keys and returns their events. It stops once the events reach targetPageBytes or a
// read fails, so the result may cover only a prefix of changes. It returns the read's error if that prefix is empty.
func (s *stream) resolveChanges(ctx context.Context, member ring.NodeID, changes []storage.Change, canUse eventFilter) ([]*event, error) {
	var inFlight sync.WaitGroup
	var size atomic.Int64
	slots := make(chan struct{}, readConcurrency)
	events := make([]*event, len(changes))
	errs := make([]error, len(changes))
	reads := make(map[string]keyRead) // the latest of each key
	count := len(changes)

	for i, c := range changes {
		if size.Load() >= targetPageBytes && c.At > changes[i-1].At { // log positions are timestamps, so a page must not end between records with the same one
			count = i
			break
		}

		// Another member's log may have had the same change.
		events[i] = s.cache.lookup(c, canUse)
		if earlier, isRead := reads[c.Key.Key]; isRead && events[i] == nil {
			<-earlier.done // that read may already include this change
			events[i] = cmp.Or(s.cache.lookup(c, canUse), s.reuseIfCollected(events[earlier.index], c))
		}
		if events[i] != nil {
			size.Add(events[i].pageBytes())
			continue
		}

		done := make(chan struct{})
		reads[c.Key.Key] = keyRead{i, done}
		slots <- struct{}{} // cannot block forever, because the key reads that hold the slots time out
		inFlight.Go(func() {
			defer close(done)
			defer func() { <-slots }()
			events[i], errs[i] = s.readSharedEvent(ctx, member, c)
			if errs[i] != nil {
				size.Add(targetPageBytes) // end the page
				return
			}
			size.Add(events[i].pageBytes())
		})
	}

	inFlight.Wait()
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil })
	if failed < 0 {
		return events[:count], nil
	}

	// Keep what precedes the failed record, or one failure in every thousand reads would stop all progress.
	count = slices.IndexFunc(changes, func(c storage.Change) bool { return c.At == changes[failed].At })
	if count == 0 {
		return nil, errs[failed]
	}
	return events[:count], nil
}

// logTailer follows the end of one member's log, and buffers the recent pages for all consumers.
type logTailer struct {
	stream *stream
	node   ring.NodeID

	mu           sync.Mutex // guards the fields below
	started      bool
	unresponsive bool // the last read of the member's change log failed
	start        causal.Stamp
	end          causal.Stamp
	pages        []*eventPage // the buffered non-empty pages of the change log, oldest first
	bytes        int
}

// maxBufferBytes bounds the recent events that are buffered from one member's change log. A consumer that is further
// behind reads the log itself.
const maxBufferBytes = 4 << 20

// Bounds of the exponential backoff after a failed read.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// run tails one member's change log until the bucket has no more consumers on this stream, or that member leaves the
// cluster.
func (t *logTailer) run() {
	latest := logPosition{at: ^causal.Stamp(0), copies: ^causal.Stamp(0)}
	from := latest
	backoff := minBackoff
	pollWait := maxPollWait
	if t.stream.key.expiries {
		pollWait = expiryPollWait
	}

	// The first read does not wait, because it only finds the end of the log.
	for wait := time.Duration(0); t.stream.ctx.Err() == nil; {
		if state := t.stream.feed.opts.Cluster.ClusterState(); state != nil {
			t.stream.observeState(state)
			if _, member := state.Member(t.node); !member {
				t.stream.removeTailer(t)
				return
			}
		}

		p, resp, err := t.stream.readPage(t.stream.ctx, t.node, from, 0, wait, anyEvent)
		delay := batchDelay
		switch {
		case err != nil:
			t.markUnresponsive()
			delay = backoff
			backoff = min(2*backoff, maxBackoff)
		case resp.Truncated: // restart at the end of the change log; consumers detect the gap when they read the log themselves
			from, wait = latest, 0
			t.resetBuffer()
		default:
			t.addPage(p)
			from, wait = p.to, pollWait
			backoff = minBackoff
		}

		// Ignore cancellation of the backoff, because the enclosing loop checks for it.
		_ = clock.Sleep(t.stream.ctx, t.stream.feed.opts.Clock, delay)
	}
}

func (t *logTailer) markUnresponsive() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unresponsive = true
}

func (t *logTailer) resetBuffer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started = false
	t.pages = nil
	t.bytes = 0
}

// addPage buffers a page of a member's change log for the consumers, and evicts the oldest pages beyond maxBufferBytes.
// It wakes the consumers if the page has events. It also wakes them for the first page, because earlier records are not
// buffered and they must fetch those from the member.
func (t *logTailer) addPage(p *eventPage) {
	t.mu.Lock()
	notify := len(p.events) > 0 || !t.started
	t.unresponsive = false
	if !t.started {
		t.started = true
		t.start = p.to.at
	}
	t.end = p.to.at

	if len(p.events) > 0 {
		t.pages = append(t.pages, p)
		t.bytes += p.size()
		for len(t.pages) > 1 && t.bytes > maxBufferBytes {
			t.start = t.pages[0].to.at
			t.bytes -= t.pages[0].size()
			t.pages[0] = nil
			t.pages = t.pages[1:]
		}
	}
	t.mu.Unlock()

	// Wake the consumers without t.mu, because observeState takes the two locks in the other order.
	if notify {
		t.stream.notifyConsumers()
	}
}

// pageAfter returns the first buffered page of the change log that ends after the given timestamp, and the end of that
// page. If there is none, it returns nil and how far the log has been read. The bool result is false if the buffer does
// not reach back to that timestamp.
func (t *logTailer) pageAfter(from causal.Stamp) (p *eventPage, end causal.Stamp, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started || from < t.start {
		return nil, 0, false
	}
	if i := sort.Search(len(t.pages), func(i int) bool { return t.pages[i].to.at > from }); i < len(t.pages) {
		return t.pages[i], t.pages[i].to.at, true
	}
	return nil, t.end, true
}
