package workload

import (
	"context"
	"fmt"
	"strings"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/replication/request"
)

// Dump returns the state of every key on each of its primaries, for checker.Converged. It sends the requests to nodes
// in round-robin order.
func (w *World) Dump(ctx context.Context, o Options, nodes []Node) []checker.Dump {
	o.EnsureDefaults()
	dumps := DumpKeys(ctx, o.Bucket, o.AllKeys(), nodes)
	for i := range dumps {
		dumps[i].IsLinearizable = o.Linearizable
	}
	return dumps
}

// DumpKeys is like World.Dump, for the given keys. It does not know whether their bucket is linearizable.
func DumpKeys(ctx context.Context, bucket string, keys []string, nodes []Node) (list []checker.Dump) {
	for i, key := range keys {
		n := nodes[i%len(nodes)]
		e, err := n.Process().Explain(ctx, bucket, key)
		if err != nil {
			list = append(list, checker.Dump{Bucket: bucket, Key: key, Node: n.Name(), Err: err.Error()})
		}
		list = append(list, primaryDumps(bucket, key, e)...)
	}
	return list
}

func primaryDumps(bucket, key string, e request.Explanation) (list []checker.Dump) {
	for _, r := range e.Replicas {
		if r.Role != request.Primary {
			continue
		}
		d := checker.Dump{Bucket: bucket, Key: key, Node: r.Name, State: formatReplicaState(r), Entries: len(r.Context), Pins: r.Pins}
		d.Actors, d.Twin = countActors(r)
		for _, s := range r.Siblings {
			d.ValueBytes += s.Size
		}
		if r.Result != request.ResultOK {
			d.Err = fmt.Sprintf("%s %s", r.Result, r.Detail)
		}
		list = append(list, d)
	}
	return list
}

// formatReplicaState returns the canonical encoding for checker.Dump.State.
func formatReplicaState(r request.ReplicaState) string {
	if r.Digest == "" {
		return ""
	}
	var b strings.Builder
	b.WriteString(r.Digest)
	for _, s := range r.Siblings {
		fmt.Fprintf(&b, " %s@%s/%d", s.Dot, s.Stamp, s.Size)
		if s.Tombstone {
			b.WriteString("x")
		}
	}
	fmt.Fprintf(&b, " %v", r.Context)
	return b.String()
}

// countActors returns the number of distinct actors among a replica's siblings. hasDuplicate is set if a sibling
// without an expiry time is hidden from reads, which suggests that a put or delete was applied twice.
func countActors(r request.ReplicaState) (count int, hasDuplicate bool) {
	actors := make(map[string]bool)
	for _, s := range r.Siblings {
		actor, _, _ := strings.Cut(s.Dot, ":")
		actors[actor] = true
		hasDuplicate = hasDuplicate || !s.Shown && s.Expires.IsZero()
	}
	return len(actors), hasDuplicate
}
