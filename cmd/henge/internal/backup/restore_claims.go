package backup

import (
	"context"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/feature/claimstate"
)

// claimFinder is a Cluster that is reached with a token, which may be unable to read some buckets. See client.Client.Claims.
type claimFinder interface {
	Claims(ctx context.Context, bucket string) (wire.Claims, error)
}

// holdClaims calls claimstate.Hold for the buckets that plans will write.
func (r *restoreRun) holdClaims(ctx context.Context, plans []*bucketRestore) (release func() error, err error) {
	if r.DryRun {
		return func() error { return nil }, nil
	}

	o := claimstate.HoldOptions{
		Buckets: r.cluster.Buckets,
		Open:    func(name string) claimstate.Bucket { return r.cluster.Keys(name) },
		Writes:  &r.writes,

		IgnoreForbidden: r.IgnoreClaims,
	}
	if finder, ok := r.cluster.(claimFinder); ok {
		o.Claims = finder.Claims
	}
	for _, p := range plans {
		o.Targets = append(o.Targets, p.As)
	}
	return claimstate.Hold(ctx, o)
}
