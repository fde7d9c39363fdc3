package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/ring"
)

// Directory is a store's data directory, locked for exclusive use.
type Directory struct {
	Path string // absolute and free of symbolic links, on the operating system's file system
	FS   vfs.FS // the underlying file system, not wrapped in ErrorFS

	healthChecks   io.Closer // stops slow disk detection; nil if that is not enabled
	lock           *pebble.Lock
	pebbleLockFile io.Closer // the open file that holds Pebble's directory lock
	flock          io.Closer // our own lock, in addition to Pebble's; nil on a simulated file system

	levelMu sync.Mutex // guards level
	level   int        // the on-disk format version in the FORMAT file
}

// slowDiskThreshold is the duration after which a disk operation is reported as slow. Even a spinning disk under load
// needs far less.
const slowDiskThreshold = 5 * time.Second

// OpenDirectory creates the directory if necessary, locks it and checks its format. It modifies no data, unless
// MarkRemoved was called. If fs is nil, the operating system's file system is used, and onSlow is called for operations
// that exceed slowDiskThreshold.
func OpenDirectory(path string, fs vfs.FS, onSlow func(vfs.DiskSlowInfo)) (*Directory, error) {
	d := &Directory{Path: path, FS: fs}
	if fs == nil {
		d.FS, d.healthChecks = vfs.WithDiskHealthChecks(privateFS{vfs.Default, d}, slowDiskThreshold, nil, onSlow)
	}
	err := d.createAndResolve()
	if err == nil {
		err = d.lockDir()
	}
	if err == nil {
		d.level, err = checkFormat(d.FS, d.Path)
	}
	if err == nil {
		err = d.startOverIfMarked()
	}
	if err != nil {
		return nil, errors.Join(err, d.Unlock(), d.Close())
	}
	return d, nil
}

// Unlock releases whichever of the directory's locks are held.
func (d *Directory) Unlock() error {
	var errs []error
	if d.lock != nil {
		errs = append(errs, d.lock.Close())
	}
	if d.flock != nil {
		errs = append(errs, d.flock.Close())
	}
	return errors.Join(errs...)
}

// UnlockLeft is Unlock for a store whose Pebble instance hung and could not be closed. Pebble still has a reference to
// the pebble.Lock and might release it later, so UnlockLeft closes the underlying file instead.
func (d *Directory) UnlockLeft() error {
	err := d.pebbleLockFile.Close()
	if d.flock != nil {
		err = errors.Join(err, d.flock.Close())
	}
	return err
}

// Close stops slow disk detection. d.FS must not be used afterwards.
func (d *Directory) Close() error {
	if d.healthChecks == nil {
		return nil
	}
	return d.healthChecks.Close()
}

// Lock returns the lock to pass in pebble.Options.
func (d *Directory) Lock() *pebble.Lock { return d.lock }

// Pebble returns the path of the subdirectory with Pebble's files.
func (d *Directory) Pebble() string { return d.FS.PathJoin(d.Path, pebbleDir) }

// DamagedWAL returns the path of the subdirectory that keeps damaged WAL files. It is created when the first is found.
func (d *Directory) DamagedWAL() string { return d.FS.PathJoin(d.Path, damagedWALDir) }

// Level returns the store's format level, the version of its on-disk format. It is at least ring.FirstLevel.
func (d *Directory) Level() int {
	d.levelMu.Lock()
	defer d.levelMu.Unlock()
	return d.level
}

// createAndResolve creates the directory and, on the operating system's file system, makes d.Path canonical. Otherwise
// changing a symbolic link or the working directory would make Pebble create its next files somewhere else.
func (d *Directory) createAndResolve() (err error) {
	isOS := d.isOSFileSystem()
	if isOS {
		d.Path, err = filepath.Abs(d.Path)
		if err != nil {
			return err
		}
	}
	if err := mkdirAllSynced(d.FS, d.Pebble()); err != nil {
		return err
	}
	if isOS {
		d.Path, err = filepath.EvalSymlinks(d.Path)
	}
	return err
}

