package replication

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
)

// The tests on whole nodes are in package replication_test, because their harness imports this package.

const (
	BulkPollInterval    = bulkPollInterval
	BusySlots           = busySlots
	LateProbeInterval   = lateProbeInterval
	MaxBucketWait       = maxBucketWait
	SlowProposalTimeout = slowProposalTimeout
	StartupTimeout      = startupTimeout
)

func (g *Gate) Clients() *admission.Admission     { return g.clients }
func (g *Gate) LongRunning() *admission.Admission { return g.longRunning }
func (g *Gate) SetDraining(isDraining bool)       { g.draining.Store(isDraining) }
func (g *Gate) SetLastQueued(at time.Time)        { g.lastQueued.Store(&at) }

func (g *Gate) Admit(ctx context.Context, bucket string, timeout *time.Duration) (*datapath.Slot, error) {
	return g.admit(ctx, g.clients, bucket, timeout)
}

func (g *Gate) AdmitRequest(ctx context.Context, r admission.Request, timeout *time.Duration) (*datapath.Slot, error) {
	return g.admitRequest(ctx, g.clients, r, timeout)
}

func (g *Gate) NewWriteRequest(ctx context.Context, bucket string, size int, o *request.WriteOptions) admission.Request {
	return g.newWriteRequest(ctx, bucket, size, o)
}

func (g *Gate) RecordLatency(slot *datapath.Slot, op background.Op, started time.Time, err error) {
	g.recordLatency(slot, op, started, err)
}

func (c *Coordinator) AutoCreate(ctx context.Context, name string, timeout time.Duration, canExtend bool) error {
	return c.bucketCreator.create(ctx, name, timeout, canExtend)
}

type FeedEnv = feedEnv
