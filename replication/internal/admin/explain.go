package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Node is the part of the coordinator that an Explainer uses.
type Node interface {
	// BeginRead acquires an admission slot for a long-running request, and returns a function that releases the slot.
	// The returned context has the timeout that a client's get of the key would have.
	BeginRead(ctx context.Context, bucket, key string) (within context.Context, timeout time.Duration, end func(), err error)
	// ClusterState returns the current cluster state.
	ClusterState() *ring.State
	// Time returns the cluster time (the median of the members' wall clocks), which determines expiry, in Unix
	// milliseconds.
	Time() int64
}

// Explainer implements "henge explain". It collects a key's versions and hints, without the values, from every node
// that may store them. It is safe for concurrent use.
type Explainer struct {
	node   Node
	store  *storage.Store
	rpc    *rpc.Endpoint
	health *health.Health
	self   ring.NodeID
}

// NewExplainer returns an Explainer for the local node.
func NewExplainer(n Node, s *storage.Store, r *rpc.Endpoint, h *health.Health) *Explainer {
	return &Explainer{node: n, store: s, rpc: r, health: h, self: s.NodeID()}
}

// keyPlacement is a key together with its partition and primary replicas.
type keyPlacement struct {
	name      storage.Key
	state     *ring.State
	partition ring.Partition
	replicas  []ring.NodeID
}

// roleOf returns a node's role for the key. During a layout change, both the old and the new replicas are primaries.
func (k keyPlacement) roleOf(id ring.NodeID) request.Role {
	if slices.Contains(k.replicas, id) || slices.Contains(k.state.Entry(k.partition).Second(), id) {
		return request.Primary
	}
	return request.Fallback
}

// Explain returns a key's preference list, each node's versions and hints, and what a read would return for each R from
// 1 to N. It queries all primaries, including the old and new replicas during a layout change, and the first
// peers.MaxFallbacks fallbacks.
func (e *Explainer) Explain(ctx context.Context, bucket, name string) (request.Explanation, error) {
	ctx, timeout, end, err := e.node.BeginRead(ctx, bucket, name)
	if err != nil {
		return request.Explanation{}, err
	}
	defer end()
	state := e.node.ClusterState()
	k := keyPlacement{name: storage.Key{Bucket: bucket, Key: name}, state: state}
	position := k.name.Position()
	k.partition = position.Partition(state.Partitions)
	k.replicas = state.Primaries(k.partition)
	entry := state.Entry(k.partition)
	explained := request.Explanation{
		Bucket: bucket, Key: name, KeyHash: state.KeyHash(bucket, name), Position: fmt.Sprintf("%016x", uint64(position)),
		Partition: k.partition, Segment: position.Segment(state.Partitions), Document: state.Name(),
		Phase: entry.Phase, Next: slices.Clone(entry.Next), Former: slices.Clone(entry.Former),
	}
	nodes := slices.AppendSeq(slices.Clone(k.replicas), state.Fallbacks(k.partition))
	nodes = nodes[:min(len(nodes), len(k.replicas)+peers.MaxFallbacks(len(k.replicas)))]
	for _, id := range slices.Concat(entry.Next, entry.Former) {
		if !slices.Contains(nodes, id) {
			nodes = append(nodes, id)
		}
	}
	for _, id := range nodes {
		m, _ := state.Member(id)
		explained.Preference = append(explained.Preference, request.PreferenceNode{
			Node: id, Name: state.NameOf(id), Zone: m.Zone, Weight: m.Weight, Role: k.roleOf(id), Health: e.health.State(id),
		})
	}
	seen := e.inspectAll(ctx, k.name, timeout, nodes)
	for i, id := range nodes {
		explained.Replicas = append(explained.Replicas, e.replicaState(k, id, seen[i]))
	}
	explained.Answers = e.simulateReads(k, nodes, seen)
	return explained, nil
}

type inspectionResult struct {
	keyInspection
	err error
}

