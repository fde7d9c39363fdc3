package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func (s *fakeBucket) Batch(ctx context.Context, items []request.Item, _ request.BatchOptions) []request.BatchResult {
	s.batches = append(s.batches, len(items))
	if s.batch != nil {
		if err := s.batch(len(items)); err != nil {
			return slices.Repeat([]request.BatchResult{{Err: err}}, len(items))
		}
	}

	results := make([]request.BatchResult, len(items))
	var puts sync.WaitGroup
	for i, item := range items {
		puts.Go(func() { _, results[i].Err = s.Put(ctx, item.Put, item.Value, item.Write) })
	}
	puts.Wait()
	return results
}

// Batches carry nearly all puts if they are fast, and few if they are throttled or unsupported.
func TestBatch_AdaptsToCluster(t *testing.T) {
	const records, concurrency = 2000, 8
	for name, tc := range map[string]struct {
		latency                         time.Duration
		err                             error
		minBatched, maxBatched, maxSize int
	}{
		"idle":        {minBatched: records - concurrency, maxBatched: records, maxSize: maxBatchFactor * concurrency},
		"throttled":   {latency: 200 * time.Millisecond, maxBatched: records / 5, maxSize: concurrency},
		"release 0.1": {latency: time.Millisecond, err: problem.ErrNoRoute, maxBatched: records / 2, maxSize: maxBatchFactor * concurrency},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, tally, batched := newFakeBucket(nil), &Tally{}, 0
				s.batch = func(size int) error {
					if size > tc.maxSize {
						t.Errorf("a batch has %d puts, want at most %d", size, tc.maxSize)
					}
					batched += size
					time.Sleep(tc.latency)
					return tc.err
				}

				o := ImportOptions{Concurrency: concurrency}
				must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(records, records)), s, tally, o))
				if acked := tally.Counts().Acked; acked != records || len(s.values) != records {
					t.Errorf("%d acknowledged and %d stored, want %d", acked, len(s.values), records)
				}
				if batched < tc.minBatched || batched > tc.maxBatched || len(s.batches) > records/concurrency {
					t.Errorf("%d puts in %d batches, want %d to %d", batched, len(s.batches), tc.minBatched, tc.maxBatched)
				}
			})
		})
	}
}

// A put that fails in a batch is repeated as the same operation before its key's next record, and fails with its own line.
func TestBatch_FailedPutContinuesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := []error{nil, nil, request.ErrTimeout, request.ErrBadValue, nil}
		s := newFakeBucket(func(_ string, try int) error { return errs[try] })
		tally := &Tally{}
		var lines []int
		o := ImportOptions{Concurrency: 2, RunID: "r", Failed: func(f Failure) { lines = append(lines, f.Line) }}
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(4, 1)), s, tally, o))

		checkCounts(t, tally, Counts{Records: 4, Acked: 3, Failed: 1, Retried: 1})
		got := fmt.Sprint(s.batches, s.ops["key0"], s.retryAges, lines)
		if want := "[1] [r-1 r-2 r-3 r-3 r-4] [0s 0s 0s 1ms 0s] [3]"; got != want {
			t.Errorf("batches, operations, retry ages and failed lines: %s, want %s", got, want)
		}
	})
}

// With KeepExisting, every put has a condition. One that fails counts as kept, is not repeated, and suspends no batches.
func TestBatch_KeepsExistingKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records, concurrency = 200, 4
		s := newFakeBucket(nil)
		for i := 0; i < records; i += 2 {
			s.values[fmt.Sprint("key", i)] = []byte("existing")
		}
		batched := 0
		s.batch = func(size int) error {
			batched += size
			return nil
		}

		tally := &Tally{}
		o := ImportOptions{Concurrency: concurrency, KeepExisting: true}
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(records, records)), s, tally, o))

		checkCounts(t, tally, Counts{Records: records, Acked: records / 2, Kept: records / 2})
		if batched != records-concurrency {
			t.Errorf("%d puts were batched, want %d", batched, records-concurrency)
		}
		for key, attempts := range s.ops {
			if len(attempts) != 1 {
				t.Errorf("%s was sent %d times", key, len(attempts))
			}
		}
	})
}

func TestBatch_OnlyPlainPuts(t *testing.T) {
	for fields, want := range map[string]bool{
		`"value":"v"`:    true,
		`"deleted":true`: false,
		`"siblings":[{"value":"a"},{"value":"b"}]`:        false,
		`"json":{"holder":"a","token":1}`:                 false,
		`"value":"v","expires_at":"2001-01-01T00:00:00Z"`: false,
		`"value":"` + strings.Repeat("v", 3000) + `"`:     false,
	} {
		dec := must.Get(Open(strings.NewReader(`{"key":"k",`+fields+"}"), Options{Format: Export}))(t)
		im := &importer{opts: ImportOptions{Concurrency: 2, Now: time.Now}}
		if got := im.fitsBatch(&importTask{Record: must.Get(dec.Next())(t), number: 3}); got != want {
			t.Errorf("fitsBatch(%.50s) = %v, want %v", fields, got, want)
		}
	}
}

func TestImport_InterruptAfterEndOfInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Microsecond, func() { cancel(exit.ErrInterrupted) })
		err := Import(ctx, openNDJSON(t, generateRecords(3, 1)), newFakeBucket(nil), &Tally{}, ImportOptions{})
		if !errors.Is(err, exit.ErrInterrupted) {
			t.Errorf("error %v, want the interrupt", err)
		}
	})
}
