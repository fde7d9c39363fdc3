package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/replication/request"
)

// sampledKeys is the number of keys that a catch-up reads to confirm that the target had been restored before.
const sampledKeys = 16

var errStopped = errors.New("the iteration was stopped")

// catchUp is the plan for advancing a restored bucket from one file of its history to a later one.
//
// It replays every file in between, instead of comparing only the two ends. Each key that has changed at all thus gets
// its final state, even if it has changed back, and the result is right for a target in any intermediate state, such as
// an interrupted catch-up leaves.
type catchUp struct {
	dir      *Directory
	history  *History
	from, to int  // indexes in history.Files; from is -1 if the bucket had no backup yet
	isNew    bool // the bucket did not exist at the earlier restore point
}

// resolveCatchUp sets r.from. Unlike At, CatchUpFrom must name a restore point, because a guess that is too late would
// silently omit changes.
func (r *restoreRun) resolveCatchUp() error {
	r.from = r.CatchUpFrom.resolve(&r.dir.Manifest)
	switch {
	case r.from.IsZero():
	case !slices.ContainsFunc(r.dir.Points, func(p RestorePoint) bool { return p.Ended.Equal(r.from) }):
		return fmt.Errorf("--catch-up-from: %s is not in henge backup list; if --keep has deleted that restore point, restore into empty buckets", FormatTime(r.CatchUpFrom.at))
	case !notAfter(r.from, r.at):
		return errors.New("--catch-up-from is later than --at")
	}
	return nil
}

func (r *restoreRun) isCatchUp() bool { return !r.from.IsZero() }

// planCatchUp plans the catch-up of a bucket to its file with index to, and verifies the files from which it writes.
func (r *restoreRun) planCatchUp(bucket string, to int) (*catchUp, error) {
	h := r.dir.Buckets[bucket]
	c := &catchUp{dir: r.dir, history: h, from: h.lastEndedBy(r.from), to: to}
	c.isNew = c.from < 0 || h.Files[c.from].isDroppedAt(r.from)
	if c.from < 0 && r.from.Before(later(h.PrunedBefore, r.dir.PrunedBefore)) {
		return nil, errors.New("--keep has deleted its backup at --catch-up-from; restore into an empty bucket")
	}

	// The user is about to abandon the source, so a backup that failed must not pass for one without changes.
	for _, p := range slices.Backward(r.dir.Points) {
		if notAfter(p.Ended, r.at) && slices.Contains(p.Missing, bucket) {
			return nil, fmt.Errorf("the backup %s did not complete for it; back up again", FormatTime(p.Began))
		}
		if notAfter(p.Ended, r.at) && p.covers(bucket) {
			break
		}
	}

	// Within one chain the full backup is not needed, and verifying it would prolong the writers' pause.
	first := h.chainStart(c.from)
	if first < 0 || first == h.chainStart(to) {
		first++
	}
	return c, r.dir.verifyChain(h.Files[first : to+1])
}

// checkCatchUpTarget rejects a bucket that cannot hold an earlier restore. live and err come from BucketProperties.
func (r *restoreRun) checkCatchUpTarget(p *bucketRestore, live wire.Bucket, err error) error {
	switch {
	case p.catchUp == nil:
	case errors.Is(err, request.ErrNoBucket) && !p.catchUp.isNew:
		return fmt.Errorf("cannot catch up, because bucket %s does not exist; restore it without --catch-up-from", p.As)
	case err == nil && p.As == p.Bucket && r.isOriginal(p, live):
		return errors.New("cannot catch up the bucket that was backed up, because that would undo its later writes; select the target with --url or --as")
	}
	return nil
}

// decoderFunc adapts a function to records.Decoder.
type decoderFunc func() (records.Record, error)

// Next implements records.Decoder.
func (f decoderFunc) Next() (records.Record, error) { return f() }

// changes returns the puts and deletes to apply, in order. final is an unread reader of the chain that ends at c.to. The
// caller must call stop.
func (c *catchUp) changes(final *chainReader) (_ records.Decoder, stop func()) {
	end := io.EOF
	next, stop := iter.Pull(func(yield func(records.Record) bool) {
		err := c.replay(final, func(record records.Record) error {
			if !yield(record) {
				return errStopped
			}
			return nil
		})
		if errors.As(err, new(*records.BadRecord)) { // the replay has ended, but Import would skip the record and call again
			err = fmt.Errorf("%w: %s", ErrDamaged, err.Error())
		}
		if err != nil {
			end = err
		}
	})

	return decoderFunc(func() (records.Record, error) {
		if record, ok := next(); ok {
			return record, nil
		}
		return records.Record{}, end
	}), stop
}

// replay emits the changes chain by chain.
func (c *catchUp) replay(final *chainReader, emit func(records.Record) error) error {
	files := c.history.Files
	for from := c.from; ; {
		// Apply the remaining incremental backups of this chain.
		last := from
		for last < c.to && !files[last+1].Full {
			last++
		}
		applied := len(c.history.chainTo(from))
		if last == c.to {
			return final.changesFrom(applied).forEach(emit)
		}
		chain, err := c.dir.readChain(c.history.chainTo(last), final.prefix)
		if err != nil {
			return err
		}
		if err := chain.changesFrom(applied).forEach(emit); err != nil {
			return err
		}

		// Then the full backup that begins the next one.
		from = last + 1
		if err := diff(chain, files[from], emit); err != nil {
			return err
		}
	}
}

// diff emits what distinguishes a full backup from the preceding chain, whose keys take about 70 bytes of memory each.
func diff(old *chainReader, full File, emit func(records.Record) error) error {
	unmatched := map[digest]digest{} // the content of old, by key
	err := old.forEach(func(r records.Record) error {
		unmatched[digestOf(r.Key)] = contentDigest(string(r.Raw))
		return nil
	})
	if err != nil {
		return err
	}

	// After a drop even equal values are written, because a restore skips a dropped bucket.
	wasRecreated := len(old.chain) > 0 && !full.sameGeneration(old.chain[0])
	current := &chainReader{dir: old.dir, chain: []File{full}, prefix: old.prefix}
	err = current.forEach(func(r records.Record) error {
		key := digestOf(r.Key)
		content := unmatched[key]
		delete(unmatched, key)
		if content == contentDigest(string(r.Raw)) && !wasRecreated {
			return nil
		}
		return emit(r)
	})
	if err != nil || len(unmatched) == 0 {
		return err
	}

	// Only hashes were kept, so the deleted keys are read again.
	old.index = 0
	return old.forEach(func(r records.Record) error {
		if _, isDeleted := unmatched[digestOf(r.Key)]; isDeleted {
			return emit(records.Record{Key: r.Key, Deleted: true})
		}
		return nil
	})
}

// checkSample fails if the target lacks one of the first keys of the restore point. A catch-up writes no unchanged key,
// so it would otherwise succeed on a bucket that was never restored.
func (r *restoreRun) checkSample(ctx context.Context, final *chainReader, target Keys) error {
	mayHaveExpired := func(record records.Record) bool {
		return !record.Expires.IsZero() && record.Expires.Before(r.clock.now().Add(retryTimeout))
	}

	for range sampledKeys {
		record, err := final.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if mayHaveExpired(record) || slices.ContainsFunc(record.Siblings, mayHaveExpired) {
			continue
		}

		line, err := readFromMajority(ctx, target, record.Key)
		if err != nil {
			return err
		}
		if line.Deleted {
			return fmt.Errorf("key %q is missing after the catch-up, so the bucket did not hold that restore point; restore it without --catch-up-from", record.Key)
		}
	}
	return nil
}
