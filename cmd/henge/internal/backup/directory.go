package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/formatlevel"
)

// maxIndentedBytes is the size up to which a manifest is indented for people to read, which adds half to its size.
const maxIndentedBytes = 256 << 10

// Directory is an open backup directory.
type Directory struct {
	Manifest
	store    Store
	ctx      context.Context // of the one command for which the directory is open
	lock     io.Closer       // nil if the store cannot lock
	tag      string          // of the stored manifest, as last read or written
	verified sync.Map        // the ETags of the files whose checksum has been confirmed, by name

	stored map[string]string // the result of Store.List, once unlistedFiles has called it
}

// Open opens a directory for reading, and fails if it has no backup. A concurrent backup may add files, but prunes none
// until Close. Errors carry their exit code.
func Open(ctx context.Context, store Store) (*Directory, error) {
	d, err := openDirectory(ctx, store, ReadLock)
	if err != nil || len(d.Buckets) > 0 {
		return d, err
	}

	message := d.String() + " contains no backup"
	d.ReportUnlisted(func(text string) { message += "; " + text })
	return nil, exit.With(exit.Data, errors.Join(errors.New(message), d.Close()))
}

// openDirectory locks a directory and reads its manifest. A directory without a manifest is empty.
func openDirectory(ctx context.Context, store Store, kind LockKind) (*Directory, error) {
	lock, err := store.Lock(ctx, kind)
	if errors.Is(err, ErrLocked) {
		err = fmt.Errorf("%s is locked: %w", store, err)
	}
	if err != nil {
		return nil, withExitCode(exit.Incomplete, err)
	}

	raw, tag, err := store.ReadManifest(ctx)
	d := &Directory{store: store, ctx: ctx, lock: lock, tag: tag}
	if errors.Is(err, fs.ErrNotExist) {
		d.Manifest = Manifest{Version: manifestVersion, Buckets: map[string]*History{}}
		return d, nil
	}
	if err == nil {
		if d.Manifest, err = decodeManifest(raw); err != nil {
			err = fmt.Errorf("read %s/%s: %w", store, ManifestName, err)
		}
	}
	if err != nil {
		return nil, errors.Join(withExitCode(exit.Data, err), d.Close())
	}
	return d, nil
}

// String returns the directory's location.
func (d *Directory) String() string { return d.store.String() }

// Close releases the directory's lock.
func (d *Directory) Close() error {
	if d.lock == nil {
		return nil
	}
	return d.lock.Close()
}

// save replaces the manifest atomically. It fails with ErrLocked if another process has changed the manifest since we
// read it. The WriteLock does not exclude a backup by release 0.3.0, one on a file system without locks, or one that
// was paused until its lease expired.
func (d *Directory) save(ctx context.Context) error {
	if d.Level >= formatlevel.GuardedBackups {
		d.Version = guardedManifestVersion
	}
	d.Revision = rand.Text()
	raw, err := json.Marshal(d.Manifest)
	if err == nil && len(raw) <= maxIndentedBytes {
		raw, err = json.MarshalIndent(d.Manifest, "", "  ")
	}
	if err != nil {
		return err
	}

	tag, err := d.store.ReplaceManifest(ctx, d.tag, append(raw, '\n'))
	if errors.Is(err, ErrLocked) {
		return fmt.Errorf("%w: it has changed %s/%s", err, d, ManifestName)
	}
	if err == nil {
		d.tag = tag
	}
	return err
}

// subdirectoryOf returns the name of a bucket's subdirectory, which is its escaped name. Dots are escaped too, so that
// no bucket collides with the manifest file.
func subdirectoryOf(bucket string) string {
	return strings.ReplaceAll(url.QueryEscape(bucket), ".", "%2E")
}

func dataFileName(bucket string, began time.Time, full bool) string {
	kind := "new"
	if full {
		kind = "all"
	}
	return fmt.Sprintf("%s/%s-%s.gz", subdirectoryOf(bucket), began.UTC().Format(fileTimeLayout), kind)
}

// checkSize checks that a data file exists and has the size recorded in the manifest, without reading it.
func (d *Directory) checkSize(f File) (etag string, err error) {
	size, etag, err := d.store.Stat(d.ctx, f.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("%w: %s is missing", ErrDamaged, f.Name)
	case err == nil && size != f.Bytes:
		return "", fmt.Errorf("%w: %s has %d bytes, want %d", ErrDamaged, f.Name, size, f.Bytes)
	}
	return etag, err
}

// Verify checks the size and the SHA-256 checksum of a file against the manifest.
func (d *Directory) Verify(f File) error {
	if _, ok := d.verified.Load(f.Name); ok {
		return nil
	}
	etag, err := d.checkSize(f)
	if err != nil {
		return err
	}

	in, err := d.store.Open(d.ctx, f.Name)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // read-only

	hash := sha256.New()
	switch _, err := io.Copy(hash, in); {
	case isDiskError(err):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	case err != nil:
		return err
	case hex.EncodeToString(hash.Sum(nil)) != f.Hash:
		return fmt.Errorf("%w: %s has the wrong checksum", ErrDamaged, f.Name)
	}

	d.verified.Store(f.Name, etag)
	return nil
}

// VerifyBuckets verifies all files of the given buckets, or of all if none is given, and returns their number. Errors
// carry their exit code.
func (d *Directory) VerifyBuckets(buckets []string) (int, error) {
	var results []error
	for _, name := range d.bucketNames() {
		if len(buckets) > 0 && !slices.Contains(buckets, name) {
			continue
		}
		for _, f := range d.Buckets[name].Files {
			err := d.Verify(f)
			if d.isOutage(err) {
				return 0, withExitCode(exit.Data, err)
			}
			results = append(results, err)
		}
	}
	return len(results), withExitCode(exit.Data, errors.Join(results...))
}

// isOutage reports whether err says nothing about a file, and would recur for every other one.
func (d *Directory) isOutage(err error) bool {
	return errors.Is(err, ErrUnavailable) || err != nil && d.ctx.Err() != nil
}

func (d *Directory) verifyChain(chain []File) error {
	for _, f := range chain {
		if err := d.Verify(f); err != nil {
			return err
		}
	}
	return nil
}

// checkUnchanged is like verifyChain, except that it trusts a file that still has its ETag. Every incremental backup to
// object storage would otherwise download its whole chain.
func (d *Directory) checkUnchanged(files ...File) error {
	for _, f := range files {
		// The listing spares a request for each incremental backup. A full one is worth a current answer.
		if !f.Full && f.ETag != "" && d.stored[f.Name] == f.ETag {
			continue
		}

		etag, err := d.checkSize(f)
		if err == nil && (etag == "" || etag != f.ETag) {
			err = d.Verify(f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// updateETags records the current ETags of the verified files. A directory that was copied would otherwise be downloaded
// by every backup. No bucket may be in progress.
func (d *Directory) updateETags() {
	for _, h := range d.Buckets {
		for i, f := range h.Files {
			value, _ := d.verified.Load(f.Name)
			if etag, ok := value.(string); ok {
				h.Files[i].ETag = etag
			}
		}
	}
}
