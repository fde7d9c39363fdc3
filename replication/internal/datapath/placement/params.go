package placement

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Params are the effective options of a request. An option that the request does not set comes from the bucket,
// or else from the cluster settings.
type Params struct {
	Count        request.Count // R or W as configured, which may be quorum or all
	Quorum       int           // Count, resolved for the replica set that serves the key
	SecondQuorum int           // for a write during a rebalance, Count resolved for the other replica set
	UsesRegister bool          // the bucket is linearizable
	Strict       bool
	SkipFsync    bool
	Timeout      time.Duration
}

// ResolveRead returns the effective options of a read from the given number of replicas.
func ResolveRead(b ring.Bucket, s ring.Settings, replicas int, o request.ReadOptions) (Params, error) {
	params := Params{Strict: o.Strict.Or(b.Strict || s.Strict)}
	if b.Linearizable { // the cluster's default quorum does not apply
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.R, request.Count(b.R)), replicas, RequestTimeout(o.Timeout, 0, s))
	}
	return params.withQuorum(cmp.Or(o.R, request.Count(b.R), request.Count(s.R)), replicas, RequestTimeout(o.Timeout, 0, s))
}

// ResolveWrite returns the effective options of a write of size bytes to the given number of replicas.
func ResolveWrite(b ring.Bucket, s ring.Settings, replicas, size int, o request.WriteOptions) (Params, error) {
	params := Params{Strict: o.Strict.Or(b.Strict || s.Strict), SkipFsync: o.Unsynced.Or(b.Unsynced || s.Unsynced)}
	if b.Linearizable { // the cluster's defaults for the quorum and for fsync do not apply
		params.SkipFsync = o.Unsynced.Or(false)
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.W, request.Count(b.W)), replicas, RequestTimeout(o.Timeout, size, s))
	}
	return params.withQuorum(cmp.Or(o.W, request.Count(b.W), request.Count(s.W)), replicas, RequestTimeout(o.Timeout, size, s))
}

// RequestTimeout returns the requested timeout, or else the cluster's default, extended for a large value.
func RequestTimeout(requested time.Duration, size int, s ring.Settings) time.Duration {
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
func (params Params) withQuorum(count request.Count, replicas int, timeout time.Duration) (Params, error) {
	need, err := count.Resolve(replicas)
	if err != nil {
		return Params{}, err
	}

	params.Count = count
	params.Quorum = need
	params.Timeout = timeout
	return params, CheckTimeout(timeout)
}

// withLinearizableQuorum is withQuorum for a linearizable bucket. It rejects the options that would weaken the bucket.
func (params Params) withLinearizableQuorum(bucket string, count request.Count, replicas int, timeout time.Duration) (Params, error) {
	params, err := params.withQuorum(count, replicas, timeout)
	if err != nil {
		return params, err
	}

	var weakening string
	switch {
	case params.Quorum <= replicas/2:
		weakening = fmt.Sprintf("a quorum of %d of %d replicas", params.Quorum, replicas)
	case !params.Strict:
		weakening = "strict=false"
	case params.SkipFsync:
		weakening = "sync=false"
	default:
		params.UsesRegister = true
		return params, nil
	}
	return params, fmt.Errorf("%w: bucket %q is linearizable, which %s would violate; omit the option", request.ErrBadParam, bucket, weakening)
}

// WithSecondSet resolves the quorum for the other replica set of a rebalance, which can have another size, or 0 if there
// is none. A number that exceeds the size means the whole set.
func (params Params) WithSecondSet(replicas int) Params {
	params.SecondQuorum = replicas
	if replicas == 0 {
		return params
	}
	if need, err := params.Count.Resolve(replicas); err == nil {
		params.SecondQuorum = need
	}
	return params
}

// WithSecondMajority is WithSecondSet for a request that needs votes. A numeric quorum can be a majority of the serving
// set only.
func (params Params) WithSecondMajority(replicas int) Params {
	params = params.WithSecondSet(replicas)
	params.SecondQuorum = max(params.SecondQuorum, min(replicas, replicas/2+1))
	return params
}

// CheckTimeout rejects a timeout that is out of range.
func CheckTimeout(timeout time.Duration) error {
	if timeout < time.Millisecond || timeout > request.MaxTimeout {
		return fmt.Errorf("%w: timeout %v; want 1ms to %v", request.ErrBadParam, timeout, request.MaxTimeout)
	}
	return nil
}

// ReplicaTimeout returns how long to wait for an unresponsive node after sending it the given number of bytes, before
// trying another. It is at most a third of the request's timeout, which leaves time for two more nodes. It assumes a
// local link; fanout.Round.AddCall adds what each node's measured round trip requires.
func (params Params) ReplicaTimeout(bytes int) time.Duration {
	return min(FullReplicaTimeout(bytes), params.Timeout/3)
}

// FullReplicaTimeout returns how long a replica may take to respond to a message of the given size before it counts as
// unresponsive. Unlike ReplicaTimeout, it is not capped by the request's own timeout.
func FullReplicaTimeout(bytes int) time.Duration {
	return health.MinTimeout + TransferTime(bytes)
}

// TransferTime returns how long a message of the given size may take to arrive.
func TransferTime(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / minTransferRate
}

// minTransferRate is the bandwidth, in bytes per second, that is assumed when extending the per-replica timeout for a
// large message. It is about one replica's share of a 1 Gbit/s link (120 MiB/s) that carries all copies of a put, and
// adds 320 ms for a 16 MiB value. A lower rate would have little effect, because ReplicaTimeout is capped at a third of
// the request's timeout.
const minTransferRate = 50 << 20
