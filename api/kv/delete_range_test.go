package kv_test

import (
	"context"
	"errors"
	"iter"
	"testing"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/replication/request"
)

// conflictingBucket has one key, whose delete has an unknown outcome.
type conflictingBucket struct{}

func (conflictingBucket) Scan(context.Context, request.ScanOptions) iter.Seq2[request.Entry, error] {
	return func(yield func(request.Entry, error) bool) { yield(request.Entry{Key: "k"}, nil) }
}

func (conflictingBucket) Delete(context.Context, string, request.WriteOptions) (request.Receipt, error) {
	return request.Receipt{}, request.ErrWriteConflict
}

// A write conflict also follows a failover without any other writer, so it does not prove that the key was rewritten.
func TestDeleteRange_ReportsUnknownOutcome(t *testing.T) {
	if n, err := kv.DeleteRange(t.Context(), conflictingBucket{}, request.ScanOptions{}); n != 0 || !errors.Is(err, request.ErrWriteConflict) {
		t.Errorf("got %d and %v, want 0 and ErrWriteConflict", n, err)
	}
}
