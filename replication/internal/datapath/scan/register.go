package scan

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file keeps proposals that have not been chosen out of the scans with values of a linearizable bucket. Those scans
// are the source of backups, where a value or a delete that never took effect would become permanent.

// maxParallelGets is the number of rows that are confirmed together. After a rebalance or an outage that can be most
// rows, and each takes a proposal.
const maxParallelGets = 16

// recordVotes marks the rows whose object the node has accepted itself, and not just received by repair.
func recordVotes(rows []message.Row, node ring.NodeID) {
	for i := range rows {
		if b := rows[i].Object.Ballot(); b != 0 && ballot.VoteIn(rows[i].Object, node) == b {
			rows[i].Voters = []ring.NodeID{node}
		}
	}
}

// joinVoters returns the nodes that have accepted the higher of two rows' proposals.
func joinVoters(a, b message.Row) []ring.NodeID {
	switch {
	case a.Object.Ballot() > b.Object.Ballot():
		return a.Voters
	case a.Object.Ballot() < b.Object.Ballot():
		return b.Voters
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Voters, b.Voters))))
}

// needsGet reports whether the row is a proposal that a majority is not known to have accepted.
func (s *scanRequest) needsGet(row message.Row) bool {
	if !s.Bucket.Linearizable || !s.options.Values {
		return false
	}
	state := s.Placement.State
	return len(row.Voters) < ballot.Majority(state.Entry(row.Pos.Position.Partition(state.Partitions)).Serving)
}

// rowResult is the value of a row's key, which has no siblings if the key is absent.
type rowResult struct {
	value request.Value
	err   error
}

// getUnconfirmed reads the keys of the rows that need it with linearizable gets. It returns the results by the index of
// the row.
func (s *scanRequest) getUnconfirmed(ctx context.Context, rows []message.Row) (results [maxParallelGets]*rowResult) {
	var wg sync.WaitGroup
	for i, row := range rows {
		if !s.needsGet(row) {
			continue
		}

		// Concurrent gets cannot share a memory reservation. They read only the values that the page has had room for.
		getCtx := admission.WithShare(ctx, nil)
		options := request.ReadOptions{NoValue: row.Object.Stripped()}
		result := new(rowResult)
		results[i] = result
		wg.Go(func() { result.value, result.err = s.get(getCtx, string(row.Pos.Key), options) })
	}
	wg.Wait()
	return results
}

// get reads a listed key with the scan's quorum and timeout.
func (s *scanRequest) get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	o.R = s.options.R
	o.Timeout = s.options.Timeout
	value, err := s.scanner.frontend.Get(ctx, s.Bucket.Name, key, o)
	if errors.Is(err, request.ErrNotFound) { // deleted since the page was read
		err = nil
	}
	value.Answers = request.Answers{} // scan entries do not report replica results
	return value, err
}
