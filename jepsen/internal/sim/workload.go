package sim

import (
	"context"
	"math/rand/v2"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/replication/request"
)

// Workload configures the clients that run during faults. The zero value is six clients on eight keys.
type Workload = workload.Options

// Serve runs the workload until the context named stop is done, and waits for the operations in flight. The operations
// themselves use ctx.
func (l *Lab) Serve(ctx, stop context.Context, w Workload) error {
	return l.workloadWorld().Serve(ctx, stop, w)
}

// ReadAll reads every key of the workload from all replicas, rotating through the members, and records the reads under
// session. Use history.Final for the final reads of a run.
func (l *Lab) ReadAll(ctx context.Context, w Workload, session string) {
	l.workloadWorld().ReadAll(ctx, w, session, workloadNodes(l.Members()))
}

// Dump returns what each replica stores for each key of the workload.
func (l *Lab) Dump(ctx context.Context, w Workload) []checker.Dump {
	return l.workloadWorld().Dump(ctx, w, workloadNodes(l.Members()))
}

// DumpKeys returns what each replica stores for the given keys.
func (l *Lab) DumpKeys(ctx context.Context, bucket string, keys []string) []checker.Dump {
	return workload.DumpKeys(ctx, bucket, keys, workloadNodes(l.Members()))
}

// workloadWorld adapts the lab to package workload.
func (l *Lab) workloadWorld() *workload.World {
	return &workload.World{
		Nodes:   workloadNodes(l.nodes),
		History: l.History, Began: l.openedAt, Limit: request.DefaultTimeout, Saw: l.Sometimes.add, Logger: l.opts.Logger,
		Rand: func(process int) *rand.Rand {
			return rand.New(rand.NewPCG(l.opts.Seed, hashParts(hashString("client"), uint64(process))))
		},
	}
}

func workloadNodes(nodes []*Node) (list []workload.Node) {
	for _, n := range nodes {
		list = append(list, workloadNode{n})
	}
	return list
}

// workloadNode adapts a Node to workload.Node.
type workloadNode struct{ *Node }

var _ workload.Node = workloadNode{}

// Side implements workload.Node.
func (p workloadNode) Side() int { return p.lab.Side(p.Node) }

// Process implements workload.Node.
func (p workloadNode) Process() workload.Process { return workloadProcess{p.Node.Process(), p.Node} }

// workloadProcess adapts one incarnation of a node to workload.Process.
type workloadProcess struct {
	*henge.Node
	machine *Node
}

var _ workload.Process = workloadProcess{}

// Get implements workload.Process.
func (p workloadProcess) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	return p.Bucket(bucket).Get(ctx, key, o)
}

// Put implements workload.Process.
func (p workloadProcess) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return p.Bucket(bucket).Put(ctx, key, value, o)
}

// Delete implements workload.Process.
func (p workloadProcess) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return p.Bucket(bucket).Delete(ctx, key, o)
}

// Alive implements workload.Process.
func (p workloadProcess) Alive() bool { return p.machine.Alive(p.Node) }
