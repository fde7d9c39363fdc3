package streaming

import (
	"context"
	"errors"
	"slices"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// CompareCost is the fraction of an object's size that rebalancing charges to the background bandwidth budget if it
// only computes the object's digest. The cost is lower because such an object is not sent, written or compacted.
const CompareCost = 1.0 / 8

// Source reads pages from the local store, both for this node and for other replicas. All fields are required.
type Source struct {
	Store  *storage.Store
	Node   background.Node
	Budget background.Budget
	// DigestBytes limits the object bytes that are read to produce one page of digests, because a small page of digests
	// may require reading many large objects.
	DigestBytes int
	// DigestCost is the fraction of an object's size that is charged to Budget for computing its digest.
	DigestCost float64
}

// Handle serves an encoded request from another node. stateVersion is the sender's cluster state version, and the
// caller must ensure that the local state is at least as new.
func (s *Source) Handle(ctx context.Context, f Format, stateVersion uint64, body []byte) ([]byte, error) {
	req, err := f.DecodeRequest(body)
	if err != nil {
		return nil, err
	}
	page, err := s.Serve(ctx, stateVersion, req)
	if f == FormatRange && (errors.Is(err, storage.ErrCorrupt) || errors.Is(err, storage.ErrQuarantined)) {
		return f.EncodePage(&Page{Unreadable: true}), nil
	}
	if err == nil && f != FormatObjects {
		// Fsync before responding, because the requester relies on these versions being durable here (protocol rule R2).
		err = s.Store.Commits.Barrier(ctx)
	}
	if err != nil {
		return nil, err
	}
	return f.EncodePage(&page), nil
}

// Serve reads a page for a node whose cluster state has the given version. It returns background.ErrNotReplica if this
// node does not serve the partition, or if the partition's replica assignment has changed since that version (protocol rule R3).
func (s *Source) Serve(ctx context.Context, stateVersion uint64, req *Request) (Page, error) {
	if err := s.checkRequest(stateVersion, req); err != nil {
		return Page{}, err
	}
	page, err := s.Read(ctx, req)
	if err == nil {
		// Check again that this node is a replica, because a rebalance may have moved the partition during the read.
		err = s.checkRequest(stateVersion, req)
	}
	return page, err
}

func (s *Source) checkRequest(stateVersion uint64, req *Request) error {
	state := s.Node.ClusterState()
	if err := background.CheckOwnership(state, req.Partition, stateVersion, s.Serves); err != nil {
		return err
	}
	first, last := req.Partition.Range(state.Partitions)
	outOfRange := func(k storage.Key) bool { return !req.containsKey(k, state.Partitions) }
	exceedsPartition := req.Last != 0 && (req.First < first || req.Last > last)
	hasBadCursor := req.After != (storage.Key{}) && outOfRange(req.After)
	if exceedsPartition || hasBadCursor || slices.ContainsFunc(req.Keys, outOfRange) {
		return ErrMalformed
	}
	return nil
}

// Serves reports whether this node is one of the replicas that serve reads under a partition's layout entry.
func (s *Source) Serves(e ring.Entry) bool { return slices.Contains(e.Serving, s.Store.NodeID()) }

// Read reads a page from the local store and charges it to the bandwidth budget. Unlike Serve, it does not check that
// this node is a replica of the partition.
func (s *Source) Read(ctx context.Context, req *Request) (page Page, err error) {
	if err := s.Budget.Wait(ctx); err != nil {
		return Page{}, err
	}
	var read int
	if req.Keys != nil {
		page, read, err = s.readKeys(ctx, req.Keys)
	} else {
		page, read, err = s.readSpans(ctx, req)
	}
	if req.Digests {
		read = int(s.DigestCost * float64(read))
	}
	s.Budget.Pay(read)
	return page, err
}

// readKeys reads the objects for as many of the keys as fit in a page, and at least one.
func (s *Source) readKeys(ctx context.Context, keys []storage.Key) (page Page, read int, err error) {
	for _, k := range keys {
		o, err := s.Store.Read(ctx, k)
		if err != nil {
			return Page{}, read, err
		}
		row := Row{Key: k, Object: o}
		if len(page.Rows) > 0 && read+row.Size() > MaxPageBytes {
			break
		}
		page.Rows = append(page.Rows, row)
		read += row.Size()
	}
	return page, read, nil
}

// readSpans reads the next page of the requested ranges, as objects or as digests.
func (s *Source) readSpans(ctx context.Context, req *Request) (page Page, read int, err error) {
	scale := max(1, min(req.Scale, MaxPageScale, s.Store.MergeBytes()/MaxPageBytes)) // a node with little memory sends small pages
	maxRows := scale * MaxPageRows
	maxBytes := scale * MaxPageBytes
	if req.Digests {
		maxBytes = s.DigestBytes
	}

	// Read only the segments in which the requester's Merkle tree differs from ours.
	if req.Leaves != nil {
		differing := *req
		local, _ := s.Store.Trees.Leaves(req.Partition)
		differing.Segments = DiffLeaves(local, req.Leaves)
		req = &differing
	}

	state := s.Node.ClusterState()
	for span := range req.remainingSpans(state.Partitions) {
		// Stop when the page is full, without checking whether the remaining ranges have keys. An empty last page is
		// harmless.
		page.More = len(page.Rows) >= maxRows || read >= maxBytes
		if page.More {
			break
		}

		var records []storage.Record
		records, page.More, err = s.Store.ObjectPage(ctx, span.first, span.last, span.after, maxRows-len(page.Rows), maxBytes-read)
		if err != nil {
			return Page{}, read, err
		}

		page.Rows = slices.Grow(page.Rows, len(records))
		for _, r := range records {
			row := Row{Key: r.Key, Object: r.Object}
			read += row.Size()
			if req.Digests {
				row = Row{Key: r.Key, Digest: r.Object.Digest(state.Secret, r.Key.Bucket, r.Key.Key)}
			}
			page.Rows = append(page.Rows, row)
		}
		if page.More {
			break
		}
	}
	return page, read, nil
}
