package storage

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// While a flush is late, only one large write leaves a batch behind when it times out, and small writes continue.
func TestWrite_LargeBatchesDoNotAccumulate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), smallMemTable)
		value := make([]byte, 2*maxQueuedBytes)
		large := WithWriteSize(t.Context(), len(value))
		s.Commits.flushes.largeBatchSem <- struct{}{} // as if an earlier batch were being flushed
		for i := range 6 {
			ctx, cancel := context.WithTimeout(large, time.Second)
			if _, err := s.Write(ctx, testKey(i), KindPut, putTx(value)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("write %d: %v, want a timeout", i, err)
			}
			cancel()
		}
		if batches := s.Counters.Writes.Load(); batches != 1 {
			t.Errorf("%d batches are queued, want 1", batches)
		}
		mustPut(t, s, testKey(6), []byte("small"))

		s.Commits.flushes.largeBatchSem.release()
		must.Do(t, s.WriteSynced(large, testKey(1), KindPut, putTx(value)))
	})
}
