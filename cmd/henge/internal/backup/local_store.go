package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/cmd/henge/internal/diskreserve"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

const (
	writerLockName = "backup.lock"
	readerLockName = "readers.lock"
	partialSuffix  = ".partial"
)

var (
	// remotePrefix matches the start of a URL, or of a target of rclone or scp. One letter is a Windows drive.
	remotePrefix = regexp.MustCompile(`^[\w.+@-]{2,}:`)
	// timeOfDay matches the colon in a directory that is named after a time, as in shop-2026-12-20T18:00.
	timeOfDay = regexp.MustCompile(`^([^:]*[T_-])?\d\d:\d\d(\D|$)`)
)

// localStore is a Store on a file system, identified by its absolute path.
type localStore string

// reservingStore is a localStore whose data files leave free space for a node on the same disk. The manifest may use that
// space, so that pruning can free more.
type reservingStore struct {
	localStore
	disks vfs.FS
}

// Create implements Store.
func (s reservingStore) Create(ctx context.Context, name string, expectedBytes int64, fill func(io.Writer) error) error {
	return s.localStore.Create(ctx, name, expectedBytes, func(w io.Writer) error {
		return fill(diskreserve.NewWriter(w, s.String(), s.disks, "back up to another disk, or prune with --keep"))
	})
}

// NewLocalStore returns the Store for a directory, without I/O. It rejects what other tools take for a remote location,
// because a backup that stayed on the local disk would go unnoticed until that disk is lost. disks reports the free
// space, and may be nil.
func NewLocalStore(location string, disks vfs.FS) (Store, error) {
	if location == "" || location == "-" {
		return nil, exit.With(exit.Usage, fmt.Errorf("unsupported backup location %q: want a directory", location))
	}
	if remotePrefix.MatchString(location) && !timeOfDay.MatchString(location) {
		scheme, _, _ := strings.Cut(location, ":") // the rest may contain a password
		return nil, exit.With(exit.Usage,
			fmt.Errorf("unsupported backup location %q: want a directory or, for the command, s3://BUCKET/PREFIX; for a local directory of that name, write ./ before it",
				scheme+":..."))
	}

	path, err := filepath.Abs(location)
	return reservingStore{localStore(path), disks}, err
}

// isDiskError reports whether err comes from a localStore.
func isDiskError(err error) bool {
	if errors.Is(err, ErrUnavailable) { // its cause may be a file too, with credentials
		return false
	}
	return errors.As(err, new(*fs.PathError)) || errors.As(err, new(*os.LinkError))
}

// String implements Store.
func (s localStore) String() string { return string(s) }

// Flags implements Store.
func (localStore) Flags() []string { return nil }

func (s localStore) pathOf(name string) string {
	return filepath.Join(string(s), filepath.FromSlash(name))
}

// Lock implements Store. The operating system releases a lock when its holder exits, so there are no stale locks.
func (s localStore) Lock(_ context.Context, kind LockKind) (io.Closer, error) {
	switch kind {
	case ReadLock:
		return s.lockForReading(), nil
	case PruneLock:
		return acquireLock(s.pathOf(readerLockName))
	}

	if err := os.MkdirAll(string(s), 0o700); err != nil {
		return nil, err
	}
	// Sync the parent in case we just created the backup directory. Errors are ignored, because the parent need not be
	// readable.
	_ = syncDirectory(s.pathOf(".."))
	if err := createIfMissing(s.pathOf(readerLockName)); err != nil {
		return nil, err
	}
	return acquireLock(s.pathOf(writerLockName))
}

// lockForReading is best effort, because restore must work from read-only media and from copies that lack the lock file.
func (s localStore) lockForReading() io.Closer {
	f, err := os.Open(s.pathOf(readerLockName))
	if err != nil {
		return nil
	}
	_ = lockShared(f)
	return fileLock{f}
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
func acquireLock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	switch err := tryLockExclusive(f); {
	case err == nil:
		return fileLock{f}, nil
	case errors.Is(err, errors.ErrUnsupported):
		return nil, f.Close()
	default:
		return nil, errors.Join(err, f.Close())
	}
}

type fileLock struct{ file *os.File }

// Close unlocks explicitly, because closing the file alone would leave the lock with any child process that has been
// forked but has not yet called exec.
func (l fileLock) Close() error {
	_ = unlock(l.file) // fails only if it was never locked
	return l.file.Close()
}

func tagOf(manifest []byte) string { return fmt.Sprintf("%x", sha256.Sum256(manifest)) }

// ReadManifest implements Store.
func (s localStore) ReadManifest(context.Context) ([]byte, string, error) {
	data, err := os.ReadFile(s.pathOf(ManifestName))
	if err != nil {
		return nil, "", err
	}
	return data, tagOf(data), nil
}

// ReplaceManifest implements Store. Only the WriteLock makes the comparison and the write one step.
func (s localStore) ReplaceManifest(ctx context.Context, oldTag string, data []byte) (string, error) {
	_, tag, err := s.ReadManifest(ctx)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if tag != oldTag {
		return "", ErrLocked
	}

	return tagOf(data), s.Create(ctx, ManifestName, 0, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Create implements Store. It writes and fsyncs a temporary file, then renames it.
func (s localStore) Create(_ context.Context, name string, _ int64, fill func(io.Writer) error) error {
	path := s.pathOf(name)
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
		return err
	}
	return syncDirectory(filepath.Dir(path))
}

// Open implements Store.
func (s localStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return os.Open(s.pathOf(name))
}

// Stat implements Store.
func (s localStore) Stat(_ context.Context, name string) (int64, string, error) {
	info, err := os.Stat(s.pathOf(name))
	if err != nil {
		return 0, "", err
	}
	return info.Size(), "", nil
}

// List implements Store.
func (s localStore) List(context.Context) (map[string]string, error) {
	entries, err := os.ReadDir(string(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	etags := map[string]string{}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		files, err := os.ReadDir(s.pathOf(entry.Name()))
		if err != nil && !errors.Is(err, fs.ErrPermission) { // only root can read lost+found
			return nil, err
		}
		for _, f := range files {
			if f.Type().IsRegular() {
				etags[entry.Name()+"/"+f.Name()] = ""
			}
		}
	}
	return etags, err
}

// Remove implements Store.
func (s localStore) Remove(_ context.Context, name string) error { return os.Remove(s.pathOf(name)) }
