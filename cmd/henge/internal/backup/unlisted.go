package backup

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/humanize"
)

var dataFilePattern = regexp.MustCompile(`^[^/]+/(\d{8}T\d{6}\.\d{3}Z)-(?:all|new)\.gz(?:\.partial)?$`)

// unlistedFiles returns the data files, finished or not, that the manifest omits.
func (d *Directory) unlistedFiles() (names []string, err error) {
	if d.stored == nil {
		stored, err := d.store.List(d.ctx)
		if err != nil {
			return nil, err
		}
		d.stored = stored
	}

	listed := map[string]bool{}
	for _, h := range d.Buckets {
		for _, f := range h.Files {
			listed[f.Name] = true
		}
	}
	for name := range d.stored {
		if !listed[name] && dataFilePattern.MatchString(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// isUncommitted reports whether a file that the manifest omits belongs to its newest backup, which may still be running.
func (d *Directory) isUncommitted(name string) bool {
	return len(d.Points) > 0 && strings.HasPrefix(path.Base(name), d.Points[len(d.Points)-1].Began.UTC().Format(fileTimeLayout))
}

func isPartial(name string) bool { return path.Ext(name) == partialSuffix }

// ReportUnlisted warns of finished data files that the manifest omits. They may be all that is left of earlier restore
// points, if a copy from another directory has replaced the manifest.
func (d *Directory) ReportUnlisted(warn func(string)) {
	names, err := d.unlistedFiles()
	names = slices.DeleteFunc(names, func(name string) bool { return isPartial(name) || d.isUncommitted(name) })
	if err != nil {
		warn(fmt.Sprintf("cannot list the files in %s: %v", d, err))
	} else if len(names) > 0 {
		warn(fmt.Sprintf("the manifest omits %s, which no restore point uses: %s; unless a backup is running or was killed, the manifest was replaced or lost, and henge import can still load them",
			humanize.Count(len(names), "data file"), humanize.EscapeUnprintable(humanize.List(names))))
	}
}

// removeLeftovers deletes the files that killed backups left behind, and returns their number. live lists the
// cluster's current buckets. The caller must hold the WriteLock, because the temporary files of a running backup
// look the same.
func (d *Directory) removeLeftovers(live []wire.Bucket) (int, error) {
	bucketDirs := map[string]bool{}
	for _, b := range live {
		bucketDirs[subdirectoryOf(b.Name)] = true
	}
	for name := range d.Buckets {
		bucketDirs[subdirectoryOf(name)] = true
	}

	names, err := d.unlistedFiles()
	names = slices.DeleteFunc(names, func(name string) bool {
		isLeftover := isPartial(name) || bucketDirs[path.Dir(name)] && d.isSinceCreation(name)
		return !isLeftover
	})
	if err != nil || len(names) == 0 {
		return 0, err
	}

	// Saving the manifest fences off a backup that has lost its lock, and could otherwise still commit these files.
	return len(names), d.saveAndRemove(names)
}

// isSinceCreation reports whether a data file was written since the manifest was created. An older one belongs to an
// earlier manifest that was lost, and can still be loaded with "henge import".
func (d *Directory) isSinceCreation(name string) bool {
	began, err := time.Parse(fileTimeLayout, dataFilePattern.FindStringSubmatch(name)[1])
	return err == nil && !d.Created.IsZero() && !began.Before(d.Created)
}
