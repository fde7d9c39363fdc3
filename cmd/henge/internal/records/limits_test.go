package records

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Input past a limit is rejected before its parsed form is built, which would allocate hundreds of megabytes.
func TestLimits_CheckedWhileReading(t *testing.T) {
	wide := "[" + strings.Repeat("0,", maxMembers) + "0]"
	nested := func(depth int, inner string) string {
		return strings.Repeat("[", depth) + inner + strings.Repeat("]", depth)
	}
	byID, inItems := Options{Key: "id"}, Options{Key: "id", Records: "Items"}
	for name, c := range map[string]struct {
		input   string
		opts    Options
		keys    []string
		problem string
	}{
		"CSV row":          {"id,v\na" + strings.Repeat(",", 2<<20) + "\nb,x\n", byID, []string{"b"}, "line 2: " + errTooManyColumns.Error()},
		"CSV header":       {"id" + strings.Repeat(",c", maxImportColumns) + "\n", byID, nil, "fatal: read the header: " + errTooManyColumns.Error()},
		"wide JSON":        {`{"id":"a","v":` + wide + "}\n" + `{"id":"b"}`, byID, []string{"b"}, "line 1: " + errTooManyMembers.Error()},
		"deep JSON":        {`{"id":"a","v":` + nested(maxDepth, "") + "}\n" + `{"id":"b"}`, byID, []string{"b"}, "line 1: " + errTooDeep.Error()},
		"deep records":     {`{"Items":` + nested(9000, `{"id":"a"}`) + `}{"Items":[{"id":"b"}]}`, inItems, []string{"b"}, "line 1: " + errPathTooDeep.Error()},
		"export, siblings": {`{"key":"a","siblings":` + wide + "}", Options{Format: Export}, nil, "line 1: " + errTooManyMembers.Error()},
		"multi-line JSON": {
			"{\"id\":\"a\",\n\"v\":" + wide + ",\"child\":\n  {\"id\":\"nested\"}}", byID, nil,
			"fatal: line 1: " + errTooManyMembers.Error() + "; the rest of the input was not read",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			keys, problems := readAll(strings.NewReader(c.input), c.opts)
			runtime.ReadMemStats(&after)
			if !cmp.Equal(keys, c.keys) || !cmp.Equal(problems, []string{c.problem}) {
				t.Errorf("keys %q, problems %.200q; want %q and %q", keys, problems, c.keys, c.problem)
			}
			if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 48<<20 {
				t.Errorf("allocated %d MiB", allocated>>20)
			}
		})
	}
}

// A long field is encoded in pieces, which must not split a character. A row is rejected once its escapes make it larger
// than any value.
func TestLimits_LongCSVField(t *testing.T) {
	text := strings.Repeat("é€😀xx", 100_000)
	in := must.Get(Open(strings.NewReader("id,v\na,"+text+"\nb,"+strings.Repeat("\x01", maxRecordBytes/6+1)), Options{Key: "id"}))(t)
	if r := must.Get(in.Next())(t); string(r.Value) != `{"id":"a","v":"`+text+`"}` {
		t.Errorf("the value differs from the row: %.100q", r.Value)
	}
	if _, err := in.Next(); err == nil || err.Error() != "line 3: "+tooLongError(maxRecordBytes).Error()+" as JSON" {
		t.Errorf("got %v, want the size limit", err)
	}
}

// decoderFunc adapts a function to Decoder.
type decoderFunc func() (Record, error)

func (f decoderFunc) Next() (Record, error) { return f() }

// No record is read while a very large one is still in memory.
func TestLimits_LargeRecordsOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tally, value, read := &Tally{}, make([]byte, maxBufferedBytes), int64(0)
		next := func() (Record, error) {
			if acked := tally.acked.Load(); acked != read {
				t.Errorf("record %d is read after %d writes", read+1, acked)
			}
			if read++; read > 2 {
				return Record{}, io.EOF
			}
			return Record{Key: "k", Value: value}, nil
		}
		must.Do(t, Import(t.Context(), decoderFunc(next), newFakeBucket(nil), tally, ImportOptions{}))
	})
}

// Every value that the cluster stores must be restorable from a backup.
func TestLimits_ExportedValueMayBeWide(t *testing.T) {
	line := `{"key":"a","json":{"v":[` + strings.Repeat("0,", maxMembers) + "0]}}"
	if keys, problems := readAll(strings.NewReader(line), Options{Format: Export}); len(keys) != 1 || problems != nil {
		t.Errorf("keys %q, problems %q", keys, problems)
	}
}

// Each of these lines opens a quote and closes none, so that searching the rest of the input for each is quadratic.
func TestLimits_UnclosedQuotesAreSearchedOnce(t *testing.T) {
	const rows = 2000
	input := "id,v\n" + strings.Repeat(`""a""`+"\n", rows)
	allocs := testing.AllocsPerRun(1, func() {
		if _, problems := readAll(strings.NewReader(input), Options{Key: "id"}); len(problems) != rows {
			t.Errorf("%d problems, want %d", len(problems), rows)
		}
	})
	if allocs > 12*rows {
		t.Errorf("%.0f allocations for %d rows", allocs, rows)
	}
}

func TestLimits_ExportedValueTooLargeIsNotDecoded(t *testing.T) {
	line := slices.Concat([]byte(`{"key":"a","value":"`), bytes.Repeat([]byte("x"), maxRecordBytes*3/2), []byte(`"}`))
	if _, err := decodeLine(line); !errors.Is(err, errLimit) {
		t.Errorf("got %v, want the size limit", err)
	}
}
