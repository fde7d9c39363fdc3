package wire_test

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Each kind of result means the same in binary form as in NDJSON, and no input makes the decoder panic.
func FuzzCutBatchReply(f *testing.F) {
	get, put := &request.Item{Get: "k"}, &request.Item{Put: "k"}
	sibling := *fill(&request.Sibling{Data: []byte("\xff\n"), Size: 2}, "Data Size FieldExpiry")
	valueWith := func(siblings ...request.Sibling) request.Value {
		return request.Value{Context: "c", ETag: "e", Answers: request.Answers{Need: 2, Got: 3, Primary: 1}, Siblings: siblings}
	}
	receipt := *fill(&request.Receipt{}, "Value Results WasAbsent")
	sameProblem := cmp.Comparer(func(a, b *problem.Error) bool {
		return bytes.Equal(must.Get(json.Marshal(a))(f), must.Get(json.Marshal(b))(f))
	})

	for name, tc := range map[string]struct {
		item   *request.Item
		result request.BatchResult
	}{
		"value":        {get, request.BatchResult{Value: valueWith(sibling)}},
		"siblings":     {get, request.BatchResult{Value: valueWith(sibling, sibling)}},
		"missing key":  {get, request.BatchResult{Value: valueWith(), Err: request.ErrNotFound}},
		"failed get":   {get, request.BatchResult{Err: request.ErrTimeout}},
		"receipt":      {put, request.BatchResult{Receipt: receipt}},
		"failed write": {put, request.BatchResult{Receipt: receipt, Err: &request.QuorumError{Outcome: request.Unknown, Need: 2, Got: 1}}},
	} {
		var line wire.BatchResult
		must.Do(f, json.Unmarshal(must.Get(json.Marshal(wire.ResultOf(17, tc.item, tc.result)))(f), &line))
		head, data := wire.AppendBatchReply(nil, 17, tc.item, &tc.result, wire.ProblemOf(tc.item, tc.result.Err))
		record := append(head, data...)
		f.Add(record)

		body := append(bytes.Clone(record), "next"...)
		n, got, rest, ok := wire.CutBatchReply(body)
		if !ok || n != 17 || string(rest) != "next" {
			f.Errorf("%s: item %d, followed by %q; ok is %v", name, n, rest, ok)
		}
		clear(body) // a value must not retain the whole response
		if diff := cmp.Diff(line.Request(tc.item), got, sameProblem); diff != "" {
			f.Errorf("%s (-NDJSON +binary):\n%s", name, diff)
		}

		for end := range record {
			if _, _, _, ok := wire.CutBatchReply(record[:end]); ok {
				f.Errorf("%s: accepted %d of %d bytes", name, end, len(record))
			}
		}
	}

	f.Fuzz(func(t *testing.T, body []byte) {
		if n, _, rest, ok := wire.CutBatchReply(body); ok && (n < 0 || n >= request.MaxBatch || len(rest) >= len(body)) {
			t.Errorf("item %d, with %d of %d bytes left", n, len(rest), len(body))
		}
	})
}
