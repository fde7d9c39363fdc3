package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
)

// unresponsiveTimeout is how long an incremental backup waits for progress in the nodes' change logs that it has not
// finished reading. After that, it treats those nodes as down.
const unresponsiveTimeout = 10 * time.Second

// largeValueBytes is the size above which a full backup assumes that a value may be stale. A new change feed lists all
// keys from a majority of the replicas, but fetches large values separately with the bucket's read quorum, which may be
// weaker. This is half the size at which the feed does so, because the feed also counts metadata.
const largeValueBytes = 128 << 10

var (
	errFeedReset       = errors.New("the change feed was reset")
	errLogsUnavailable = errors.New("too many nodes are down to read the change logs")
	errFeedEnded       = errors.New("the change feed ended early")
)

func lineOf(event request.Event) records.Line {
	line := records.LineOf(request.Entry{Key: event.Key, Value: event.Value})
	line.Deleted = event.Deleted
	line.At = event.At.UTC()
	return line
}

// readFeedFromStart writes a full backup from the listing of all keys with which a new change feed begins. That listing
// is read from a majority of the replicas, and ends with the cursor for the next incremental backup.
func (b *bucketBackup) readFeedFromStart(ctx context.Context) error {
	for event, err := range b.changes(ctx, request.ChangeOptions{Since: request.SinceStart, Values: true, Renewals: b.renewals}) {
		switch {
		case err != nil:
			return err
		case event.Reset && b.written > 0:
			return errFeedReset
		case event.Reset:
			continue
		case event.Current:
			b.cursor = event.Cursor
			return nil
		}

		line := lineOf(event)
		if b.reread && hasLargeValue(event) { // the feed fetched this value from fewer than a majority, so it may be stale
			if line, err = readFromMajority(ctx, b.keys, event.Key); err != nil {
				return err
			}
		}
		if err := b.write(line); err != nil {
			return err
		}
	}
	return errFeedEnded
}

func hasLargeValue(event request.Event) bool {
	size := 0
	for _, s := range event.Value.Siblings {
		size += len(s.Data)
	}
	return event.Deleted || size > largeValueBytes // the change feed reports a large value as deleted if the replica that it read lacks the value
}

// readChanges writes an incremental backup.
func (b *bucketBackup) readChanges(ctx context.Context) error {
	skewBound := cmp.Or(time.Duration(b.clusterSettings.SkewMillis)*time.Millisecond, replication.DefaultMaxSkew)
	cutoff := feedCutoff{clock: b.clock, start: b.clock.latestStart(), skewBound: skewBound, maxDown: b.view.majority() - 1}
	replays := replayFilter{dir: b.dir, previous: b.history.Files[len(b.history.Files)-1], skewBound: skewBound}
	emit := func(line records.Line) error {
		if replays.isReplay(line) {
			b.progress(0)
			return nil
		}
		return b.write(line)
	}

	reader := majorityReader{keys: b.keys, emit: emit}
	for event, err := range b.changes(ctx, request.ChangeOptions{Since: b.cursor, Values: true, UntilNow: true, Renewals: b.renewals}) {
		switch {
		case err != nil:
		case event.Reset:
			err = errFeedReset
		case event.Current:
		case b.reread:
			err = reader.add(ctx, event.Key)
		default:
			err = emit(lineOf(event))
		}

		// Under continuous writes the feed never becomes current, so the cutoff ends the backup.
		done := event.Current
		if err == nil && !done {
			done, err = cutoff.isReached(event)
		}
		if err != nil {
			return err
		}
		if done {
			b.cursor = event.Cursor
			return reader.flush(ctx)
		}
	}
	return errFeedEnded
}

