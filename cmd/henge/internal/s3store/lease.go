package s3store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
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

// lease is a lock whose object is rewritten until Close. An empty object is a lease that was released.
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
	if _, err := l.write(ctx, nil); err != nil {
		// A restore must work with read-only credentials and from a full server. Any other cause fails its first read.
		if kind == backup.ReadLock {
			err = nil
		}
		return nil, err
	}

	ctx, l.stop = context.WithCancel(ctx)
	err := l.checkConflicts(ctx, kind)
	if err == nil && kind == backup.WriteLock {
		err = l.checkConditionalWrites(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}

	// Renewals start only now, because with encryption each changes the ETag that checkConditionalWrites expects.
	l.renewer.Go(func() {
		for clock.Sleep(ctx, clock.System{}, s.leaseDuration/renewalsPerLease) == nil {
			_, _ = l.write(ctx, nil) // if the lease expires, ReplaceManifest still excludes other writers
		}
	})
	return l, nil
}

func (l *lease) write(ctx context.Context, condition http.Header) (etag string, err error) {
	return l.store.put(ctx, l.name, []byte(l.name), condition)
}

// checkConflicts returns backup.ErrLocked if a live lease excludes l. It compares only the server's timestamps, so local
// clocks do not matter.
func (l *lease) checkConflicts(ctx context.Context, kind backup.LockKind) error {
	leases := map[string]minio.ObjectInfo{}
	if err := l.store.list(ctx, leaseDir, func(name string, object minio.ObjectInfo) { leases[name] = object }); err != nil {
		return err
	}

	conflicts := map[backup.LockKind]backup.LockKind{
		backup.WriteLock: backup.WriteLock, backup.PruneLock: backup.ReadLock, backup.ReadLock: backup.PruneLock,
	}
	canRemove := true
	for name, object := range leases {
		remaining := object.LastModified.Add(l.store.leaseDuration).Sub(leases[l.name].LastModified)
		if remaining <= 0 || object.Size == 0 {
			// It blocks nobody, so after one failure the rest is left to the next command.
			canRemove = canRemove && l.store.Remove(ctx, name) == nil
		} else if name != l.name && strings.HasPrefix(name, leaseDir+string(conflicts[kind])) {
			return fmt.Errorf("%w; if it was killed, its lock expires in %v", backup.ErrLocked, remaining.Round(time.Second))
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
	err := l.store.Remove(ctx, l.name)
	if err == nil {
		return nil
	}

	// The credentials may lack only the permission to delete.
	effect := "does not block other commands"
	if _, err := l.store.put(ctx, l.name, nil, nil); err != nil {
		effect = fmt.Sprint("blocks other commands for ", l.store.leaseDuration)
	}
	l.store.warn(fmt.Sprintf("the lock was not removed, and %s: %v", effect, err))
	return nil
}
