package storage

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// withStalledReads runs f on a store that has testKey(1) in an sstable, and whose reads of sstables block until f returns.
func withStalledReads(t *testing.T, f func(t *testing.T, s *Store)) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, fs, Options{})
		must.Do(t, s.WriteSynced(t.Context(), testKey(1), KindPut, putTx(make([]byte, 8<<10))))
		must.Do(t, s.db.pebble.Flush())
		synctest.Wait()

		resume := make(chan struct{})
		fs.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
				select {
				case <-resume:
				case <-time.After(time.Minute): // so that a read that is not interrupted fails its test instead of hanging
				}
			}
			return nil
		})
		defer func() {
			close(resume)
			must.Do(t, s.Close())
		}()
		f(t, s)
	})
}

// A lookup that is blocked on the disk ends with its signal, and still counts as a stalled read.
func TestReadInterrupt_Read(t *testing.T) {
	withStalledReads(t, func(t *testing.T, s *Store) {
		signal, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Read(WithReadInterrupt(t.Context(), signal), testKey(1)); !errors.Is(err, ErrStalled) {
			t.Errorf("got %v, want %v", err, ErrStalled)
		}
		if _, oldest := s.CurrentDiskReads(time.Second); oldest != time.Second {
			t.Errorf("the oldest read has taken %v, want 1s", oldest)
		}
	})
}

// unlimitedBudget grants every reservation.
type unlimitedBudget struct{}

func (unlimitedBudget) Await(context.Context, int64) error { return nil }

// A lookup under a memory budget, and a page of objects, end with the signal too.
func TestReadInterrupt_BudgetAndPage(t *testing.T) {
	withStalledReads(t, func(t *testing.T, s *Store) {
		signal, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ctx := WithReadInterrupt(t.Context(), signal)

		if _, err := s.Read(WithMemoryBudget(ctx, unlimitedBudget{}), testKey(1)); !errors.Is(err, ErrStalled) {
			t.Errorf("read: got %v, want %v", err, ErrStalled)
		}
		if _, _, err := s.ObjectPage(ctx, 0, ^ring.Position(0), Key{}, 1, pageBytes); !errors.Is(err, ErrStalled) {
			t.Errorf("page: got %v, want %v", err, ErrStalled)
		}
	})
}

// A write whose values could not be read reports that, and not what its callback has concluded from their absence.
func TestReadInterrupt_Write(t *testing.T) {
	withStalledReads(t, func(t *testing.T, s *Store) {
		signal, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		lackedValues := false
		err := s.WriteSynced(WithReadInterrupt(t.Context(), signal), testKey(1), KindPut, func(tx *Tx) error {
			lackedValues = tx.Object().Stripped()
			return errors.New("the value is not a document")
		})
		if !errors.Is(err, ErrStalled) || !lackedValues {
			t.Errorf("got %v, want %v; the callback lacked the values: %t", err, ErrStalled, lackedValues)
		}
	})
}
