package replication

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// requestParams are the effective options of a request. An option that the request does not set comes from the bucket,
// or else from the cluster settings.
type requestParams struct {
	count        request.Count // R or W as configured, which may be quorum or all
	quorum       int           // count, resolved for the replica set that serves the key
	secondQuorum int           // for a write during a rebalance, count resolved for the other replica set
	usesRegister bool          // the bucket is linearizable
	strict       bool
	skipFsync    bool
	timeout      time.Duration
}

// resolveRead returns the effective options of a read from the given number of replicas.
func resolveRead(b ring.Bucket, s ring.Settings, replicas int, o request.ReadOptions) (requestParams, error) {
	params := requestParams{strict: o.Strict.Or(b.Strict || s.Strict)}
	if b.Linearizable { // the cluster's default quorum does not apply
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.R, request.Count(b.R)), replicas, requestTimeout(o.Timeout, 0, s))
	}
	return params.withQuorum(cmp.Or(o.R, request.Count(b.R), request.Count(s.R)), replicas, requestTimeout(o.Timeout, 0, s))
}

// resolveWrite returns the effective options of a write of size bytes to the given number of replicas.
func resolveWrite(b ring.Bucket, s ring.Settings, replicas, size int, o request.WriteOptions) (requestParams, error) {
	params := requestParams{strict: o.Strict.Or(b.Strict || s.Strict), skipFsync: o.Unsynced.Or(b.Unsynced || s.Unsynced)}
	if b.Linearizable { // the cluster's defaults for the quorum and for fsync do not apply
		params.skipFsync = o.Unsynced.Or(false)
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.W, request.Count(b.W)), replicas, requestTimeout(o.Timeout, size, s))
	}
	return params.withQuorum(cmp.Or(o.W, request.Count(b.W), request.Count(s.W)), replicas, requestTimeout(o.Timeout, size, s))
}

// requestTimeout returns the requested timeout, or else the cluster's default, extended for a large value.
func requestTimeout(requested time.Duration, size int, s ring.Settings) time.Duration {
	if requested != 0 {
		return requested
	}
	timeout := cmp.Or(time.Duration(s.TimeoutMillis)*time.Millisecond, request.DefaultTimeout)
	if size > request.WarnValue {
		timeout += request.Allowance(size)
	}
	return min(timeout, request.MaxTimeout)
}

// withQuorum validates the quorum and the timeout, and returns params with both set.
func (params requestParams) withQuorum(count request.Count, replicas int, timeout time.Duration) (requestParams, error) {
	need, err := count.Resolve(replicas)
	if err != nil {
		return requestParams{}, err
	}

	params.count = count
	params.quorum = need
	params.timeout = timeout
	return params, checkTimeout(timeout)
}

// withLinearizableQuorum is withQuorum for a linearizable bucket. It rejects the options that would weaken the bucket.
func (params requestParams) withLinearizableQuorum(bucket string, count request.Count, replicas int, timeout time.Duration) (requestParams, error) {
	params, err := params.withQuorum(count, replicas, timeout)
	if err != nil {
		return params, err
	}

	var weakening string
	switch {
	case params.quorum <= replicas/2:
		weakening = fmt.Sprintf("a quorum of %d of %d replicas", params.quorum, replicas)
	case !params.strict:
		weakening = "strict=false"
	case params.skipFsync:
		weakening = "sync=false"
	default:
		params.usesRegister = true
		return params, nil
	}
	return params, fmt.Errorf("%w: bucket %q is linearizable, which %s would violate; omit the option", request.ErrBadParam, bucket, weakening)
}

// withSecondSet resolves the quorum for the other replica set of a rebalance, which can have another size, or 0 if there
// is none. A number that exceeds the size means the whole set.
func (params requestParams) withSecondSet(replicas int) requestParams {
	params.secondQuorum = replicas
	if replicas == 0 {
		return params
	}
	if need, err := params.count.Resolve(replicas); err == nil {
		params.secondQuorum = need
	}
	return params
}

// withSecondMajority is withSecondSet for a request that needs votes. A numeric quorum can be a majority of the serving
// set only.
func (params requestParams) withSecondMajority(replicas int) requestParams {
	params = params.withSecondSet(replicas)
	params.secondQuorum = max(params.secondQuorum, min(replicas, replicas/2+1))
	return params
}

// checkTimeout rejects a timeout that is out of range.
func checkTimeout(timeout time.Duration) error {
	if timeout < time.Millisecond || timeout > request.MaxTimeout {
		return fmt.Errorf("%w: timeout %v; want 1ms to %v", request.ErrBadParam, timeout, request.MaxTimeout)
	}
	return nil
}

// maxCoordinatorWait returns how long a write waits for a slow coordinator. The rest of its timeout is for failover.
func (params requestParams) maxCoordinatorWait() time.Duration { return params.timeout * 3 / 4 }

// replicaTimeout returns how long to wait for an unresponsive node after sending it the given number of bytes, before
// trying another. It is at most a third of the request's timeout, which leaves time for two more nodes. It assumes a
// local link; round.addCall adds what each node's measured round trip requires.
func (params requestParams) replicaTimeout(bytes int) time.Duration {
	return min(fullReplicaTimeout(bytes), params.timeout/3)
}

// fullReplicaTimeout returns how long a replica may take to respond to a message of the given size before it counts as
// unresponsive. Unlike replicaTimeout, it is not capped by the request's own timeout.
func fullReplicaTimeout(bytes int) time.Duration {
	return health.MinTimeout + transferTime(bytes)
}

// transferTime returns how long a message of the given size may take to arrive.
func transferTime(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / minTransferRate
}

// minTransferRate is the bandwidth, in bytes per second, that is assumed when extending the per-replica timeout for a
// large message. It is about one replica's share of a 1 Gbit/s link (120 MiB/s) that carries all copies of a put, and
// adds 320 ms for a 16 MiB value. A lower rate would have little effect, because replicaTimeout is capped at a third of
// the request's timeout.
const minTransferRate = 50 << 20
