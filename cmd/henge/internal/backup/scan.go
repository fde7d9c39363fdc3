package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/replication/request"
)

// PageTimeout is the timeout for one page of a scan with values. On busy nodes, large values take longer than the
// default request timeout.
const PageTimeout = 10 * time.Second

// rereadBatchSize is the number of keys that a backup re-reads from a majority in parallel. Their values are all in
// memory at once.
const rereadBatchSize = 16

// scan writes a full backup without the change feed.
func (b *bucketBackup) scan(ctx context.Context) error {
	for entry, err := range b.keys.Scan(ctx, request.ScanOptions{Values: true, AnyOrder: true, Timeout: PageTimeout, R: b.readQuorum}) {
		if errors.Is(err, request.ErrBadParam) && b.readQuorum != b.R && b.written == 0 {
			return b.scanEachMember(ctx)
		}
		if err != nil {
			return err
		}
		if err := b.write(records.LineOf(entry)); err != nil {
			return err
		}
	}
	return nil
}

// scanEachMember writes a full backup of a bucket whose read quorum is below a majority, on nodes of release 0.3.0 or
// older, where a scan cannot override that quorum. It runs the scan on every member: each scan covers at least that
// member's own replicas, so together they find every key. Each key is then read from a majority of its replicas.
func (b *bucketBackup) scanEachMember(ctx context.Context) error {
	seen := map[digest]bool{}
	reader := majorityReader{keys: b.keys, emit: func(line records.Line) error {
		if line.Deleted {
			return nil
		}
		return b.write(line)
	}}

	var failures []error
	for _, m := range b.view.status().Members {
		var readErr error
		err := b.cluster.WithMember(m, func(n Node) error {
			for entry, err := range n.Keys(b.settings.Name).Scan(ctx, request.ScanOptions{Cursor: request.CursorAt(0), Timeout: PageTimeout}) {
				if err != nil {
					return err
				}
				b.progress(0)
				if key := digestOf(entry.Key); !seen[key] {
					seen[key] = true
					if readErr = reader.add(ctx, entry.Key); readErr != nil {
						break
					}
				}
			}
			return nil
		})

		// A failed scan is tolerated for a minority of the members, but a failed read of a key is not.
		if readErr != nil {
			return readErr
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("scan on %s: %w", m.Name, err))
		}
		if len(failures) >= b.view.majority() {
			return fmt.Errorf("cannot read from a majority of the replicas; upgrade the nodes or set the bucket's r to quorum: %w", errors.Join(failures...))
		}
	}
	return reader.flush(ctx)
}

// majorityReader reads keys from a majority of their replicas, and emits them in the order in which they were added.
type majorityReader struct {
	keys    Keys
	emit    func(records.Line) error
	pending []string
}

func (r *majorityReader) add(ctx context.Context, key string) error {
	r.pending = append(r.pending, key)
	if len(r.pending) < rereadBatchSize {
		return nil
	}
	return r.flush(ctx)
}

func (r *majorityReader) flush(ctx context.Context) error {
	lines := make([]records.Line, len(r.pending))
	var group errgroup.Group
	for i, key := range r.pending {
		group.Go(func() (err error) {
			lines[i], err = readFromMajority(ctx, r.keys, key)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}

	r.pending = r.pending[:0]
	for _, line := range lines {
		if err := r.emit(line); err != nil {
			return err
		}
	}
	return nil
}

func readFromMajority(ctx context.Context, keys Keys, key string) (records.Line, error) {
	value, err := keys.Get(ctx, key, request.ReadOptions{R: request.Quorum, Strict: request.On, Timeout: PageTimeout})
	deleted := isAbsent(err)
	if err != nil && !deleted {
		return records.Line{}, err
	}
	line := records.LineOf(request.Entry{Key: key, Value: value})
	line.Deleted = deleted
	return line, nil
}

func isAbsent(err error) bool {
	return errors.Is(err, request.ErrNotFound) && !errors.Is(err, request.ErrNoReplica)
}
