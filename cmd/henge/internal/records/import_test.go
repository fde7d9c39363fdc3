package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// fakeBucket is an in-memory bucket with injectable put failures.
type fakeBucket struct {
	mu          sync.Mutex
	values      map[string][]byte
	ops         map[string][]string  // operation ID of each attempt, by key
	retryAges   []time.Duration      // of all attempts
	batches     []int                // the size of each
	batch       func(size int) error // returns the error to inject into a whole batch; optional
	inFlight    int
	maxInFlight int
	put         func(key string, try int) error // returns the error to inject; optional
}

func newFakeBucket(put func(key string, try int) error) *fakeBucket {
	return &fakeBucket{values: map[string][]byte{}, ops: map[string][]string{}, put: put}
}

func (*fakeBucket) Policy(context.Context) (string, error) { return "siblings", nil }

func (*fakeBucket) MergeWith(context.Context, string, request.WriteOptions, ...request.Edit) (request.Receipt, error) {
	return request.Receipt{}, request.ErrNotMergeable
}

func (s *fakeBucket) Put(_ context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	if err := request.CheckWrite(o); err != nil {
		return request.Receipt{}, err
	}
	s.mu.Lock()
	s.inFlight++
	s.maxInFlight = max(s.maxInFlight, s.inFlight)
	try := len(s.ops[key])
	s.ops[key] = append(s.ops[key], o.OpID)
	s.retryAges = append(s.retryAges, o.RetryAge)
	s.mu.Unlock()
	time.Sleep(time.Millisecond) // simulated time; lets puts overlap
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	if s.put != nil {
		if err := s.put(key, try); err != nil {
			return request.Receipt{}, err
		}
	}
	if _, exists := s.values[key]; exists && o.IfNoneMatch == "*" {
		return request.Receipt{}, request.ErrPrecondition
	}
	s.values[key] = value
	return request.Receipt{}, nil
}

func (s *fakeBucket) Delete(_ context.Context, key string, _ request.WriteOptions) (request.Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.values[key] == nil {
		return request.Receipt{}, request.ErrNotFound
	}
	delete(s.values, key)
	return request.Receipt{}, nil
}

func (s *fakeBucket) Get(_ context.Context, key string, _ request.ReadOptions) (request.Value, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok := s.values[key]
	if !ok {
		return request.Value{Context: "nothing"}, request.ErrNotFound
	}
	return request.Value{Siblings: []request.Sibling{{Data: value}}}, nil
}

func openNDJSON(t *testing.T, input string) Decoder {
	t.Helper()
	return must.Get(Open(strings.NewReader(input), Options{Format: NDJSON, Key: "k"}))(t)
}

// generateRecords returns n NDJSON records that cycle through the given number of keys.
func generateRecords(n, keys int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "{\"k\":\"key%d\",\"n\":%d}\n", i%keys, i)
	}
	return b.String()
}

func checkCounts(t *testing.T, tally *Tally, want Counts) {
	t.Helper()
	got := tally.Counts()
	got.Elapsed = 0
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("counts (-want +got):\n%s", diff)
	}
}

func TestImport_ReportsDuplicateKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := &KeyCounter{}
		if err := Import(t.Context(), openNDJSON(t, generateRecords(12, 5)), newFakeBucket(nil), &Tally{}, ImportOptions{RunID: "r", Keys: keys}); err != nil {
			t.Fatal(err)
		}
		want := []Repeat{{"key0", 1, 6}, {"key1", 2, 7}, {"key2", 3, 8}, {"key3", 4, 9}, {"key4", 5, 10}}
		if keys.Distinct != 5 || keys.Repeats != 7 || !keys.Exact() || !cmp.Equal(want, keys.Examples) {
			t.Errorf("%d keys, %d repeats: %v", keys.Distinct, keys.Repeats, keys.Examples)
		}
	})
	k := &KeyCounter{Distinct: MaxTrackedKeys - 1}
	for _, key := range []string{"a", "b", "b", "a"} {
		k.add(Record{Key: key, Line: 1})
	}
	if len(k.lines) != 1 || k.Repeats != 1 || k.Exact() {
		t.Errorf("past the limit: %d keys tracked and %d duplicates found, want 1 and 1", len(k.lines), k.Repeats)
	}
}

func TestImport_ConcurrentAndOrderedPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(1000, 50)), s, tally, ImportOptions{Concurrency: 16, RunID: "r"}))
		checkCounts(t, tally, Counts{Records: 1000, Acked: 1000})
		if s.maxInFlight < 8 || s.maxInFlight > 16*maxBatchFactor {
			t.Errorf("at most %d puts were in flight, want 8 to 64", s.maxInFlight)
		}
		for i := range 50 {
			key, want := fmt.Sprintf("key%d", i), fmt.Sprintf(`{"k":"key%d","n":%d}`, i, 950+i)
			if got := string(s.values[key]); got != want {
				t.Errorf("%s = %s, want %s", key, got, want)
			}
		}
	})
}

// largeRecordDecoder returns 50 records that share one large value, and measures how far decoding runs ahead of the
// writes.
type largeRecordDecoder struct {
	store    *fakeBucket
	value    []byte
	returned int
	maxAhead int // peak number of records returned but not yet stored
}

func (l *largeRecordDecoder) Next() (Record, error) {
	if l.returned == 50 {
		return Record{}, io.EOF
	}
	l.returned++
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	l.maxAhead = max(l.maxAhead, l.returned-len(l.store.values))
	return Record{Line: l.returned, Key: fmt.Sprint(l.returned), Value: l.value}, nil
}

func TestImport_MemoryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		dec := &largeRecordDecoder{store: s, value: make([]byte, maxBufferedBytes/4)}
		must.Do(t, Import(t.Context(), dec, s, tally, ImportOptions{Concurrency: 16, RunID: "r"}))
		checkCounts(t, tally, Counts{Records: 50, Acked: 50})
		if dec.maxAhead > 5 { // four fit in the budget and one waits
			t.Errorf("%d records of %d MiB were in memory", dec.maxAhead, len(dec.value)>>20)
		}
	})
}

func TestImport_RetryKeepsOperationID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeBucket(func(_ string, try int) error {
			if try < 3 {
				return &request.QuorumError{Outcome: request.Unknown}
			}
			return nil
		})
		tally := &Tally{Started: time.Now()}
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(2, 2)), s, tally, ImportOptions{RunID: "r", RetryTimeout: time.Minute}))
		checkCounts(t, tally, Counts{Records: 2, Acked: 2, Retried: 6})
		if diff := cmp.Diff([]string{"r-2", "r-2", "r-2", "r-2"}, s.ops["key1"]); diff != "" {
			t.Errorf("operation ids (-want +got):\n%s", diff)
		}
	})
}

// A retry reports the age of the first attempt that may have been stored, so that a linearizable bucket that has
// forgotten that attempt does not apply the record again.
func TestImport_RetryAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := []error{&request.QuorumError{Outcome: request.None}, &request.QuorumError{Outcome: request.Unknown}, request.ErrOverload, nil}
		s := newFakeBucket(func(_ string, try int) error { return errs[try] })
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(1, 1)), s, &Tally{}, ImportOptions{RetryTimeout: time.Minute}))

		if ages := s.retryAges; len(ages) != 4 || ages[1] != 0 || ages[2] == 0 || ages[3] <= ages[2] {
			t.Errorf("the attempts have the ages %v", ages)
		}
	})
}

