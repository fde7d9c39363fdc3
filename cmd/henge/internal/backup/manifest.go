package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/ring"
)

// The formats of the manifest. They have the same encoding, and differ only in which releases refuse to read them. Format 2
// marks a directory with a linearizable bucket, and format 3 one with documents that expire as a whole.
const (
	// manifestVersion is the format of release 0.3.0. Fields added since then are optional.
	manifestVersion = 1
	// guardedManifestVersion marks a directory whose Manifest.Level has reached formatlevel.GuardedBackups. Older releases
	// ignore that field, and would remove all that they do not know when they save the manifest.
	guardedManifestVersion = 4
)

// Manifest describes the contents of a backup directory.
type Manifest struct {
	Version  int                 `json:"version"`
	Cluster  string              `json:"cluster"`  // ID of the cluster that was backed up last
	Settings wire.Settings       `json:"settings"` // settings of the cluster that was backed up last
	Complete time.Time           `json:"complete"` // start of the last successful backup of all buckets
	Buckets  map[string]*History `json:"buckets"`

	// Level is the highest format level of the clusters that were backed up. A program of a lower level must not save the
	// manifest, because it drops unknown fields. A field that a restore needs may therefore be written only from the level of
	// the release that introduces it. Releases up to 0.13.0 leave Level at 0.
	Level int `json:"level,omitempty"`
	// Revision is random, so that every save changes the manifest and makes that of a concurrent backup fail.
	Revision string `json:"revision,omitempty"`
	// Created is when the manifest was first written. Data files older than that belong to an earlier manifest that was
	// lost.
	Created time.Time `json:"created,omitzero"`
	// PrunedBefore is the time before which restore points may have been deleted.
	PrunedBefore time.Time      `json:"pruned_before,omitzero"`
	Points       []RestorePoint `json:"restore_points,omitempty"` // oldest first
	Tokens       []TokenSet     `json:"tokens,omitempty"`         // oldest first
}

// History holds all backups of one bucket name, including those from before the bucket was dropped and recreated.
type History struct {
	Settings wire.Bucket `json:"rules"`            // bucket settings at the last backup
	Cursor   string      `json:"cursor,omitempty"` // change feed position after the last file; empty forces a full backup
	Files    []File      `json:"files"`            // oldest first
	Gone     time.Time   `json:"gone,omitzero"`    // when a backup found the bucket dropped; zero if it exists
	// Reread is set if the latest backups re-read each changed key from a majority instead of storing the change feed's
	// value. Re-read records have no timestamp, and restore orders them by file position, so a change of this flag
	// forces a full backup.
	Reread bool `json:"reread,omitempty"`

	// Keep is the retention that was last applied to this bucket, or 0.
	Keep time.Duration `json:"keep_ns,omitempty"`
	// PrunedBefore is like Manifest.PrunedBefore, for pruning that was limited to some buckets.
	PrunedBefore time.Time `json:"pruned_before,omitzero"`
}

// File is a full or incremental backup of one bucket.
type File struct {
	Name  string    `json:"name"` // relative to the directory, with forward slashes
	Full  bool      `json:"all,omitempty"`
	Began time.Time `json:"began"` // writes acknowledged before this time are included
	Ended time.Time `json:"ended"`
	Keys  int       `json:"keys"`
	Bytes int64     `json:"bytes"`
	Hash  string    `json:"sha256"`
	ETag  string    `json:"etag,omitempty"` // in the object storage to which it was written

	Cluster  string      `json:"cluster,omitempty"`
	Settings wire.Bucket `json:"settings,omitzero"` // bucket settings when the file was written
	// SettingsAssumed means that Settings is a guess. Release 0.3.0 recorded only a bucket's latest settings, and the
	// bucket may have been dropped and recreated since this file was written.
	SettingsAssumed bool `json:"settings_assumed,omitempty"`
	// HasFieldExpiry means that the file's documents have the expiry of their fields, which needs format level 4.
	HasFieldExpiry bool `json:"field_expiry,omitempty"`
	// WriterLevel is the highest format level of the program that wrote the file, which omitted the settings of later
	// levels. Releases up to 0.5.0 leave it at 0.
	WriterLevel int `json:"writer_level,omitempty"`
	// ClusterLevel is the cluster's format level when the file was written. Releases up to 0.7.0 leave it at 0.
	ClusterLevel int `json:"cluster_level,omitempty"`
	// Indexes has the fields of the bucket's secondary indexes, by name. From WriterLevel 8 it is written even if it is
	// empty; see wasRewritten.
	Indexes map[string][]string `json:"indexes,omitzero"`
	// IndexLevels has the request.Index.Level of those indexes whose level is not defaultIndexLevel.
	IndexLevels map[string]int `json:"index_levels,omitempty"`
	// Dropped is the start time of the first later backup that found the bucket dropped, or zero.
	Dropped time.Time `json:"dropped,omitzero"`
}

