package fanout

import (
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/request"
)

const (
	// budgetSteps covers the round trips, or the fsyncs, of a conditional write under two coordinators in turn.
	budgetSteps = 8
	// slowLinkRate is the bandwidth, in bytes per second, for which a budget allows.
	slowLinkRate = 1 << 20
)

// FailoverBudget returns the time of which a request's waits for a silent node are fractions. It is the default timeout,
// extended for a value of the given size, the distance of the replicas and the latency of the cluster's disks. A longer
// timeout does not extend it, because that says when to give up, and not when to try another node.
func (d *Dispatcher) FailoverBudget(route *placement.Route, size int) time.Duration {
	if route.Params.Timeout <= request.DefaultTimeout {
		return route.Params.Timeout
	}

	step := d.FarthestReplica(&route.Placement)
	if !route.Placement.Disks.IsDegraded(d.Self) { // our disk is then about as fast as the others
		step += d.Store.Commits.Latency().Recent
	}
	transfer := time.Duration(size) * time.Second / slowLinkRate
	return min(route.Params.Timeout, request.DefaultTimeout+budgetSteps*step+transfer)
}