// feedCutoff decides when an incremental backup has read far enough in the change feed. It is needed because under
// continuous writes the feed never reports that it has caught up. Each node timestamps its change log by its own clock,
// so every write acknowledged before the backup began is logged before the start time plus the maximum clock skew.
type feedCutoff struct {
	clock     clusterClock
	start     time.Time // when the backup began
	skewBound time.Duration
	maxDown   int // number of nodes that may be down without the backup missing a write that a majority acknowledged

	correctedAt time.Duration // time into the backup at which its start time was last corrected for a slow clock
	positions   uint64        // hash of the feed's positions in the unfinished change logs, to detect a stall
	movedAt     time.Time
}

func (c *feedCutoff) isReached(event request.Event) (bool, error) {
	// A write's timestamp cannot be later than the current time. If it appears to be, the backup's start time came from
	// a slow clock, so move the start time forward. Later events may move it again, so the backup does not end until
	// the maximum clock skew has passed without a correction.
	elapsed := c.clock.elapsed()
	if start := event.At.Add(-elapsed); start.Sub(c.start) > viewCacheAge {
		c.start, c.correctedAt = start, elapsed
	}
	if elapsed-c.correctedAt < c.skewBound {
		return false, nil
	}

	unreadLogs, positions, err := replication.CursorLag(event.Cursor, c.start.Add(c.skewBound))
	if err != nil || unreadLogs == 0 {
		return err == nil, err
	}

	// Some logs are unfinished. Once none of them advances any more, their nodes count as down.
	if positions != c.positions || c.movedAt.IsZero() {
		c.positions = positions
		c.movedAt = time.Now()
	}
	switch {
	case time.Since(c.movedAt) < unresponsiveTimeout:
		return false, nil
	case unreadLogs > c.maxDown:
		return false, fmt.Errorf("%w (%d): %w", errLogsUnavailable, unreadLogs, request.ErrQuorum)
	}
	return true, nil
}

// replayFilter keeps an incremental backup from storing changes that the preceding full backup already contains. The
// change feed repeats them because the cursor saved by a full backup precedes that backup's start by the maximum clock
// skew. Without the filter, a bulk load just before the full backup would be stored twice.
type replayFilter struct {
	dir       *Directory
	previous  File
	skewBound time.Duration
	recent    map[digest]recordVersion // recent writes in the full backup, by key hash; loaded on first use
}

type recordVersion struct {
	content digest
	at      time.Time
}

func (f *replayFilter) isReplay(line records.Line) bool {
	if !f.previous.Full || line.At.After(f.previous.Ended.Add(f.skewBound)) {
		return false
	}
	if f.recent == nil {
		f.load()
	}

	key := digestOf(line.String())
	known, ok := f.recent[key]
	if !ok {
		return false
	}

	var text strings.Builder
	isOlder := !line.At.IsZero() && line.At.Before(known.at)
	if isOlder || records.Encode(&text, line) == nil && contentDigest(text.String()) == known.content {
		f.recent[key] = recordVersion{known.content, later(known.at, line.At)}
		return true
	}
	delete(f.recent, key) // forget the full backup's value, so that a later change back to it is not filtered out
	return false
}

// load indexes the keys that were written shortly before or during the preceding full backup. It ignores errors,
// because a key that it misses is merely stored again in the incremental backup.
func (f *replayFilter) load() {
	f.recent = map[digest]recordVersion{}
	in, err := f.dir.openDataFile(f.previous)
	if err != nil {
		return
	}
	defer in.Close() //nolint:errcheck // read-only
	since := f.previous.Began.Add(-2 * f.skewBound)
	for record, err := in.Next(); err == nil; record, err = in.Next() {
		if record.At.After(since) {
			f.recent[digestOf(record.Key)] = recordVersion{contentDigest(string(record.Raw)), record.At}
		}
	}
}

// contentDigest hashes an encoded backup record without its timestamp, the last field. The same version of a key has
// different timestamps in a full backup's listing and in a change feed event, and must still hash the same.
func contentDigest(line string) digest {
	line = strings.TrimSuffix(strings.TrimSpace(line), "}")
	if i := strings.LastIndex(line, `,"at":"`); i >= 0 && !strings.ContainsAny(line[i+1:], ",}]") {
		line = line[:i]
	}
	return digestOf(line)
}