func TestImport_RetryLimits(t *testing.T) {
	cases := map[string]struct {
		err   error
		tries int
	}{
		"permanent error is not retried": {request.ErrBadKey, 1},
		"quorum error is retried":        {&request.QuorumError{Outcome: request.None}, 5}, // backoffs of 50, 100, 200 and 400 ms
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, tally := newFakeBucket(func(string, int) error { return c.err }), &Tally{Started: time.Now()}
				var failures []Failure
				o := ImportOptions{RunID: "r", RetryTimeout: time.Second, Failed: func(f Failure) { failures = append(failures, f) }}
				must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(1, 1)), s, tally, o))
				if got := len(s.ops["key0"]); got != c.tries {
					t.Errorf("%d attempts, want %d", got, c.tries)
				}
				if len(failures) != 1 || failures[0].Key != "key0" || failures[0].Line != 1 || !errors.Is(failures[0].Err, c.err) {
					t.Errorf("failures %+v, want one of key0 in line 1", failures)
				}
			})
		})
	}
}

func TestImport_SkipsBadRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		var bad []string
		o := ImportOptions{RunID: "r", Failed: func(f Failure) { bad = append(bad, fmt.Sprintf("%d %s", f.Line, f.Raw)) }}
		input := "{\"k\":\"a\"}\n{\"k\":7.5}\noops\n{\"k\":\"b\"}\n"
		must.Do(t, Import(t.Context(), openNDJSON(t, input), s, tally, o))
		checkCounts(t, tally, Counts{Records: 4, Acked: 3, Bad: 1})
		if diff := cmp.Diff([]string{"3 oops"}, bad); diff != "" {
			t.Errorf("bad records (-want +got):\n%s", diff)
		}
	})
}

func TestImport_InterruptDrainsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		time.AfterFunc(10*time.Millisecond+time.Microsecond, func() { cancel(exit.ErrInterrupted) })
		err := Import(ctx, openNDJSON(t, generateRecords(100_000, 1000)), s, tally, ImportOptions{Concurrency: 4, RunID: "r"})
		if !errors.Is(err, exit.ErrInterrupted) {
			t.Errorf("error %v, want the interrupt", err)
		}
		got := tally.Counts()
		if s.inFlight != 0 || got.Acked != int64(len(s.values)) || got.Acked < 11 || got.Acked > 4*maxBatchFactor*11 {
			t.Errorf("%d acknowledged, %d stored, %d in flight; want at most 11 batches, and none in flight",
				got.Acked, len(s.values), s.inFlight)
		}
		if got.Records != got.Acked+got.Failed {
			t.Errorf("%d records read, but %d acknowledged and %d failed: some are not accounted for", got.Records, got.Acked, got.Failed)
		}
	})
}

func TestImport_ReadError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("disk on fire")
		dec := must.Get(Open(io.MultiReader(strings.NewReader(generateRecords(3, 3)), errorReader{broken}), Options{Format: NDJSON, Key: "k"}))(t)
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		if err := Import(t.Context(), dec, s, tally, ImportOptions{RunID: "r"}); !errors.Is(err, broken) {
			t.Errorf("error %v, want %v", err, broken)
		}
		checkCounts(t, tally, Counts{Records: 3, Acked: 3})
	})
}

type errorReader struct{ err error }

func (f errorReader) Read([]byte) (int, error) { return 0, f.err }

func TestVerify_ReportsMissingRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeBucket(nil)
		ledger := &Ledger{}
		tally := &Tally{Started: time.Now()}
		must.Do(t, Import(t.Context(), openNDJSON(t, generateRecords(20, 10)), s, tally, ImportOptions{Concurrency: 3, RunID: "r", Ledger: ledger}))
		other := newFakeBucket(nil)
		maps.Copy(other.values, s.values)
		delete(s.values, "key3")
		delete(other.values, "key3")
		s.values["key4"], other.values["key4"] = []byte("old"), []byte("old")
		missing := map[string]string{}
		got := must.Get(Verify(t.Context(), ledger, []Getter{s, other}, VerifyOptions{
			Concurrency: 2, Missing: func(key, why string) { missing[key] = why },
		}))(t)
		if diff := cmp.Diff(VerifyResult{Checked: 10, Missing: 2}, got); diff != "" {
			t.Errorf("verified (-want +got):\n%s", diff)
		}
		want := map[string]string{"key3": "not found", "key4": "the key has a different value (1 siblings)"}
		if diff := cmp.Diff(want, missing); diff != "" {
			t.Errorf("missing (-want +got):\n%s", diff)
		}
	})
}