// isOSFileSystem reports whether paths in d.FS are the operating system's.
func (d *Directory) isOSFileSystem() bool { return vfs.Root(d.FS) == vfs.Default }

// lockDir locks the directory, first with flock and then with Pebble's lock. Pebble's fcntl lock excludes other
// processes, but within a process it identifies a directory only by its path, and it is lost if any code there closes
// the lock file. flock has neither weakness.
func (d *Directory) lockDir() (err error) {
	if d.isOSFileSystem() {
		d.flock, err = flock(filepath.Join(d.Path, lockFile))
		if err != nil {
			return err
		}
	}
	return d.lockPebble()
}

func (d *Directory) lockPebble() (err error) {
	locks := &lockCapturingFS{FS: d.FS}
	d.lock, err = pebble.LockDirectory(d.Pebble(), locks)
	d.pebbleLockFile = locks.file
	var pathErr *fs.PathError
	switch {
	case errors.As(err, &pathErr):
		return err
	case err != nil:
		return lockedError(filepath.Join(d.Pebble(), lockFile), err)
	}
	return nil
}

// lockCapturingFS is a vfs.FS that remembers the last lock file opened through it, so that the lock can be released
// even if Pebble hangs.
type lockCapturingFS struct {
	vfs.FS
	file io.Closer
}

// Lock implements vfs.FS.
func (l *lockCapturingFS) Lock(name string) (file io.Closer, err error) {
	l.file, err = l.FS.Lock(name)
	return l.file, err
}

// lockedError returns the error for a lock file that another store holds.
func lockedError(path string, cause error) error {
	return fmt.Errorf("%w: another store has it open, in this process or another (%w); to find the process, which may be frozen, run lsof %q",
		ErrLocked, cause, path)
}

// The files in a store's directory.
const (
	formatFile  = "FORMAT"  // text: formatPrefix followed by the format level
	ballastFile = "BALLAST" // see ballastManager
	lockFile    = "LOCK"    // empty; locked while the store is open
	pebbleDir   = "db"      // Pebble's files

	damagedWALDir = "damaged-wal"
)

// formatPrefix starts the FORMAT file, and is followed by the on-disk format version. That version is kept outside
// Pebble, so that an unsupported store can be rejected before Pebble modifies anything.
const formatPrefix = "henge store format "

// HasStore reports whether dir contains a store of any format. A directory without a store need not be empty: a new
// file system has a lost+found.
func HasStore(dir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, formatFile))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// checkFormat returns the directory's format level (its on-disk format version), or an error if this release cannot
// read it. It writes the FORMAT file of a new store. The format level covers the keys, the records and Pebble's format
// major version.
func checkFormat(fs vfs.FS, dir string) (level int, err error) {
	path := fs.PathJoin(dir, formatFile)
	text, err := readSmallFile(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return ring.FirstLevel, initFormat(fs, dir, path)
	}
	if err != nil {
		return 0, err
	}
	digits, ok := strings.CutPrefix(strings.TrimSpace(text), formatPrefix)
	version, err := strconv.Atoi(digits)
	switch {
	case !ok || err != nil || version < 1:
		return 0, fmt.Errorf("%w: %s has unexpected content %q", ErrFormat, path, text)
	case version > ring.Level:
		return 0, fmt.Errorf("%w: %s holds a store of format %d, and this version of Henge reads formats up to %d: use a newer Henge",
			ErrFormat, dir, version, ring.Level)
	}
	return version, nil
}

// RaiseLevel durably raises the store's format level, after which releases that do not support the level refuse to open
// the directory. It does nothing if the store is already at that level or above.
func (d *Directory) RaiseLevel(level int) error {
	d.levelMu.Lock()
	defer d.levelMu.Unlock()
	if level <= d.level {
		return nil
	}
	path := d.FS.PathJoin(d.Path, formatFile)
	if err := writeFileAtomic(d.FS, d.Path, path, formatPrefix+strconv.Itoa(level)+"\n"); err != nil {
		return fmt.Errorf("raise store format level to %d: %w", level, err)
	}
	d.level = level
	return nil
}

