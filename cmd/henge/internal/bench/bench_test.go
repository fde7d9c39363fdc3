package bench

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// slowBucket is an in-memory bucket with fixed latencies. If fail is set, every tenth put returns it.
type slowBucket struct {
	mu   sync.Mutex
	keys map[string]bool
	puts int
	fail error
}

func (s *slowBucket) Put(_ context.Context, key string, _ []byte, _ request.WriteOptions) (request.Receipt, error) {
	time.Sleep(4 * time.Millisecond) // simulated time under synctest
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys[key] = true
	if s.puts++; s.fail != nil && s.puts%10 == 0 {
		return request.Receipt{}, s.fail
	}
	return request.Receipt{}, nil
}

func (s *slowBucket) Get(_ context.Context, key string, _ request.ReadOptions) (request.Value, error) {
	time.Sleep(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.keys[key] {
		return request.Value{}, request.ErrNotFound
	}
	return request.Value{}, nil
}

// testOptions returns a load with the given percentage of reads.
func testOptions(reads int) Options {
	return Options{
		Clients: 4, Duration: 998 * time.Millisecond, Size: 10, Keys: 100, Workload: loadgen.Mix("mixed", reads), Seed: 1}
}

func TestRun_ReportsCountsAndLatencies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowBucket{keys: map[string]bool{}, fail: &request.QuorumError{Outcome: request.Unknown}}
		r := must.Get(Run(t.Context(), b, testOptions(0)))(t)
		if len(r.Verbs) != 1 || r.Verbs[0].Verb != "put" {
			t.Fatalf("operations %+v, want only put", r.Verbs)
		}
		v := r.Verbs[0]
		if total := v.Count + v.Errors["unknown"]; total != 1000 { // 4 clients at 4 ms per put; the last put starts at 996 ms
			t.Errorf("%d requests, want 1000", total)
		}
		if v.Errors["unknown"] != 100 || r.Failed() != 100 {
			t.Errorf("errors %v, want 100 unknown", v.Errors)
		}
		for name, got := range map[string]float64{"p50": v.P50, "p99": v.P99, "max": v.Max, "mean": v.Mean} {
			if got < 3990 || got > 4010 {
				t.Errorf("%s is %.1f µs, want 4000", name, got)
			}
		}
	})
}

func TestFill_StoresEveryKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowBucket{keys: map[string]bool{}}
		must.Do(t, Fill(t.Context(), b, testOptions(50)))
		if len(b.keys) != 100 {
			t.Errorf("filled %d keys, want 100", len(b.keys))
		}
		r, err := Run(t.Context(), b, testOptions(50))
		if err != nil || len(r.Verbs) != 2 || r.Failed() != 0 {
			t.Errorf("report %+v, %v; want puts and gets without failures", r, err)
		}
	})
}

func TestFill_ErrorNamesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowBucket{keys: map[string]bool{}, fail: request.ErrFull}
		if err := Fill(t.Context(), b, testOptions(100)); !errors.Is(err, request.ErrFull) || !strings.Contains(err.Error(), "bench-") {
			t.Errorf("error %v, want a full disk and the key", err)
		}
	})
}

func TestReport_Text(t *testing.T) {
	mixed := Report{
		Clients: 16, Size: 1024, Keys: 10000, Mix: "mixed", Elapsed: 10 * time.Second,
		Verbs: []OpStats{
			{Verb: "put", Count: 50_000, Rate: 5000, P50: 1500, P90: 2500, P99: 7000, P999: 12_000, Max: 31_234},
			{Verb: "get", Count: 51_000, Rate: 5100, P50: 800, P90: 900, P99: 1900, P999: 3000, Max: 9000,
				Errors: map[string]int64{"unavailable": 2, "quorum": 1}, Failed: 57_000},
		},
	}
	catalogue := mixed
	catalogue.Workload, catalogue.Choice, catalogue.Target, catalogue.Loop, catalogue.Offered = loadgen.Catalogue, loadgen.Zipfian, "Go client", "open", 12_000
	catalogue.Unsent, catalogue.CPU, catalogue.Verbs = 17, 160, mixed.Verbs[1:]
	catalogue.Uses = []loadgen.Usage{
		{Name: "load generator", PID: 7, CPU: 60, Cores: 0.6, Resident: 64 << 20, Peak: 65 << 20},
		{Name: "n1", PID: 8, CPU: 100, Cores: 1, Resident: 1 << 30, Peak: 1 << 30},
		{Name: "n2", Error: "not on this machine"},
	}
	catalogue.Comparison = compareToDynamo(Options{Local: true}, 15_100, 2)
	remote := mixed
	remote.Verbs, remote.Comparison = nil, compareToDynamo(Options{}, 15_100, 2)
	for name, r := range map[string]Report{"report": mixed, "catalogue": catalogue, "remote": remote} {
		t.Run(name, func(t *testing.T) { checkGolden(t, r, "testdata/"+name+".txt") })
	}
}

func checkGolden(t *testing.T, r Report, file string) {
	t.Helper()
	var b bytes.Buffer
	must.Do(t, r.Human(&b))
	want := must.Get(os.ReadFile(file))(t)
	if b.String() != string(want) {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
}

func TestModify_PassesCausalContext(t *testing.T) {
	b := &recordingBucket{}
	if err := (bucketTarget{bucket: b}).Modify(t.Context(), "k", []byte("v")); err != nil || b.context != "seen" {
		t.Errorf("put has context %q, error %v; want the context that the get returned", b.context, err)
	}
	b.fail = request.ErrTimeout
	if err := (bucketTarget{bucket: b}).Modify(t.Context(), "k", nil); !errors.Is(err, request.ErrTimeout) || b.puts != 1 {
		t.Errorf("modify with a failing read: %v, %d puts; want the read error and no put", err, b.puts-1)
	}
	b.fail = request.ErrNotFound
	if err := (bucketTarget{bucket: b}).Modify(t.Context(), "k", nil); err != nil || b.puts != 2 {
		t.Errorf("modify of a missing key: %v, %d puts; want 1 put", err, b.puts-1)
	}
}

// recordingBucket records the causal context of the last put.
type recordingBucket struct {
	context request.Context
	puts    int
	fail    error
}

func (w *recordingBucket) Get(context.Context, string, request.ReadOptions) (request.Value, error) {
	return request.Value{Context: "seen"}, w.fail
}

func (w *recordingBucket) Put(_ context.Context, _ string, _ []byte, o request.WriteOptions) (request.Receipt, error) {
	w.context, w.puts = o.Context, w.puts+1
	return request.Receipt{}, nil
}
