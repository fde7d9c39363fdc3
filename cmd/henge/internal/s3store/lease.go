package s3store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// leaseDir holds one object per lock. No bucket's subdirectory has a dot in its name.
	leaseDir = "backup.locks/"
	// leaseDuration is how long the lock of a killed command lasts. It exceeds retryTimeout plus the renewal interval.
	leaseDuration    = time.Minute
	renewalsPerLease = 4
	// Commands that start together see each other and all withdraw, so they try again after a random delay.
	maxLockAttempts = 4
	maxLockDelay    = time.Second
)

// lease is a lock whose object is rewritten until Close.
type lease struct {
	store   *Store
	name    string
	stop    context.CancelFunc
	renewer sync.WaitGroup
}

// Lock implements backup.Store. A command writes its own lease and then lists the others. S3's listings are strongly
// consistent, so of two commands at least one sees the other.
func (s *Store) Lock(ctx context.Context, kind backup.LockKind) (io.Closer, error) {
	for attempt := 1; ; attempt++ {
		lock, err := s.tryLock(ctx, kind)
		if !errors.Is(err, backup.ErrLocked) || attempt >= maxLockAttempts && kind != backup.ReadLock {
			return lock, err
		}
		if err := clock.Sleep(ctx, clock.System{}, rand.N(maxLockDelay)); err != nil {
			return nil, err
		}
	}
}

func (s *Store) tryLock(ctx context.Context, kind backup.LockKind) (io.Closer, error) {
	l := &lease{store: s, name: fmt.Sprintf("%s%s-%016x", leaseDir, kind, rand.Uint64())}
	if err := l.write(ctx, minio.PutObjectOptions{}); err != nil {
		// A restore must work with read-only credentials and from a full server. Any other cause fails its first read.
		if kind == backup.ReadLock {
			err = nil
		}
		return nil, err
	}

	ctx, l.stop = context.WithCancel(ctx)
	l.renewer.Go(func() {
		for clock.Sleep(ctx, clock.System{}, s.leaseDuration/renewalsPerLease) == nil {
			_ = l.write(ctx, minio.PutObjectOptions{}) // if the lease expires, ReplaceManifest still excludes other writers
		}
	})

	err := l.checkConflicts(ctx, kind)
	if err == nil && kind == backup.WriteLock {
		err = l.checkConditionalWrites(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func (l *lease) write(ctx context.Context, o minio.PutObjectOptions) error {
	_, err := l.store.put(ctx, l.name, []byte(l.name), o)
	return err
}

// checkConflicts returns backup.ErrLocked if a live lease excludes l. It compares only the server's timestamps, so local
// clocks do not matter.
func (l *lease) checkConflicts(ctx context.Context, kind backup.LockKind) error {
	renewed := map[string]time.Time{}
	if err := l.store.list(ctx, leaseDir, func(name string, at time.Time) { renewed[name] = at }); err != nil {
		return err
	}

	conflicts := map[backup.LockKind]backup.LockKind{
		backup.WriteLock: backup.WriteLock, backup.PruneLock: backup.ReadLock, backup.ReadLock: backup.PruneLock,
	}
	for name, at := range renewed {
		remaining := at.Add(l.store.leaseDuration).Sub(renewed[l.name])
		if remaining <= 0 {
			_ = l.store.Remove(ctx, name) // it blocks nobody, and the next command tries again
		} else if name != l.name && strings.HasPrefix(name, leaseDir+string(conflicts[kind])) {
			return fmt.Errorf("%w; if it was killed, its lock expires in %v", backup.ErrLocked, remaining.Round(time.Second))
		}
	}
	return nil
}

// checkConditionalWrites sends two writes that must fail, because a server that does not know conditions may ignore them.
func (l *lease) checkConditionalWrites(ctx context.Context) error {
	for _, etag := range []string{"", strings.Repeat("0", 32)} {
		err := l.write(ctx, ifMatch(etag))
		if err == nil {
			return fmt.Errorf("%w: the S3 server ignores conditional writes, without which concurrent backups could lose restore points; upgrade it, or back up to a directory and copy that", backup.ErrRejected)
		}
		if !errors.Is(err, errPrecondition) {
			return fmt.Errorf("test conditional writes: %w", err)
		}
	}
	return nil
}

// Close releases the lock. It cannot fail, because a lease that is not deleted expires.
func (l *lease) Close() error {
	l.stop()
	l.renewer.Wait()

	ctx, cancel := cleanupContext(context.Background())
	defer cancel()
	_ = l.store.Remove(ctx, l.name)
	return nil
}