// inspectAll fetches the key's versions and hint from all nodes in parallel, and waits until each has responded or
// failed.
func (e *Explainer) inspectAll(ctx context.Context, k storage.Key, timeout time.Duration, nodes []ring.NodeID) []inspectionResult {
	seen := make([]inspectionResult, len(nodes))
	body, err := message.Pack(message.Forward{Bucket: k.Bucket, Key: []byte(k.Key)}, nil)
	var wg sync.WaitGroup
	for i, id := range nodes {
		switch {
		case err != nil:
			seen[i].err = err
		case id == e.self:
			seen[i].keyInspection, seen[i].err = e.inspectLocal(ctx, k)
		default:
			wg.Go(func() {
				raw, err := e.rpc.Call(ctx, e.health.Target(id), rpc.Call{Method: message.MethodInspect, Class: rpc.Small, Body: body, Within: timeout})
				if seen[i].err = err; err == nil {
					seen[i].keyInspection, seen[i].err = decodeInspection(raw)
				}
			})
		}
	}
	wg.Wait()
	return seen
}

// replicaState converts the versions and hint that one node reported for a key to their API form.
func (e *Explainer) replicaState(k keyPlacement, id ring.NodeID, seen inspectionResult) request.ReplicaState {
	state := request.ReplicaState{Node: id, Name: k.state.NameOf(id), Role: k.roleOf(id), Result: request.ResultOK}
	if seen.err != nil {
		state.Result = request.ResultUnreachable
		state.Detail = seen.err.Error()
		return state
	}
	now := e.node.Time()
	state.Siblings = siblingStates(seen.withChecksums(seen.object), now)
	if seen.object != nil {
		digest := seen.object.Digest(k.state.Secret, k.name.Bucket, k.name.Key)
		state.Digest = fmt.Sprintf("%x", digest[:])
		state.Pins = seen.object.CountPins()
		for _, dot := range seen.object.Context.Dots() {
			state.Context = append(state.Context, formatDot(dot))
		}
	}
	if seen.Hint != nil {
		state.Hint = seen.Hint
		state.Hint.Siblings = siblingStates(seen.withChecksums(seen.hinted), now)
	}
	return state
}

func siblingStates(o *causal.Object, now int64) []request.SiblingState {
	if o == nil {
		return nil
	}
	shown := o.Live(now)
	var states []request.SiblingState
	for i := range o.Siblings {
		s := &o.Siblings[i]
		state := request.SiblingState{
			Dot: formatDot(s.Dot), Stamp: fmt.Sprintf("%016x", uint64(s.Stamp)), Modified: s.Stamp.Time(),
			Tombstone: s.Tombstone, Size: s.Size,
			Shown: slices.ContainsFunc(shown, func(l causal.Sibling) bool { return l.Dot == s.Dot }),
		}
		if s.Expiry != 0 {
			state.Expires = time.UnixMilli(s.Expiry).UTC()
		}
		states = append(states, state)
	}
	return states
}

func formatDot(dot causal.Dot) string { return fmt.Sprintf("%016x:%d", uint64(dot.Actor), dot.Counter) }

// simulateReads computes the result of a read for each R, by merging the objects of the first R nodes that responded.
func (e *Explainer) simulateReads(k keyPlacement, nodes []ring.NodeID, seen []inspectionResult) []request.WouldAnswer {
	var merged *causal.Object
	var objects []*causal.Object
	for i, id := range nodes {
		if seen[i].err != nil {
			continue
		}
		object := seen[i].object
		if k.roleOf(id) == request.Fallback {
			object = seen[i].hinted
		}
		object = seen[i].withChecksums(object)
		objects = append(objects, object)
		merged = causal.Join(merged, object)
	}
	now := e.node.Time()
	complete := formatDots(merged.Live(now))
	var results []request.WouldAnswer
	var joined *causal.Object
	for r := 1; r <= len(k.replicas); r++ {
		result := request.WouldAnswer{R: r}
		if r > len(objects) {
			result.Error = fmt.Sprintf("only %d of %d nodes responded", len(objects), r)
			results = append(results, result)
			continue
		}
		joined = causal.Join(joined, objects[r-1])
		result.Values = formatDots(joined.Live(now))
		result.Found = len(result.Values) > 0
		result.Complete = slices.Equal(result.Values, complete)
		results = append(results, result)
	}
	return results
}

