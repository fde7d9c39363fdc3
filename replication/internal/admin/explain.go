package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/read"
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
	// It also returns a get of the key with the default options, whose timeout the returned context has.
	BeginRead(ctx context.Context, bucket, key string) (within context.Context, get *read.Request, end func(), err error)
}

// Explainer implements "henge explain". It collects a key's versions and hints from every node that may store them,
// and repairs nothing. It is safe for concurrent use.
type Explainer struct {
	node  Node
	reads *read.Path
	store *storage.Store
	self  ring.NodeID
}

// NewExplainer returns an Explainer for the local node.
func NewExplainer(n Node, reads *read.Path) *Explainer {
	return &Explainer{node: n, reads: reads, store: reads.Store, self: reads.Self}
}

// keyPlacement is a key together with its partition and primary replicas.
type keyPlacement struct {
	name      storage.Key
	get       *read.Request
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

// Explain returns a key's preference list, each node's versions and hints, what a read would return for each R, and a
// summary. It queries all primaries, including the old and new replicas during a layout change, and the first
// peers.MaxFallbacks fallbacks.
func (e *Explainer) Explain(ctx context.Context, bucket, name string) (request.Explanation, error) {
	ctx, get, end, err := e.node.BeginRead(ctx, bucket, name)
	if err != nil {
		return request.Explanation{}, err
	}
	defer end()

	state := get.Placement.State
	k := keyPlacement{name: storage.Key{Bucket: bucket, Key: name}, get: get, state: state}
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
			Node: id, Name: state.NameOf(id), Zone: m.Zone, Weight: m.Weight, Role: k.roleOf(id), Health: e.reads.Health.State(id),
		})
	}

	seen := e.inspectAll(ctx, k, nodes)
	now := e.reads.ClusterTime.Time()
	for i, id := range nodes {
		explained.Replicas = append(explained.Replicas, replicaState(k, id, seen[i], now))
	}
	explained.Summary, explained.Answers, err = summarize(k, nodes, seen, now)
	return explained, err
}

type inspectionResult struct {
	keyInspection
	err error
}

// inspectAll inspects the key on all nodes in parallel, and waits until each has responded or failed.
func (e *Explainer) inspectAll(ctx context.Context, k keyPlacement, nodes []ring.NodeID) []inspectionResult {
	seen := make([]inspectionResult, len(nodes))
	var wg sync.WaitGroup
	for i, id := range nodes {
		wg.Go(func() {
			if id == e.self {
				seen[i].keyInspection, seen[i].err = e.inspectLocal(ctx, k.name)
			} else {
				seen[i].keyInspection, seen[i].err = e.inspectRemote(ctx, k, id)
			}
		})
	}
	wg.Wait()
	return seen
}

// inspectRemote fetches another node's object and hint. The values are included only in the one that a read would use, and
// only if the summary shows them.
func (e *Explainer) inspectRemote(ctx context.Context, k keyPlacement, id ring.NodeID) (keyInspection, error) {
	body, err := message.Pack(message.Forward{Bucket: k.name.Bucket, Key: []byte(k.name.Key)}, nil)
	if err != nil {
		return keyInspection{}, err
	}
	call := rpc.Call{Method: message.MethodInspect, Class: rpc.Small, Body: body, Within: k.get.Params.Timeout}
	raw, err := e.reads.RPC.Call(ctx, e.reads.Health.Target(id), call)
	if err != nil {
		return keyInspection{}, err
	}
	seen, err := decodeInspection(raw)
	if err != nil || !k.needsValues(seen.copyFor(k.roleOf(id))) {
		return seen, err
	}

	// The key may have been written since the first response, so the second replaces it.
	object, err := e.reads.FetchCopy(ctx, k.get, id)
	seen.addChecksums(object)
	if k.roleOf(id) == request.Primary {
		seen.object = object
	} else {
		seen.hinted = object
	}
	return seen, err
}

// needsValues reports whether the summary needs the values of a copy. Those of a document are its fields.
func (k keyPlacement) needsValues(o *causal.Object) bool {
	if !k.get.Accepts(o) {
		return false
	}
	size := 0
	for i := range o.Siblings {
		size += o.Siblings[i].Size
	}
	return o.Policy == causal.Merge || size > 0 && size <= request.MaxExplainedBytes
}

// replicaState converts the versions and hint that one node reported for a key to their API form.
func replicaState(k keyPlacement, id ring.NodeID, seen inspectionResult, now int64) request.ReplicaState {
	state := request.ReplicaState{Node: id, Name: k.state.NameOf(id), Role: k.roleOf(id), Result: request.ResultOK}
	if seen.err != nil {
		state.Result = request.ResultUnreachable
		state.Detail = seen.err.Error()
		return state
	}
	state.Siblings = siblingStates(seen.withChecksums(seen.object), now)
	if seen.object != nil {
		digest := seen.object.Strip().Digest(k.state.Secret, k.name.Bucket, k.name.Key)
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

func formatDots(live []causal.Sibling) []string {
	dots := make([]string, len(live))
	for i := range live {
		dots[i] = formatDot(live[i].Dot)
	}
	return dots
}

// keyInspection is one node's object and hint for a key. On the wire, the JSON header is followed by the encoded
// object and then the hint's object, both without their values.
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
	seen.object = object
	seen.addChecksums(object)

	hint, err := e.store.ReadHint(ctx, k)
	if err != nil || hint == nil {
		return seen, err
	}
	seen.hinted = hint.Object
	seen.addChecksums(hint.Object)
	seen.Hint = &request.HintState{Targets: hint.Targets, Noted: hint.Noted, Age: max(0, e.store.Clock.Time().Sub(hint.Since.Time()))}
	return seen, nil
}

// copyFor returns the object that a node in the given role contributes to a read.
func (i *keyInspection) copyFor(role request.Role) *causal.Object {
	if role == request.Primary {
		return i.object
	}
	return i.hinted
}

// addChecksums records the SHA-256 of each of the object's values in i.Sums.
func (i *keyInspection) addChecksums(o *causal.Object) {
	if o == nil {
		return
	}
	if i.Sums == nil {
		i.Sums = make(map[string][]byte)
	}
	for _, s := range o.Siblings {
		sum := sha256.Sum256(s.Value)
		i.Sums[formatDot(s.Dot)] = sum[:]
	}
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
		body = seen.object.Strip().Append(body)
	}
	seen.ObjectBytes = len(body)
	if seen.hinted != nil {
		body = seen.hinted.Strip().Append(body)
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
