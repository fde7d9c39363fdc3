package admin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Limits for one call of Verify. On reaching one, the call returns a cursor from which to resume.
const (
	maxVerifyKeys     = 1 << 14
	maxVerifyDuration = 2 * time.Second
	maxDifferingKeys  = 256
)

// Replicas differ briefly during a write, so a key is compared several times before it is reported.
const (
	maxVerifyAttempts = 4
	verifyRetryDelay  = 50 * time.Millisecond
)

// verifyHealthGrace is how long Verify retries an unreachable replica after the failure detector has marked it up or
// down. After that, the replica is left out of the comparison. Failure detection usually settles within a second.
const verifyHealthGrace = time.Second

// Verify compares the replicas of a partition key by key, starting after the cursor opts.After. It reads the stored
// objects instead of relying on the Merkle trees. It returns request.ErrBadValue for an invalid partition or cursor,
// and request.ErrNotReady if the layout changes meanwhile or fewer than two replicas respond.
func (op *Operator) Verify(ctx context.Context, opts request.VerifyOptions) (request.Verification, error) {
	end, err := op.opts.Gate.Begin(ctx)
	if err != nil {
		return request.Verification{}, err
	}
	defer end()
	v := &verifier{op: op, opts: opts, state: op.opts.Agent.ClusterState(), result: request.Verification{Partition: opts.Partition}}
	if int(opts.Partition) >= v.state.Partitions {
		return v.result, fmt.Errorf("%w: partition %d is out of range; there are %d, numbered from 0", request.ErrBadValue, opts.Partition, v.state.Partitions)
	}
	after, err := decodeKeyCursor(opts.After)
	if err != nil {
		return v.result, err
	}
	began := op.opts.Clock.Now()
	v.deadline = began.Add(maxVerifyDuration)
	v.prevKey = after
	for _, id := range v.state.Primaries(opts.Partition) {
		v.openCursor(ctx, id, after)
	}
	v.result.Replicas = len(v.replicas)
	if v.result.Replicas < 2 && len(v.state.Primaries(opts.Partition)) > 1 {
		return v.result, fmt.Errorf("%w: only %d replicas of partition %d responded, and at least two are needed for a comparison; unreachable: %q",
			request.ErrNotReady, v.result.Replicas, opts.Partition, v.result.Away)
	}
	err = v.compareKeys(ctx)
	v.result.Took = op.opts.Clock.Now().Sub(began)
	return v.result, err
}

// verifier holds the state of one call of Verify.
type verifier struct {
	op       *Operator
	opts     request.VerifyOptions
	state    *ring.State
	deadline time.Time
	replicas []ring.NodeID
	cursors  []*streaming.Cursor // cursors[i] iterates over the key digests of replicas[i]
	prevKey  storage.Key         // the last key whose digests have been compared across the replicas
	result   request.Verification
}

// openCursor reads a replica's first page of key digests, or excludes the replica from the comparison if it is
// unreachable. A replica that was only just marked up or down is retried, because nodes on a busy machine are sometimes
// unresponsive for a moment.
func (v *verifier) openCursor(ctx context.Context, id ring.NodeID, after storage.Key) {
	cursor := &streaming.Cursor{After: after, Read: func(after storage.Key) (streaming.Page, error) { return v.readDigests(ctx, id, after) }}
	for !v.op.opts.Health.Up(id) || cursor.Load() != nil {
		fresh := v.op.opts.Clock.Now().Sub(v.op.opts.Health.Node(id).ChangedAt) < verifyHealthGrace
		if !fresh || clock.Sleep(ctx, v.op.opts.Clock, verifyRetryDelay) != nil {
			v.result.Away = append(v.result.Away, v.state.NameOf(id))
			return
		}
	}
	v.replicas = append(v.replicas, id)
	v.cursors = append(v.cursors, cursor)
}

// readDigests reads one page of key digests from a replica.
func (v *verifier) readDigests(ctx context.Context, of ring.NodeID, after storage.Key) (streaming.Page, error) {
	page, err := v.op.opts.Rebalancer.ReadPage(ctx, of, &streaming.Request{Partition: v.opts.Partition, After: after, Digests: true})
	if err != nil {
		err = fmt.Errorf("%w: %s: %w", request.ErrNotReady, v.state.NameOf(of), err)
	}
	return page, err
}

