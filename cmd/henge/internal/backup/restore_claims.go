package backup

import (
	"context"

	"github.com/hengedb/henge/internal/feature/claimstate"
)

// holdClaims calls claimstate.Hold for the buckets that plans will write.
func (r *restoreRun) holdClaims(ctx context.Context, plans []*bucketRestore) (release func() error, err error) {
	if r.DryRun {
		return func() error { return nil }, nil
	}

	o := claimstate.HoldOptions{
		Buckets: r.cluster.Buckets,
		Open:    func(name string) claimstate.Bucket { return r.cluster.Keys(name) },

		IgnoreForbidden: r.IgnoreClaims,
	}
	for _, p := range plans {
		o.Targets = append(o.Targets, p.As)
	}
	return claimstate.Hold(ctx, o)
}
