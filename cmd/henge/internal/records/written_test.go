package records

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/replication/request"
)

// scriptedBucket fails each put with the error of its key.
type scriptedBucket struct {
	Bucket
	errs map[string]error
}

func (b scriptedBucket) Put(_ context.Context, key string, _ []byte, _ request.WriteOptions) (request.Receipt, error) {
	return request.Receipt{}, b.errs[key]
}

func (b scriptedBucket) Batch(_ context.Context, items []request.Item, _ request.BatchOptions) (results []request.BatchResult) {
	for _, item := range items {
		results = append(results, request.BatchResult{Err: b.errs[item.Put]})
	}
	return results
}

// A put whose condition has failed counts as written if an earlier attempt may have been stored.
func TestReportWrites_FollowsOutcome(t *testing.T) {
	errs := map[string]error{
		"kept":    request.ErrPrecondition,
		"retried": &client.Error{Outcome: request.Unknown, Tries: []client.Try{{Err: request.ErrPrecondition}}},
	}
	var written []string
	b := ReportWrites(scriptedBucket{errs: errs}, func(key string) { written = append(written, key) })

	for _, key := range []string{"stored", "kept", "retried"} {
		if _, err := b.Put(t.Context(), key, nil, request.WriteOptions{}); !errors.Is(err, errs[key]) {
			t.Errorf("%s: got the error %v", key, err)
		}
		b.Batch(t.Context(), []request.Item{{Put: key}}, request.BatchOptions{})
	}
	if want := []string{"stored", "stored", "retried", "retried"}; !slices.Equal(written, want) {
		t.Errorf("got %q, want %q", written, want)
	}
}
