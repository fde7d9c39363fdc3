package backup

import (
	"context"
	"errors"
	"io"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// ManifestName is the name of the manifest in a Store.
const ManifestName = "backup.json"

var (
	// ErrDamaged reports a missing or corrupt file.
	ErrDamaged = errors.New("damaged backup")
	// ErrLocked reports that another backup is writing to the directory.
	ErrLocked = errors.New("another backup is running")
	// ErrUnavailable reports that the server of a Store is unreachable or failing.
	ErrUnavailable = errors.New("storage unavailable")
	// ErrRejected reports that the server of a Store refuses a request, for example because of wrong credentials.
	ErrRejected = errors.New("storage request rejected")
	// ErrLargerThanExpected reports that Store.Create must be repeated with a higher expected size.
	ErrLargerThanExpected = errors.New("the file is far larger than expected")
)

// Store holds the files of one backup directory, on a file system or in object storage. Names are relative, with forward
// slashes, and a missing file is reported as fs.ErrNotExist. A Store is safe for concurrent use.
//
// Its locks keep commands from making each other fail, but may be lost. Restore points are protected by ReplaceManifest.
type Store interface {
	// String returns the location, as the commands accept it.
	String() string
	// Flags returns the flags that a command needs in addition to the location.
	Flags() []string
	// Lock acquires a lock, or fails with ErrLocked. The result is nil if that lock is not available in this Store.
	Lock(ctx context.Context, kind LockKind) (io.Closer, error)

	// ReadManifest returns the manifest and a tag that changes with its contents.
	ReadManifest(ctx context.Context) (data []byte, tag string, err error)
	// ReplaceManifest atomically replaces the manifest that has oldTag, or creates it if oldTag is empty. It fails with
	// ErrLocked if it finds another one.
	ReplaceManifest(ctx context.Context, oldTag string, data []byte) (tag string, err error)

	// Create stores what fill writes, durably. If fill fails, no file appears. expectedBytes is an estimate, or 0.
	Create(ctx context.Context, name string, expectedBytes int64, fill func(io.Writer) error) error
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// Stat returns a file's size and, if the Store checksums its files, their ETag. It fails if the file is archived,
	// and cannot be read at present.
	Stat(ctx context.Context, name string) (size int64, etag string, err error)
	// List returns the files in the immediate subdirectories with their ETags. An ETag is empty if the Store has none, or
	// if only Stat can tell whether the file is archived.
	List(ctx context.Context) (etags map[string]string, err error)
	Remove(ctx context.Context, name string) error
}

// LockKind is the purpose for which a Store is locked.
type LockKind string

// The kinds of lock.
const (
	WriteLock LockKind = "write" // fails while there is another WriteLock
	PruneLock LockKind = "prune" // fails while there is a ReadLock
	ReadLock  LockKind = "read"  // waits while there is a PruneLock
)

// withExitCode attaches code to err, unless the cause is not in the backup. An outage must not pass for damage.
func withExitCode(code exit.Code, err error) error {
	switch {
	case errors.Is(err, exit.ErrInterrupted):
		code = exit.Interrupted
	case errors.Is(err, ErrUnavailable):
		code = exit.Unavailable
	case errors.Is(err, ErrRejected):
		code = exit.Usage
	}
	return exit.With(code, err)
}