// RestorePoint records one run of Backup. It is identified by Began. Restore points never overlap.
type RestorePoint struct {
	Began   time.Time `json:"began"`
	Ended   time.Time `json:"ended"`
	Buckets int       `json:"buckets"`           // number of buckets backed up, changed or not
	Only    []string  `json:"only,omitempty"`    // selected buckets, if the backup was not of all buckets
	Missing []string  `json:"missing,omitempty"` // buckets whose backup failed or never ran
	// Doubtful lists the buckets that were backed up, but may lack acknowledged writes.
	Doubtful []string `json:"doubtful,omitempty"`
}

func (p RestorePoint) covers(bucket string) bool {
	return (len(p.Only) == 0 || slices.Contains(p.Only, bucket)) && !slices.Contains(p.Missing, bucket)
}

func (f File) sameGeneration(other File) bool {
	return f.Cluster == other.Cluster && f.Settings.Generation == other.Settings.Generation
}

// maybeLinearizable reports whether f has the settings that release 0.4.0 records for a linearizable bucket, and may
// have been written by that release.
func (f File) maybeLinearizable() bool {
	s := f.Settings
	hasImpliedSettings := s.Policy == ring.PolicyLWW && s.Strict && s.Sync
	return hasImpliedSettings && !s.Linearizable && f.WriterLevel < formatlevel.Linearizable
}

// mayLackTTLScope reports whether f is of a merge bucket, and was written by a release that omits its TTL scope.
func (f File) mayLackTTLScope() bool {
	return f.Settings.Policy == ring.PolicyMerge && f.WriterLevel < formatlevel.DocumentExpiry
}

// mayLackSettings reports whether f is known to have been written by a program that was older than its cluster.
func (f File) mayLackSettings() bool { return f.WriterLevel < f.ClusterLevel }

// wasRewritten reports whether an older program has saved the manifest since f was written, and so has removed the
// settings that it does not know. The evidence is a missing field that the writer of f always sets.
func (f File) wasRewritten() bool {
	lostLevel := f.WriterLevel >= formatlevel.ExpiryEvents && f.ClusterLevel == 0
	lostIndexes := min(f.WriterLevel, f.ClusterLevel) >= formatlevel.Indexes && f.Indexes == nil
	return lostLevel || lostIndexes
}

// linearizability reports whether the bucket of file i was linearizable. The setting is immutable, so any file of the
// same generation can tell.
func (h *History) linearizability(i int) (isLinearizable, isUnknown bool) {
	for _, f := range h.Files {
		if f.sameGeneration(h.Files[i]) && !f.maybeLinearizable() {
			return f.Settings.Linearizable, false
		}
	}
	return false, true
}

func (f File) isDroppedAt(at time.Time) bool { return !f.Dropped.IsZero() && notAfter(f.Dropped, at) }

// notAfter reports whether t is at or before limit. The zero limit stands for "the newest backup".
func notAfter(t, limit time.Time) bool { return limit.IsZero() || !t.After(limit) }

// lastEndedBy returns the index of the last file that ended by the given time, or -1.
func (h *History) lastEndedBy(at time.Time) int {
	i := len(h.Files) - 1
	for i >= 0 && !notAfter(h.Files[i].Ended, at) {
		i--
	}
	return i
}

