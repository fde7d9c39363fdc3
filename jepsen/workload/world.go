package workload

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// Node is one node as clients meet it.
type Node interface {
	Name() string
	// Serving reports whether clients ask it: it is not known to be dead.
	Serving() bool
	// Side is the number of serving nodes that hear each other around this one; 0 if that is
	// unclear.
	Side() int
	// Process is the process that runs there now.
	Process() Process
}

// Process is one run of a node. A request to it never goes to another run.
type Process interface {
	Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error)
	Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error)
	Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error)
	Explain(ctx context.Context, bucket, key string) (request.Explanation, error)
	// Alive reports whether clients hear its answers.
	Alive() bool
}

// World has all that clients share.
type World struct {
	Nodes   []Node
	History *history.Recorder
	Began   time.Time                     // of the run; histories count from here
	Limit   time.Duration                 // how long clients wait for an answer
	Rand    func(process int) *rand.Rand  // each client's own
	Saw     func(event string, times int) // counts what a set of runs must have met
	Logger  *slog.Logger
}

// Now is the time since the run began.
func (w *World) Now() time.Duration { return time.Since(w.Began) }

func (w *World) sawIf(occurred bool, event string) {
	if occurred {
		w.Saw(event, 1)
	}
}

// Serve runs clients until stop ends and waits for their last operations; ctx is the
// operations' own.
func (w *World) Serve(ctx, stop context.Context, o Options) error {
	o.EnsureDefaults()
	careful, careless := o.keys()
	replicas, err := w.replicas(ctx, o.Bucket, careless)
	if err != nil {
		return err
	}
	var clients sync.WaitGroup
	for i := range o.Clients {
		c := w.NewClient(o.First+i, o.Bucket, fmt.Sprintf("s%d", o.First+i))
		c.size = o.Size
		clients.Go(func() {
			for c.pause(stop, o.Pause) {
				c.act(ctx, o, careful, careless, replicas)
			}
		})
	}
	clients.Wait()
	return nil
}

// replicas asks which nodes keep each key. Where that changes during a run, all keys
// must be careful.
func (w *World) replicas(ctx context.Context, bucket string, keys []string) (map[string][]string, error) {
	replicas := make(map[string][]string)
	for _, key := range keys {
		e, err := w.Nodes[0].Process().Explain(ctx, bucket, key)
		if err != nil {
			return nil, fmt.Errorf("who keeps %s/%s: %w", bucket, key, err)
		}
		for _, p := range e.Preference {
			if p.Role == request.Primary {
				replicas[key] = append(replicas[key], p.Name)
			}
		}
	}
	return replicas, nil
}

// The reads at the end.
const (
	finalTimeout = 10 * time.Second
	finalTries   = 5
)

// ReadAll reads every key from all replicas, each through another of the nodes, in one
// session. The session history.Final is for the last one.
func (w *World) ReadAll(ctx context.Context, o Options, session string, nodes []Node) {
	o.EnsureDefaults()
	c := w.NewClient(o.First+o.Clients, o.Bucket, session)
	for i, key := range o.AllKeys() {
		for try := range finalTries {
			n := nodes[(i+try)%len(nodes)]
			if c.Get(ctx, n, key, request.ReadOptions{R: request.All, Timeout: finalTimeout}) {
				break
			}
			sleep(ctx, time.Second)
		}
	}
}

// sleep waits for d, or until ctx ends, which it reports as false.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}
