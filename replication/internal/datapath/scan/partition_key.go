package scan

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hengedb/henge/internal/feature/indexes"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// partitionRange is the partitions that a scan must read, from first to last inclusive.
type partitionRange struct{ first, last ring.Partition }

func (r partitionRange) contains(p ring.Partition) bool { return r.first <= p && p <= r.last }

// partitionsToScan returns the partitions that can hold a scan's keys: one if the scan stays within a partition key,
// and otherwise all.
func partitionsToScan(bucket string, o *request.ScanOptions, partitions int) partitionRange {
	partitionKey, isShared := indexes.SharedPartitionKey(o)
	if !isShared || !ring.HasPartitionKeys(bucket) {
		return partitionRange{0, ring.Partition(partitions - 1)}
	}

	p := ring.PositionOf(bucket, partitionKey).Partition(partitions)
	return partitionRange{p, p}
}

// explainQuorumError adds the remedies to the error of a client's scan that lacks its quorum in one of many partitions.
func (s *scanRequest) explainQuorumError(err error) error {
	lost, isQuorumError := errors.AsType[*request.QuorumError](err)
	isFeed := s.maxValueBytes > 0
	if !isQuorumError || !errors.Is(err, request.ErrQuorum) || isFeed || s.partitions.first == s.partitions.last {
		return err
	}

	remedy := `this scan needs a quorum in every partition, but a scan of one partition key, in a bucket named like "orders~customer", does not`
	if s.query != nil {
		remedy = "a query needs a quorum in every partition, unless its index begins with @partition and it selects one partition key"
	}
	if lost.Need > 1 && !s.Bucket.Linearizable {
		remedy += "; with r=1, one replica of each partition is enough, but the result can be stale"
	}
	return fmt.Errorf("%w; %s", err, remedy)
}

// checkPartitionValue fails a query that has found nothing only because its value for @partition is not encoded like the
// keys, as with "alice" for keys that begin with kv.KeyString("alice"). Only the keys can show that, because "alice" is
// right for the key "alice/1". A value with a final slash is a key part already, so it costs no further read.
func (s *scanRequest) checkPartitionValue(ctx context.Context) error {
	if s.query == nil || s.query.partitionValue == "" || strings.HasSuffix(s.query.partitionValue, "/") {
		return nil
	}

	// The query has its result, so a failed read here must not fail it.
	probe := func(prefix string) (exists, isKnown bool) {
		o := request.ScanOptions{Prefix: prefix, Limit: 1, Page: new(request.ScanPage), R: s.options.R, Timeout: s.options.Timeout}
		for _, err := range s.scanner.Scan(ctx, s.Bucket.Name, o, 0) {
			return err == nil, err == nil
		}
		return false, !o.Page.More
	}

	for _, encoded := range indexes.KeyPartsOf(s.query.partitionValue) {
		if exists, _ := probe(encoded.Part); !exists {
			continue
		}
		if exists, isKnown := probe(s.query.partitionValue + "/"); exists || !isKnown {
			return nil
		}
		reason := fmt.Sprintf("no key has the value for @partition as it is written, but some have it as %s encodes it; pass it as it appears in the keys", encoded.Function)
		return &indexes.QueryError{Index: s.query.index.Name, Reason: reason}
	}
	return nil
}