// chainStart returns the index of the full backup that file i builds on, or -1.
func (h *History) chainStart(i int) int {
	for i >= 0 && !h.Files[i].Full {
		i--
	}
	return i
}

// chainTo returns the files needed to restore file i: a full backup and the incremental ones up to i.
func (h *History) chainTo(i int) []File {
	if first := h.chainStart(i); first >= 0 {
		return h.Files[first : i+1]
	}
	return nil
}

// previousGeneration returns the index of the last file before file i that belongs to an earlier bucket of the same
// name (since dropped, or in another cluster), or -1.
func (h *History) previousGeneration(i int) int {
	j := i
	for j >= 0 && h.Files[j].sameGeneration(h.Files[i]) {
		j--
	}
	return j
}

func (m *Manifest) bucketNames() []string { return slices.Sorted(maps.Keys(m.Buckets)) }

// pointAt returns the last restore point that ended by the given time and backed up at least one bucket.
func (m *Manifest) pointAt(at time.Time) (RestorePoint, bool) {
	for _, p := range slices.Backward(m.Points) {
		if p.Buckets > 0 && notAfter(p.Ended, at) {
			return p, true
		}
	}
	return RestorePoint{}, false
}

// currentAsOf returns the latest time at which the bucket's i-th backup file is known to have been up to date,
// considering only backups that ended by the given time. A backup writes no new file for an unchanged bucket, so the
// result can be much later than the file's own time.
func (m *Manifest) currentAsOf(bucket string, i int, at time.Time) time.Time {
	files := m.Buckets[bucket].Files
	for _, p := range slices.Backward(m.Points) {
		if p.Began.Before(files[i].Began) {
			break
		}
		superseded := files[i].isDroppedAt(p.Began) || i+1 < len(files) && !files[i+1].Ended.After(p.Ended)
		if !superseded && notAfter(p.Ended, at) && p.covers(bucket) {
			return p.Began
		}
	}
	return files[i].Began
}

// LastBackupOf returns the start of the last backup that completed without doubt for a bucket, which must be in the
// manifest. It returns zero if there is none.
func (m *Manifest) LastBackupOf(bucket string) time.Time {
	h := m.Buckets[bucket]
	last := m.currentAsOf(bucket, len(h.Files)-1, time.Time{})
	for _, p := range slices.Backward(m.Points) {
		switch {
		case p.Began.After(last) || !p.covers(bucket):
		case slices.Contains(p.Doubtful, bucket):
			last = time.Time{}
			if i := h.lastEndedBy(p.Began.Add(-time.Nanosecond)); i >= 0 {
				last = m.currentAsOf(bucket, i, p.Began.Add(-time.Nanosecond))
			}
		default:
			return last
		}
	}
	return last
}

// endOfBackupAt finds the backup or backup file that began or ended at t, to the millisecond, and returns the time at
// which that whole backup ended. It returns false if nothing matches.
func (m *Manifest) endOfBackupAt(t time.Time) (time.Time, bool) {
	matches := func(began, ended time.Time) bool {
		return began.UnixMilli() == t.UnixMilli() || ended.UnixMilli() == t.UnixMilli()
	}
	for _, p := range m.Points {
		if matches(p.Began, p.Ended) {
			return p.Ended, true
		}
	}
	for _, h := range m.Buckets {
		for _, f := range h.Files {
			if !matches(f.Began, f.Ended) {
				continue
			}
			for _, p := range m.Points {
				if !f.Ended.Before(p.Began) && !f.Ended.After(p.Ended) {
					return p.Ended, true
				}
			}
			return f.Ended, true // the file's restore point has been pruned, so use its own end time
		}
	}
	return time.Time{}, false
}

