package backup

import (
	"slices"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/humanize"
)

// Listing summarizes one restore point.
type Listing struct {
	RestorePoint
	Files []File   `json:"files"` // files written by this backup; unchanged buckets have none
	Notes []string `json:"notes,omitempty"`
}

// List returns the restore points that include any of the given buckets, or all if none is given, oldest first. It
// reports missing and truncated files, but does not verify checksums.
func (d *Directory) List(buckets []string) ([]Listing, error) {
	listings := make([]Listing, len(d.Points))
	for i, p := range d.Points {
		listings[i] = Listing{RestorePoint: p, Files: []File{}}
		listings[i].Buckets = 0
		if len(p.Only) > 0 && len(buckets) == 0 {
			listings[i].Notes = append(listings[i].Notes, "only "+humanize.List(p.Only))
		}
		if len(p.Missing) > 0 {
			listings[i].Notes = append(listings[i].Notes, "incomplete: lacks "+humanize.List(p.Missing))
		}
		if len(p.Doubtful) > 0 {
			listings[i].Notes = append(listings[i].Notes, "may lack writes in "+humanize.List(p.Doubtful))
		}
	}
	for _, name := range d.bucketNames() {
		if len(buckets) == 0 || slices.Contains(buckets, name) {
			if err := d.listBucket(name, listings); err != nil {
				return nil, withExitCode(exit.Data, err)
			}
		}
	}
	return slices.DeleteFunc(listings, func(l Listing) bool { return l.Buckets == 0 }), nil
}

// listBucket adds one bucket's files and notes to the listing of each restore point. Both the files and the listings
// are in time order, so a single pass suffices.
func (d *Directory) listBucket(name string, listings []Listing) error {
	files, next := d.Buckets[name].Files, 0
	var chainErr error // first missing or truncated file in the current full backup and its increments
	var previousEnd time.Time

	for i := range listings {
		l := &listings[i]

		// Take the files that had ended by this point. It wrote only those that ended after it began.
		for ; next < len(files) && !files[next].Ended.After(l.Ended); next++ {
			f := files[next]
			if f.Full || chainErr == nil {
				_, chainErr = d.checkSize(f)
			}
			if d.isOutage(chainErr) {
				return chainErr
			}
			if !f.Ended.Before(l.Began) {
				l.Files = append(l.Files, f)
				if next > 0 && !f.sameGeneration(files[next-1]) {
					l.Notes = append(l.Notes, name+" recreated")
				}
			}
		}

		// The last of them is what this point restores.
		switch {
		case next == 0:
		case files[next-1].isDroppedAt(l.Ended):
			if files[next-1].Dropped.After(previousEnd) {
				l.Notes = append(l.Notes, name+" dropped")
			}
		case l.covers(name):
			l.Buckets++
			if chainErr != nil {
				l.Notes = append(l.Notes, chainErr.Error())
			}
		}
		previousEnd = l.Ended
	}
	return nil
}
