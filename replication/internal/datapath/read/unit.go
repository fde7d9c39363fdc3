package read

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// unitRead is a get of a unit. Its first replica returns the object, and the others only their fingerprints.
type unitRead struct {
	index    int
	replicas []ring.NodeID
	parts    []fanout.Part // by replica; zero for this node
	local    []byte        // this node's response, if it is among the replicas
}

// ReadUnit reads keys of an lww bucket with one message per peer, whether or not this node stores them. It calls found
// with the live versions of each key for which R primaries store the same small object, or none. The other keys need an
// ordinary read, which also repairs them and reports any error.
func (rp *Path) ReadUnit(ctx context.Context, bucket string, keys []string, found func(int, []request.Sibling)) {
	state := rp.Agent.ClusterState()
	calls := map[ring.NodeID]*fanout.SharedCall{}
	reads := make([]unitRead, 0, len(keys))
	var q Request
	for i, key := range keys {
		q.Key = storage.Key{Bucket: bucket, Key: key}
		if rp.Locate(&q) != nil || q.Placement.State != state || q.Bucket.Policy != ring.PolicyLWW || q.Params.UsesRegister {
			return
		}
		if rp.fitsUnit(&q) {
			reads = append(reads, rp.addUnitRead(i, &q, calls))
		}
	}

	// A unit is not hedged. Instead it gives up early on a slow peer, which the ordinary reads then avoid.
	var responses sync.WaitGroup
	for _, node := range slices.Sorted(maps.Keys(calls)) {
		timeout := min(rp.Peers.Distance(node)+rp.Peers.Hedging.Delay()+batchHedgeDelay, q.Params.ReplicaTimeout(0))
		route := placement.Route{Placement: q.Placement, Params: placement.Params{Timeout: timeout}}
		rp.Counters.Messages.Add(1)
		responses.Add(1)
		calls[node].Send(rp.dispatcher, node, message.MethodReadUnit, &route, responses.Done)
	}

	ctx, cancel := rp.Replica.WithUnitLimits(q.WithReadInterrupt(ctx))
	defer cancel()
	for i, read := range reads {
		if at := slices.Index(read.replicas, rp.Self); at >= 0 {
			m := message.ReadRequest{Key: storage.Key{Bucket: bucket, Key: keys[read.index]}, NoValue: at > 0}
			reads[i].local = rp.Replica.ReadForUnit(ctx, &m, state.Version)
		}
	}
	responses.Wait()

	now := rp.ClusterTime.Time()
	for _, read := range reads {
		object, ok := rp.agreedObject(&read)
		if !ok || object != nil && object.Generation != q.Bucket.Generation {
			continue
		}
		var versions []request.Sibling
		for _, version := range object.Live(now) {
			versions = append(versions, ToSibling(&version))
		}
		found(read.index, versions)
	}
}

// fitsUnit reports whether a get has a quorum of nearby primaries, and is not known to be slow or large.
func (rp *Path) fitsUnit(q *Request) bool {
	p := &q.Placement
	hasQuorum := len(p.Up) >= q.Params.Quorum && !p.NeedsDistantReplica(q.Params.Quorum)
	isCheap := !rp.shouldBypassDisk(q) && rp.Store.CachedSize(q.Key) <= replica.MaxUnitObject
	return hasQuorum && isCheap && request.CheckKey(q.Key.Key) == nil
}

// addUnitRead adds a get's requests to the messages for R of its replicas.
func (rp *Path) addUnitRead(index int, q *Request, calls map[ring.NodeID]*fanout.SharedCall) unitRead {
	// Prefer the same peers as for the keys that this node stores, so that the unit needs fewer messages.
	up := q.Placement.Up
	if !q.Placement.IsReplica {
		slices.SortFunc(up, func(a, b ring.NodeID) int { return cmp.Compare(a-rp.Self, b-rp.Self) })
		rp.Peers.SortByProximity(up)
	}

	read := unitRead{index: index, replicas: up[:q.Params.Quorum], parts: make([]fanout.Part, q.Params.Quorum)}
	for i, node := range read.replicas {
		if node == rp.Self {
			continue
		}
		if calls[node] == nil {
			calls[node] = new(fanout.SharedCall)
		}
		m := message.ReadRequest{Key: q.Key, NoValue: i > 0}
		read.parts[i], _ = calls[node].Add(m.Encode()) // a request that does not fit gets no response
	}
	return read
}

// agreedObject returns the object, which may be nil, if all of a get's replicas have responded with the same fingerprint.
func (rp *Path) agreedObject(read *unitRead) (object *causal.Object, ok bool) {
	var first []byte
	for i, node := range read.replicas {
		reply, _ := read.parts[i].Reply()
		if node == rp.Self {
			reply.Body = read.local
		}
		if reply.Err != nil && !errors.Is(reply.Err, rpc.ErrBroken) { // ErrBroken also stands for an empty response
			rp.Peers.SlowReplicas.Penalize(node, rp.Clock.Now())
		}

		if i == 0 {
			first = reply.Body
		}
		if len(reply.Body) < message.FingerprintLen || !bytes.HasPrefix(first, reply.Body) {
			return nil, false
		}
	}

	if len(first) == message.FingerprintLen {
		return nil, true
	}
	object, err := causal.Decode(first[message.FingerprintLen:])
	return object, err == nil && !object.Stripped()
}
