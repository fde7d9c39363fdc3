package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/humanize"
)

// errInUse reports that pruning was skipped because another command is reading the directory.
var errInUse = errors.New("another command is reading the directory")

// applyRetention prunes the buckets of this backup. It leaves out those for which Options.Keep needs confirmation, and
// returns their names.
func (r *backupRun) applyRetention() (unconfirmed []string, err error) {
	if r.Keep == 0 {
		return nil, nil
	}

	cutoff := r.clock.start().Add(-r.Keep)
	var buckets []string
	for _, name := range r.dir.bucketNames() {
		h := r.dir.Buckets[name]
		switch {
		case len(r.Buckets) > 0 && !slices.Contains(r.Buckets, name): // another job may retain it for longer
		case !r.ConfirmKeep && h.isFarShorter(r.Keep, r.clock.start()):
			unconfirmed = append(unconfirmed, name)
		case r.dir.keepsOnlyDoubtful(name, cutoff): // they may lack writes that an older point has
			h.Keep = r.Keep
		default:
			h.Keep = r.Keep
			buckets = append(buckets, name)
		}
	}

	n, err := r.dir.prune(cutoff, buckets)
	switch {
	case errors.Is(err, errInUse):
		r.Notify("--keep postponed: " + err.Error())
	case err != nil:
		return unconfirmed, fmt.Errorf("apply --keep: %w", err)
	case n > 0:
		r.Notify(fmt.Sprintf("deleted %s of expired restore points", humanize.Count(n, "file")))
	}
	return unconfirmed, nil
}

// isFarShorter reports whether a retention is probably a mistake, such as 6m for six months: it is less than a tenth of
// the last one or, if none is recorded, would cut days of history to minutes.
func (h *History) isFarShorter(keep time.Duration, now time.Time) bool {
	if h.Keep == 0 {
		return keep < time.Hour && now.Sub(h.Files[0].Began) > 24*time.Hour
	}
	return keep < h.Keep/10
}

// keepsOnlyDoubtful reports whether pruning at cutoff would delete a bucket's last restore point without doubt, and leave
// doubtful ones.
func (d *Directory) keepsOnlyDoubtful(bucket string, cutoff time.Time) bool {
	oldest, _ := d.pointAt(cutoff)
	hasDoubtful := false
	for _, p := range slices.Backward(d.Points) {
		switch {
		case p.Buckets == 0 || !p.covers(bucket):
		case slices.Contains(p.Doubtful, bucket):
			hasDoubtful = true
		default:
			return hasDoubtful && p.Began.Before(oldest.Began) && d.Buckets[bucket].lastEndedBy(p.Ended) >= 0
		}
	}
	return false
}

// prune deletes the files of the given buckets that no restore point at or after cutoff needs, and returns their
// number. The last restore point before cutoff is kept too, because it is the state as of cutoff.
func (d *Directory) prune(cutoff time.Time, buckets []string) (int, error) {
	oldest, ok := d.pointAt(cutoff)
	if !ok {
		return 0, nil
	}

	expired := map[string]int{} // the number of leading files to delete, by bucket
	for _, name := range buckets {
		if n := d.countExpired(d.Buckets[name], oldest.Ended); n > 0 {
			expired[name] = n
		}
	}

	// A running restore may be about to read these files.
	if len(expired) > 0 {
		readers, err := d.store.Lock(d.ctx, PruneLock)
		if errors.Is(err, ErrLocked) {
			err = errInUse
		}
		if err != nil {
			return 0, err
		}
		if readers != nil {
			defer readers.Close() //nolint:errcheck // the lock ends by itself
		}
	}

	// Restore points and tokens are shared, so they stay as long as they serve a bucket that is not being pruned.
	others := slices.DeleteFunc(d.bucketNames(), func(name string) bool { return slices.Contains(buckets, name) })
	d.Points = slices.DeleteFunc(d.Points, func(p RestorePoint) bool {
		return p.Began.Before(oldest.Began) && !slices.ContainsFunc(others, p.covers)
	})
	if len(others) == 0 {
		d.pruneTokens(oldest.Began)
	}

	var names []string
	for name, n := range expired {
		h := d.Buckets[name]
		for _, f := range h.Files[:n] {
			names = append(names, f.Name)
		}
		h.Files = h.Files[n:]
		h.PrunedBefore = later(h.PrunedBefore, oldest.Began)
		if len(h.Files) == 0 {
			delete(d.Buckets, name)
		}
		if len(others) == 0 || len(h.Files) == 0 {
			d.PrunedBefore = later(d.PrunedBefore, oldest.Began)
		}
	}
	return len(names), d.saveAndRemove(names)
}

// countExpired returns how many of a bucket's oldest files are not needed to restore any time from cutoff on.
func (d *Directory) countExpired(h *History, cutoff time.Time) int {
	if h.Files[len(h.Files)-1].isDroppedAt(cutoff) {
		return len(h.Files)
	}
	first := h.chainStart(h.lastEndedBy(cutoff))
	if first <= 0 {
		return 0
	}
	for _, f := range slices.Backward(h.Files[first:]) {
		if f.Full && d.checkUnchanged(f) == nil {
			return first
		}
	}
	return 0 // no newer full backup is intact, so keep the expired files
}

// saveAndRemove saves the manifest and removes files that it no longer lists. It saves first, so that a crash cannot
// leave a manifest that lists removed files. If a local disk fails that, because it may be full, it removes the
// files anyway and saves again. Without files it does nothing.
func (d *Directory) saveAndRemove(names []string) error {
	if len(names) == 0 {
		return nil
	}

	saveErr := d.save(d.ctx)
	if saveErr != nil && !isDiskError(saveErr) {
		return saveErr
	}
	removeErr := d.remove(names)
	if saveErr != nil {
		saveErr = d.save(d.ctx)
	}
	return errors.Join(saveErr, removeErr)
}

func (d *Directory) remove(names []string) error {
	var errs []error
	for _, name := range names {
		err := d.store.Remove(d.ctx, name)
		if d.isOutage(err) {
			return err
		}
		if err == nil {
			delete(d.stored, name)
		} else if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
