package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

var (
	// ErrDamaged reports a missing or corrupt file.
	ErrDamaged = errors.New("damaged backup")
	// ErrLocked reports that another backup is writing to the directory.
	ErrLocked = errors.New("another backup is running")
)

const (
	manifestName   = "backup.json"
	writerLockName = "backup.lock"
	readerLockName = "readers.lock"
	partialSuffix  = ".partial"
)

// Directory is an open backup directory.
type Directory struct {
	Manifest
	path     string
	lock     *os.File // nil if the file system cannot lock
	saved    []byte   // the manifest on disk, as last read or written
	verified sync.Map // names of the files whose checksum has been confirmed
}

// Open opens a directory for reading. A concurrent backup may add files, but prunes none until Close. A directory
// without a manifest is empty.
func Open(path string) (*Directory, error) {
	// The reader lock is best effort, because restore must work from read-only media and from copies that lack the lock
	// file.
	lock, err := os.Open(filepath.Join(path, readerLockName))
	if err == nil {
		_ = lockShared(lock)
	}
	return loadDirectory(path, lock)
}

// openExclusive creates or opens a directory for writing. It fails with ErrLocked if another process has done so.
// The operating system releases the lock when its holder exits, so there are no stale locks.
func openExclusive(path string) (*Directory, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	// Sync the parent in case we just created the backup directory. Errors are ignored, because the parent need not be
	// readable.
	_ = syncDirectory(filepath.Join(path, ".."))
	lock, err := acquireLock(filepath.Join(path, writerLockName))
	if err != nil {
		return nil, err
	}
	d, err := loadDirectory(path, lock)
	if err != nil {
		return nil, err
	}
	if err := createIfMissing(d.pathOf(readerLockName)); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func createIfMissing(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// acquireLock locks a file exclusively, without waiting. It returns nil, nil if the file system has no locks. Lock
// files are never removed, because two processes could then lock different files of the same name.
func acquireLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	switch err := tryLockExclusive(f); {
	case err == nil:
		return f, nil
	case errors.Is(err, errors.ErrUnsupported):
		return nil, f.Close()
	default:
		return nil, errors.Join(err, f.Close())
	}
}

func releaseLock(f *os.File) error {
	if f == nil {
		return nil
	}
	// Unlock explicitly: closing the file alone would leave the lock with any child process that has been forked but
	// has not yet called exec.
	_ = unlock(f) // fails only if f was never locked
	return f.Close()
}

func loadDirectory(path string, lock *os.File) (*Directory, error) {
	d := &Directory{path: path, lock: lock}
	var err error
	switch d.saved, err = os.ReadFile(d.pathOf(manifestName)); {
	case errors.Is(err, fs.ErrNotExist):
		d.Manifest = Manifest{Version: manifestVersion, Buckets: map[string]*History{}}
		err = nil
	case err == nil:
		if d.Manifest, err = decodeManifest(d.saved); err != nil {
			err = fmt.Errorf("read %s: %w", d.pathOf(manifestName), err)
		}
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// String returns the directory's location.
func (d *Directory) String() string { return d.path }

// Close releases the directory's lock.
func (d *Directory) Close() error { return releaseLock(d.lock) }

func (d *Directory) pathOf(name string) string {
	return filepath.Join(d.path, filepath.FromSlash(name))
}

// save replaces the manifest atomically. It fails with ErrLocked if another process has changed the manifest since we
// read it. The directory lock does not exclude a backup by release 0.3.0, or any backup on a file system without locks.
func (d *Directory) save() error {
	current, err := os.ReadFile(d.pathOf(manifestName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !bytes.Equal(current, d.saved) {
		return fmt.Errorf("%w: it has changed %s", ErrLocked, d.pathOf(manifestName))
	}

	d.Version = d.requiredVersion()
	raw, err := json.MarshalIndent(d.Manifest, "", "  ")
	if err != nil {
		return err
	}
	raw = append(raw, '\n')
	err = d.writeAtomically(manifestName, func(w io.Writer) error {
		_, err := w.Write(raw)
		return err
	})
	if err != nil {
		return err
	}

	d.saved = raw
	return syncDirectory(d.path)
}

// writeAtomically writes and fsyncs a temporary file, then renames it. The caller syncs the parent directory.
func (d *Directory) writeAtomically(name string, fill func(io.Writer) error) error {
	path := d.pathOf(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path+partialSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	// The file is closed even after a failure, but renamed only if every step succeeded.
	err = fill(f)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // if this fails, the next backup removes the temporary file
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
func (d *Directory) checkSize(f File) error {
	switch info, err := os.Stat(d.pathOf(f.Name)); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s is missing", ErrDamaged, f.Name)
	case err != nil:
		return err
	case info.Size() != f.Bytes:
		return fmt.Errorf("%w: %s has %d bytes, want %d", ErrDamaged, f.Name, info.Size(), f.Bytes)
	}
	return nil
}

// Verify checks the size and the SHA-256 checksum of a file against the manifest.
func (d *Directory) Verify(f File) error {
	if _, ok := d.verified.Load(f.Name); ok {
		return nil
	}
	if err := d.checkSize(f); err != nil {
		return err
	}

	in, err := os.Open(d.pathOf(f.Name))
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // read-only

	hash := sha256.New()
	if _, err := io.Copy(hash, in); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if hex.EncodeToString(hash.Sum(nil)) != f.Hash {
		return fmt.Errorf("%w: %s has the wrong checksum", ErrDamaged, f.Name)
	}

	d.verified.Store(f.Name, true)
	return nil
}

func (d *Directory) verifyChain(chain []File) error {
	for _, f := range chain {
		if err := d.Verify(f); err != nil {
			return err
		}
	}
	return nil
}
