package rebalance

import (
	"fmt"
	"slices"

	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// withdrawVotes turns this node's votes for the linearizable keys of a partition into plain copies, before it copies
// that partition. A minority of the old replicas can be a majority of the new ones, so their votes could otherwise make
// a proposal look chosen although a higher ballot has been prepared without it. The next get of each key proposes its
// value again, above the promises that the copy has imported.
//
// It needs no fsync, because Report has one, and a restarted node withdraws its votes again.
func (rb *Rebalancer) withdrawVotes(state *ring.State, j transferJob) error {
	if !slices.ContainsFunc(state.Buckets, func(b ring.Bucket) bool { return b.Linearizable }) {
		return nil
	}

	// A vote under an older cluster state could otherwise land behind the scan.
	if err := rb.opts.Cluster.WaitInstalled(rb.Context()); err != nil {
		return err
	}

	return rb.scanDigests(j, nil, func(rows []streaming.Row) error {
		for _, r := range rows {
			if bucket, _ := state.Bucket(r.Key.Bucket); !bucket.Linearizable {
				continue
			}
			if err := rb.withdrawVote(r.Key); err != nil {
				return fmt.Errorf("withdraw vote: %w", err)
			}
		}
		return nil
	})
}

func (rb *Rebalancer) withdrawVote(k storage.Key) error {
	if err := rb.opts.Budget.Wait(rb.Context()); err != nil {
		return err
	}

	_, err := rb.opts.Store.Write(rb.Context(), k, storage.KindRepair, func(tx *storage.Tx) error {
		stored := tx.Object()
		if stored.WithoutVote() == stored || rb.opts.Cluster.ClusterState().Discarded(k.Bucket, stored.Generation) {
			return nil
		}
		tx.SetObject(stored.WithoutVote())
		rb.opts.Budget.Pay(stored.Size())
		return nil
	})
	return err
}