// compareKeys merges the replicas' keys in ring order and compares their digests.
func (v *verifier) compareKeys(ctx context.Context) error {
	seen := 0
	for at, err := range streaming.Compare(v.cursors...) {
		if err != nil {
			return err
		}
		if b, listed := v.state.Bucket(at.Key.Bucket); listed && (v.opts.Bucket == "" || v.opts.Bucket == b.Name) {
			v.result.Keys++
			if !allEqual(at.Digests) {
				if err := v.recheckKey(ctx, at.Key); err != nil {
					return err
				}
			}
		}
		v.prevKey = at.Key
		if seen++; seen >= maxVerifyKeys || len(v.result.Differing) >= maxDifferingKeys || v.op.opts.Clock.Now().After(v.deadline) {
			v.result.Next = encodeKeyCursor(at.Key)
			return nil
		}
	}
	return nil
}

func allEqual(digests []causal.Digest) bool {
	return !slices.ContainsFunc(digests, func(digest causal.Digest) bool { return digest != digests[0] })
}

// recheckKey compares the replicas again for a key whose digests differed, repairs the key if requested, and reports it
// if the digests still differ.
func (v *verifier) recheckKey(ctx context.Context, key storage.Key) error {
	var digests map[string]string
	for attempt := range maxVerifyAttempts {
		if attempt > 0 {
			if err := clock.Sleep(ctx, v.op.opts.Clock, verifyRetryDelay); err != nil {
				return err
			}
		}
		found, same := v.readKeyDigests(ctx, key)
		if digests = found; same {
			if attempt > 1 && v.opts.Repair {
				v.result.Repaired++
			}
			return nil
		}
		if attempt > 0 && v.opts.Repair { // a read from all replicas triggers read repair
			// This read only serves to trigger read repair. Its result is ignored, because the next attempt compares
			// the replicas' digests again.
			_, _ = v.op.opts.Get(ctx, key.Bucket, key.Key, request.ReadOptions{R: request.All})
		}
	}
	v.result.Differing = append(v.result.Differing, request.DifferingKey{Bucket: key.Bucket, Key: key.Key, Digests: digests})
	return nil
}

// readKeyDigests returns each compared replica's current digest of a key, and whether they all match.
func (v *verifier) readKeyDigests(ctx context.Context, key storage.Key) (byNode map[string]string, same bool) {
	byNode = make(map[string]string, len(v.replicas))
	same = true
	digests := make([]causal.Digest, len(v.replicas))
	for i, id := range v.replicas {
		page, err := v.readDigests(ctx, id, v.prevKey)
		text := ""
		if at := slices.IndexFunc(page.Rows, func(r streaming.Row) bool { return r.Key == key }); at >= 0 {
			digests[i] = page.Rows[at].Digest
			text = fmt.Sprintf("%x", digests[i][:8])
		}
		if err != nil {
			text = "no response: " + err.Error()
			same = false
		}
		byNode[v.state.NameOf(id)] = text
	}
	return byNode, same && allEqual(digests)
}

// encodeKeyCursor encodes a key as a cursor, for the client to resume from.
func encodeKeyCursor(k storage.Key) string {
	raw, err := json.Marshal([2][]byte{[]byte(k.Bucket), []byte(k.Key)})
	if err != nil {
		return "" // unreachable: byte slices always marshal
	}
	return base64.RawURLEncoding.EncodeToString(raw)
}

func decodeKeyCursor(text string) (storage.Key, error) {
	if text == "" {
		return storage.Key{}, nil
	}
	var parts [2][]byte
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = json.Unmarshal(raw, &parts)
	}
	if err != nil || len(parts[0]) == 0 || len(parts[1]) == 0 || len(parts[0]) > 255 || len(parts[1]) > 1024 {
		return storage.Key{}, fmt.Errorf("%w: invalid cursor %.40q", request.ErrBadValue, text)
	}
	return storage.Key{Bucket: string(parts[0]), Key: string(parts[1])}, nil
}