func formatDots(live []causal.Sibling) []string {
	dots := make([]string, len(live))
	for i := range live {
		dots[i] = formatDot(live[i].Dot)
	}
	return dots
}

// keyInspection is one node's object and hint for a key, without the values. On the wire, the JSON header is followed
// by the encoded object and then the hint's object.
type keyInspection struct {
	ObjectBytes int                `json:"object_bytes,omitempty"`
	Hint        *request.HintState `json:"hint,omitempty"`
	Sums        map[string][]byte  `json:"sums,omitempty"` // SHA-256 of each value by dot, to detect siblings with equal values
	object      *causal.Object
	hinted      *causal.Object
}

func (e *Explainer) inspectLocal(ctx context.Context, k storage.Key) (keyInspection, error) {
	var seen keyInspection
	object, err := e.store.Read(ctx, k)
	if err != nil {
		return seen, err
	}
	seen.object = seen.stripValues(object)
	hint, err := e.store.ReadHint(ctx, k)
	if err != nil || hint == nil {
		return seen, err
	}
	seen.hinted = seen.stripValues(hint.Object)
	seen.Hint = &request.HintState{Targets: hint.Targets, Noted: hint.Noted, Age: max(0, e.store.Clock.Time().Sub(hint.Since.Time()))}
	return seen, nil
}

// stripValues returns a copy of the object without its siblings' values, and records each value's SHA-256 in i.Sums.
func (i *keyInspection) stripValues(o *causal.Object) *causal.Object {
	if o == nil {
		return nil
	}
	if i.Sums == nil {
		i.Sums = make(map[string][]byte)
	}
	for _, s := range o.Siblings {
		sum := sha256.Sum256(s.Value)
		i.Sums[formatDot(s.Dot)] = sum[:]
	}
	return o.Strip()
}

// withChecksums returns a copy of o in which each value is replaced by its checksum, so that equal siblings can be
// recognized without their values.
func (i *keyInspection) withChecksums(o *causal.Object) *causal.Object {
	summed := o.Strip()
	if summed != nil {
		for n := range summed.Siblings {
			summed.Siblings[n].Value = i.Sums[formatDot(summed.Siblings[n].Dot)]
		}
	}
	return summed
}

// Inspect is the RPC handler that returns this node's object and hint for a key, without the values.
func (e *Explainer) Inspect(ctx context.Context, req *rpc.Request) ([]byte, error) {
	var header message.Forward
	if _, err := message.Unpack(req.Body, &header); err != nil {
		return nil, message.Rejection{Err: err}
	}
	seen, err := e.inspectLocal(ctx, storage.Key{Bucket: header.Bucket, Key: string(header.Key)})
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}
	var body []byte
	if seen.object != nil {
		body = seen.object.Append(body)
	}
	seen.ObjectBytes = len(body)
	if seen.hinted != nil {
		body = seen.hinted.Append(body)
	}
	return message.Pack(seen, body)
}

func decodeInspection(b []byte) (keyInspection, error) {
	var seen keyInspection
	body, err := message.Unpack(b, &seen)
	if err != nil {
		return seen, err
	}
	if seen.ObjectBytes < 0 || seen.ObjectBytes > len(body) {
		return seen, message.ErrMalformed
	}
	if seen.ObjectBytes > 0 {
		if seen.object, err = causal.Decode(body[:seen.ObjectBytes]); err != nil {
			return seen, fmt.Errorf("%w: %w", message.ErrMalformed, err)
		}
	}
	if rest := body[seen.ObjectBytes:]; len(rest) > 0 {
		if seen.hinted, err = causal.Decode(rest); err != nil {
			return seen, fmt.Errorf("%w: %w", message.ErrMalformed, err)
		}
	}
	return seen, nil
}