// recordDrops marks as dropped every backed-up bucket that is missing from the given list of the cluster's current
// buckets.
func (m *Manifest) recordDrops(live []wire.Bucket, now time.Time) {
	for name, h := range m.Buckets {
		last := &h.Files[len(h.Files)-1]
		i := slices.IndexFunc(live, func(b wire.Bucket) bool { return b.Name == name })
		switch {
		case i >= 0:
			h.Gone = time.Time{}
			if last.sameGeneration(File{Cluster: m.Cluster, Settings: live[i]}) {
				last.Dropped = time.Time{} // the bucket still exists; a backup of another cluster had marked it as dropped
			}
		case last.Dropped.IsZero():
			h.Gone, last.Dropped = now, now
		}
	}
}

func decodeManifest(raw []byte) (Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(raw, &m); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if m.Version < manifestVersion || m.Version > guardedManifestVersion {
		return m, fmt.Errorf("manifest has format %d, but this release reads formats %d to %d; upgrade henge", m.Version, manifestVersion, guardedManifestVersion)
	}

	if m.Buckets == nil {
		m.Buckets = map[string]*History{}
	}
	// A manifest may have been edited, and pruning deletes the files that it names.
	for name, h := range m.Buckets {
		if h == nil || len(h.Files) == 0 || !h.Files[0].Full {
			return m, fmt.Errorf("%w: bucket %q has no full backup", ErrDamaged, name)
		}
		for _, f := range h.Files {
			if !filepath.IsLocal(filepath.FromSlash(f.Name)) {
				return m, fmt.Errorf("%w: file %q of bucket %q is outside the directory", ErrDamaged, f.Name, name)
			}
		}
	}

	if m.Created.IsZero() {
		m.upgrade()
	}
	return m, nil
}

// upgrade fills in the fields that a manifest written by release 0.3.0 lacks. That release keeps only a bucket's latest
// settings, so they are assumed for all of the bucket's files.
func (m *Manifest) upgrade() {
	var runs []RestorePoint
	for name, h := range m.Buckets {
		lastFull := h.chainStart(len(h.Files) - 1)
		for i := range h.Files {
			f := &h.Files[i]
			f.Cluster = m.Cluster
			f.Settings = h.Settings
			f.SettingsAssumed = i < lastFull
			runs = append(runs, RestorePoint{Began: f.Began, Ended: f.Ended, Only: []string{name}})
		}
		h.Files[len(h.Files)-1].Dropped = h.Gone
	}
	if !m.Complete.IsZero() {
		runs = append(runs, RestorePoint{Began: m.Complete, Ended: m.Complete})
	}

	// Only the last complete backup is known to have covered the buckets that it found unchanged.
	m.Points = mergeLegacyRuns(runs)
	for i := range m.Points {
		p := &m.Points[i]
		p.Buckets = len(p.Only)
		if p.Began.Equal(m.Complete) {
			p.Only, p.Buckets = nil, len(m.Buckets)
		}
	}

	if len(m.Points) > 0 {
		m.Created = m.Points[0].Began.Truncate(time.Millisecond)
	}
}

// maxLegacyGap is the longest pause between two data files for which we assume that release 0.3.0 wrote them in the
// same backup run. It is generous because unchanged buckets leave no file, and the first file may follow a 30 s wait
// for hinted handoff.
const maxLegacyGap = time.Minute

// mergeLegacyRuns reconstructs the restore points of a backup directory written by release 0.3.0, which records files
// but not backup runs. It groups entries that are close in time into one restore point. Each entry describes one file
// or, if it names no bucket, the known start of a run.
func mergeLegacyRuns(entries []RestorePoint) (points []RestorePoint) {
	slices.SortFunc(entries, func(a, b RestorePoint) int { return a.Began.Compare(b.Began) })
	for _, e := range entries {
		n := len(points)
		if n == 0 || len(e.Only) == 0 || slices.Contains(points[n-1].Only, e.Only[0]) || e.Began.Sub(points[n-1].Ended) > maxLegacyGap {
			points = append(points, e)
			continue
		}
		last := &points[n-1]
		last.Only = append(last.Only, e.Only[0])
		last.Ended = later(last.Ended, e.Ended)
	}
	return points
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
