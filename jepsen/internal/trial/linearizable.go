//go:build linux

package trial

import (
	"context"
	"fmt"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
)

// prepareLinearizable creates the workload's bucket, and derives from the plan how precisely its TTLs end.
func (t *testRun) prepareLinearizable(ctx context.Context, plan nemesis.Plan) error {
	// One clock starts a TTL, and another ends it. Nodes estimate the cluster time, which on a busy host is imprecise.
	var maxOffset time.Duration
	for _, step := range plan {
		maxOffset = max(maxOffset, step.Offset.Abs())
	}
	t.load.ClockError = 2*maxOffset + time.Second

	if _, err := t.testbed.remotes[0].client.CreateBucket(ctx, t.load.Bucket, client.BucketChange{Linearizable: new(true)}); err != nil {
		return fmt.Errorf("create the linearizable bucket: %w", err)
	}

	sleep(ctx, readRepairDelay) // until every node has the bucket, because a put would otherwise try to create it
	return context.Cause(ctx)
}