// pebbleFileName matches the names of files that Pebble would open or delete as its own.
var pebbleFileName = regexp.MustCompile(`^(\d+(-\d+)?\.(log|sst|blob)|OPTIONS-\d+|(temporary|CURRENT)\.\d+\.dbtmp)$`)

// initFormat writes the FORMAT file of a new store. It rejects a directory that already has Pebble data, whose format
// is unknown, or another program's files that Pebble would take for its own.
func initFormat(fs vfs.FS, dir, path string) error {
	names, err := fs.List(fs.PathJoin(dir, pebbleDir))
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasPrefix(name, "MANIFEST-") {
			return fmt.Errorf("%w: %s contains data but no %s file", ErrFormat, dir, formatFile)
		}
	}
	if i := slices.IndexFunc(names, pebbleFileName.MatchString); i >= 0 {
		return fmt.Errorf("%w: %s holds other files, such as %s, which Henge would take for its own; give the node a directory of its own",
			ErrFormat, dir, fs.PathJoin(pebbleDir, names[i]))
	}
	return writeFileAtomic(fs, dir, path, formatPrefix+strconv.Itoa(ring.FirstLevel)+"\n")
}

// readSmallFile returns up to the first KiB of a file.
func readSmallFile(fs vfs.FS, path string) (string, error) {
	f, err := fs.Open(path)
	if err != nil {
		return "", err
	}
	raw, err := io.ReadAll(io.LimitReader(f, 1<<10))
	return string(raw), errors.Join(err, f.Close())
}

// writeFileAtomic replaces a file durably, by renaming a synced temporary file.
func writeFileAtomic(fs vfs.FS, dir, path, text string) error {
	temporary := path + ".new"
	f, err := fs.Create(temporary, "henge-format")
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(text))
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	if err := fs.Rename(temporary, path); err != nil {
		return err
	}
	return syncDir(fs, dir)
}

// syncDir fsyncs a directory, which makes its entries durable.
func syncDir(fs vfs.FS, dir string) error {
	f, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// dirMode excludes other users, because keys and values are stored in the clear and tokens do not protect files. The
// group keeps its access, for backup jobs.
const dirMode = 0o750

// mkdirAllSynced creates dir and its missing parents, and fsyncs the parent of each. Existing directories keep their
// mode.
func mkdirAllSynced(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); err == nil {
		return nil
	}
	parent := fs.PathDir(dir)
	if parent != dir {
		if err := mkdirAllSynced(fs, parent); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(dir, dirMode); err != nil {
		return explainDanglingLink(dir, err)
	}
	return syncDir(fs, parent)
}

// explainDanglingLink adds the cause to mkdir's "file exists" if dir is a symbolic link whose target is missing. We do
// not create the target, because a node whose volume is not mounted would then start empty on the wrong disk.
func explainDanglingLink(dir string, mkdirErr error) error {
	target, err := os.Readlink(dir)
	if err != nil || !errors.Is(mkdirErr, os.ErrExist) {
		return mkdirErr
	}
	return fmt.Errorf("%s is a symbolic link to %s, which is missing or inaccessible; mount the volume or correct the link (%w)",
		dir, target, mkdirErr)
}

// privateFS is the operating system's file system, except that files created directly in the store's directory get no
// more permissions than Pebble's directory has. Some of them contain keys or values, and the store's directory may be
// one that the user created with access for everybody.
type privateFS struct {
	vfs.FS
	dir *Directory
}

// Unwrap implements vfs.FS.
func (p privateFS) Unwrap() vfs.FS { return p.FS }

// Create implements vfs.FS.
func (p privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if filepath.Dir(name) != p.dir.Path {
		return p.FS.Create(name, category)
	}
	info, err := os.Stat(p.dir.Pebble())
	if err != nil {
		return nil, err
	}

	// Like vfs.Default, replace an existing file instead of truncating it, because an sstable may be a hard link to it.
	if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	// A chmod after vfs.FS.Create would not revoke a descriptor that another user has opened in between.
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm()&0o666|0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return p.OpenReadWrite(name, category)
}