func TestLedger_AcceptsAmbiguousWrites(t *testing.T) {
	value := func(data ...string) request.Value {
		var v request.Value
		for _, d := range data {
			v.Siblings = append(v.Siblings, request.Sibling{Data: []byte(d)})
		}
		return v
	}
	var l Ledger
	l.recordAck("a", []byte("old"), time.Time{})
	l.recordAck("a", []byte("sure"), time.Time{})
	l.recordAmbiguous("a", []byte("perhaps"), request.ErrTimeout)
	l.recordAmbiguous("a", []byte("rejected"), request.ErrFull)
	l.recordAmbiguous("b", []byte("never acknowledged"), request.ErrTimeout)
	for shown, want := range map[string]bool{"sure": true, "perhaps": true, "old": false, "rejected": false} {
		if got := l.Matches("a", value(shown)); got != want {
			t.Errorf("Matches(%q) = %v, want %v", shown, got, want)
		}
	}
	if !l.Matches("a", value("old", "sure")) {
		t.Error("acknowledged value among siblings does not match")
	}
	for _, key := range l.Keys() {
		if key != "a" {
			t.Errorf("Keys returned %q, which was never acknowledged", key)
		}
	}
}

func TestVerify_RetriesOnNextNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, there := &Ledger{}, newFakeBucket(nil)
		l.recordAck("a", []byte("x"), time.Time{})
		there.values["a"] = []byte("x")
		got, err := Verify(t.Context(), l, []Getter{unavailableNode{}, there}, VerifyOptions{RetryTimeout: time.Second})
		if err != nil || got != (VerifyResult{Checked: 1}) {
			t.Errorf("verified %+v, %v; want one key, found", got, err)
		}
		got, err = Verify(t.Context(), l, []Getter{unavailableNode{}}, VerifyOptions{RetryTimeout: time.Second})
		if err != nil || got != (VerifyResult{Checked: 1, Unread: 1}) {
			t.Errorf("verified %+v, %v; want one key that could not be read", got, err)
		}
	})
}

type unavailableNode struct{}

func (unavailableNode) Get(context.Context, string, request.ReadOptions) (request.Value, error) {
	return request.Value{}, request.ErrNotReady
}

// Records on the same line, as in a JSON array, get distinct operation IDs.
func TestImport_UniqueOperationIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tally := newFakeBucket(nil), &Tally{Started: time.Now()}
		dec := &sameLineDecoder{keys: []string{"a", "a", "a"}}
		must.Do(t, Import(t.Context(), dec, s, tally, ImportOptions{RunID: "r"}))
		if diff := cmp.Diff([]string{"r-1", "r-2", "r-3"}, s.ops["a"]); diff != "" {
			t.Errorf("operations (-want +got):\n%s", diff)
		}
	})
}

// Exports from older releases may have more metadata entries than a new value is allowed, and must still import.
func TestImport_LegacyMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tally, meta := newFakeBucket(nil), &Tally{Started: time.Now()}, make(map[string]string)
		for i := range request.MaxMetaNames + 1 {
			meta[fmt.Sprint("n", i)] = "v"
		}
		if err := Import(t.Context(), &sameLineDecoder{[]string{"a"}, meta}, s, tally, ImportOptions{RunID: "r"}); err != nil || s.values["a"] == nil {
			t.Errorf("stored: %v, error %v; want the value stored", s.values["a"] != nil, err)
		}
	})
}

// sameLineDecoder returns records that are all on line 1.
type sameLineDecoder struct {
	keys []string
	meta map[string]string
}

func (d *sameLineDecoder) Next() (Record, error) {
	if len(d.keys) == 0 {
		return Record{}, io.EOF
	}
	record := Record{Line: 1, Key: d.keys[0], Value: []byte("v"), Meta: d.meta}
	d.keys = d.keys[1:]
	return record, nil
}
