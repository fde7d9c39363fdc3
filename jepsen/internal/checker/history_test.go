package checker_test

import (
	"bytes"
	"flag"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/history"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// sampleHistory returns the history that is stored in the golden file.
func sampleHistory() history.History {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	return history.History{
		{Index: 0, Process: 0, Type: history.Invoke, F: history.Put, Bucket: "b", Key: "k", Value: "0-1", Blind: true, Node: "n1", Session: "s0", Side: 3, T: ms(1), Limit: ms(1000)},
		{Index: 1, Process: 0, Type: history.OK, F: history.Put, Bucket: "b", Key: "k", Value: "0-1", Blind: true, Dot: "00000000000000aa-1", Covers: []string{"00000000000000aa-1"}, Node: "n1", Session: "s0", Side: 3, T: ms(3)},
		{Index: 2, Process: 1, Type: history.Invoke, F: history.Get, Bucket: "b", Key: "k", Node: "n2", T: ms(4)},
		{Index: 3, Process: history.NoProcess, Type: history.Info, F: history.Fault, Value: "cut n1 | n2 n3", T: ms(5)},
		{Index: 4, Process: 1, Type: history.OK, F: history.Get, Bucket: "b", Key: "k", Values: []string{"0-1"}, Dots: []string{"00000000000000aa-1"}, Node: "n2", T: ms(6)},
		{Index: 5, Process: 1, Type: history.Invoke, F: history.Delete, Bucket: "b", Key: "k", Value: "1-1", Saw: []string{"0-1"}, Node: "n2", T: ms(7)},
		{Index: 6, Process: 1, Type: history.Info, F: history.Delete, Bucket: "b", Key: "k", Value: "1-1", Saw: []string{"0-1"}, Node: "n2", T: ms(1007), Err: "timed out", Outcome: "unknown"},
	}
}

func TestHistory_GoldenRoundTrip(t *testing.T) {
	var out bytes.Buffer
	must.Do(t, history.Write(&out, sampleHistory()))
	const golden = "testdata/sample.jsonl"
	if *update {
		must.Do(t, os.WriteFile(golden, out.Bytes(), 0o600))
	}
	want := must.Get(os.ReadFile(golden))(t)
	if diff := cmp.Diff(string(want), out.String()); diff != "" {
		t.Errorf("encoding (-golden +got):\n%s", diff)
	}
	got := must.Get(history.Read(&out))(t)
	if diff := cmp.Diff(sampleHistory(), got); diff != "" {
		t.Errorf("read back (-want +got):\n%s", diff)
	}
}

func TestHistory_ReadRejectsMalformedInput(t *testing.T) {
	invoke := `{"index":0,"process":0,"type":"invoke","f":"get","key":"k","t":1}` + "\n"
	for name, test := range map[string]struct{ in, want string }{
		"an unknown field":                     {`{"index":0,"process":0,"type":"invoke","f":"get","colour":"red","t":1}`, "line 1"},
		"two operations on a line":             {strings.TrimSpace(invoke) + strings.TrimSpace(invoke), "line 1: more than one"},
		"an empty line":                        {invoke + "\n", "line 2"},
		"text":                                 {"hello", "line 1"},
		"an unknown type":                      {`{"index":0,"process":0,"type":"maybe","f":"get","t":1}`, `type "maybe"`},
		"an unknown function":                  {`{"index":0,"process":0,"type":"invoke","f":"cas","t":1}`, `function "cas"`},
		"an index out of order":                {`{"index":7,"process":0,"type":"invoke","f":"get","t":1}`, "out of order: expected index 0"},
		"a completion without an invocation":   {`{"index":0,"process":0,"type":"ok","f":"get","t":1}`, "has no operation in flight"},
		"a second invocation by one process":   {invoke + `{"index":1,"process":0,"type":"invoke","f":"get","t":1}`, "still has operation 0 in flight"},
		"a mismatched completion":              {invoke + `{"index":1,"process":0,"type":"ok","f":"get","key":"other","t":1}`, "does not match its invocation"},
		"a put without a value":                {`{"index":0,"process":0,"type":"invoke","f":"put","t":1}`, "without a value"},
		"a value written twice":                {`{"index":0,"process":0,"type":"invoke","f":"put","value":"v","t":1}` + "\n" + `{"index":1,"process":1,"type":"invoke","f":"put","value":"v","t":1}`, "must be unique"},
		"a time before the run":                {`{"index":0,"process":0,"type":"invoke","f":"get","t":-1}`, "before the run"},
		"dots that do not match the values":    {invoke + `{"index":1,"process":0,"type":"ok","f":"get","key":"k","values":["a"],"dots":["1-1","1-2"],"t":1}`, "2 dots for 1 values"},
		"a fault by a process":                 {`{"index":0,"process":0,"type":"info","f":"fault","t":1}`, "fault by process 0"},
		"a client operation without a process": {`{"index":0,"process":-1,"type":"invoke","f":"get","t":1}`, "by process -1"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := history.Read(strings.NewReader(test.in))
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("Read: %v; want an error with %q", err, test.want)
			}
		})
	}
}

func TestHistory_Pairs(t *testing.T) {
	h := sampleHistory()[:6] // the delete never completes
	pairs := h.Pairs()
	if len(pairs) != 3 {
		t.Fatalf("%d pairs; want 3", len(pairs))
	}
	if got := pairs[1]; got.Invoke.Index != 2 || got.End.Index != 4 {
		t.Errorf("the read pairs operations %d and %d; want 2 and 4", got.Invoke.Index, got.End.Index)
	}
	if got := pairs[2].End; got.Type != history.Info || got.Value != "1-1" {
		t.Errorf("uncompleted operation has completion %s with value %q; want info with 1-1", got.Type, got.Value)
	}
}

func TestRecorder_ConcurrentAdd(t *testing.T) {
	var r history.Recorder
	var clients sync.WaitGroup
	for process := range 8 {
		clients.Go(func() {
			for range 100 {
				r.Add(history.Op{Process: process, Type: history.Invoke, F: history.Get})
				r.Add(history.Op{Process: process, Type: history.OK, F: history.Get})
			}
		})
	}
	clients.Wait()
	h := r.History()
	if len(h) != 1600 {
		t.Errorf("%d operations; want 1600", len(h))
	}
	if err := h.Check(); err != nil {
		t.Error(err)
	}
}

func FuzzRead(f *testing.F) {
	var out bytes.Buffer
	must.Do(f, history.Write(&out, sampleHistory()))
	f.Add(out.Bytes())
	f.Add([]byte(`{"index":0,"process":0,"type":"invoke","f":"get","key":"\ud800","t":9223372036854775807}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		h, err := history.Read(bytes.NewReader(in))
		if err != nil {
			return
		}
		var out bytes.Buffer
		must.Do(t, history.Write(&out, h))
		again, err := history.Read(&out)
		if err != nil {
			t.Fatalf("cannot read back a re-encoded history: %v", err)
		}
		if diff := cmp.Diff(h, again, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("read again (-first +second):\n%s", diff)
		}
	})
}
