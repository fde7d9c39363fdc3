package workload

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// Node is a cluster member as seen by clients. It persists across restarts.
type Node interface {
	Name() string
	// Serving reports whether clients should send requests to the node, that is, it is not known to be down.
	Serving() bool
	// Side returns the number of serving nodes on this node's side of the network partition, or 0 if that is not well
	// defined.
	Side() int
	// Process returns the node's current incarnation.
	Process() Process
}

// Process is one incarnation of a node. A request is never redirected to a later incarnation.
type Process interface {
	Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error)
	Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error)
	Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error)
	Explain(ctx context.Context, bucket, key string) (request.Explanation, error)
	// Alive reports whether the process's responses still reach clients.
	Alive() bool
}

// World is the state shared by all clients of a run.
type World struct {
	Nodes   []Node
	History *history.Recorder
	Began   time.Time                     // start of the run; history times are relative to it
	Limit   time.Duration                 // request timeout
	Rand    func(process int) *rand.Rand  // returns a client's private random source
	Saw     func(event string, times int) // counts rare events, to measure a test's coverage
	Logger  *slog.Logger
}

// Now returns the time since the start of the run.
func (w *World) Now() time.Duration { return time.Since(w.Began) }

func (w *World) countEventIf(occurred bool, event string) {
	if occurred {
		w.Saw(event, 1)
	}
}

// Serve runs the clients until the context named stop is done, then waits for their in-flight operations. The
// operations themselves use ctx.
func (w *World) Serve(ctx, stop context.Context, o Options) error {
	o.EnsureDefaults()
	causalKeys, blindKeys := o.keysByKind()
	replicas, err := w.lookUpPrimaries(ctx, o.Bucket, blindKeys)
	if err != nil {
		return err
	}
	var clients sync.WaitGroup
	for i := range o.Clients {
		c := w.NewClient(o.First+i, o.Bucket, fmt.Sprintf("s%d", o.First+i))
		c.minValueSize = o.Size
		c.isLinearizable = o.Linearizable
		clients.Go(func() {
			for c.sleepThinkTime(stop, o.Pause) {
				if o.Linearizable {
					c.runLinearizableOp(ctx, o, causalKeys)
				} else {
					c.runRandomOp(ctx, o, causalKeys, blindKeys, replicas)
				}
			}
		})
	}
	clients.Wait()
	return nil
}

// lookUpPrimaries returns the primaries of each key, to which writes without a causal context are sent. The result is
// not refreshed, so runs with layout changes must disable such writes with Options.Careful.
func (w *World) lookUpPrimaries(ctx context.Context, bucket string, keys []string) (map[string][]string, error) {
	replicas := make(map[string][]string)
	for _, key := range keys {
		e, err := w.Nodes[0].Process().Explain(ctx, bucket, key)
		if err != nil {
			return nil, fmt.Errorf("look up replicas of %s/%s: %w", bucket, key, err)
		}
		for _, p := range e.Preference {
			if p.Role == request.Primary {
				replicas[key] = append(replicas[key], p.Name)
			}
		}
	}
	return replicas, nil
}

// Limits for the reads in ReadAll.
const (
	finalReadTimeout     = 10 * time.Second
	maxFinalReadAttempts = 5
)

// ReadAll reads every key with R=all in the given session, rotating through nodes and retrying failures. Pass
// history.Final as the session of the final reads.
func (w *World) ReadAll(ctx context.Context, o Options, session string, nodes []Node) {
	o.EnsureDefaults()
	c := w.NewClient(o.First+o.Clients, o.Bucket, session)
	c.isLinearizable = o.Linearizable
	for i, key := range o.AllKeys() {
		for try := range maxFinalReadAttempts {
			n := nodes[(i+try)%len(nodes)]
			if c.Get(ctx, n, key, request.ReadOptions{R: request.All, Timeout: finalReadTimeout}) {
				break
			}
			sleep(ctx, time.Second)
		}
	}
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}

// Remote implements Process with an HTTP client.
type Remote struct{ *client.Client }

var _ Process = Remote{}

// Alive always returns true, because a response that arrived over HTTP is valid even if the process died afterwards.
func (Remote) Alive() bool { return true }

// Get reads a key.
func (r Remote) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	return r.Bucket(bucket).Get(ctx, key, o)
}

// Put writes a key.
func (r Remote) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return r.Bucket(bucket).Put(ctx, key, value, o)
}

// Delete deletes a key.
func (r Remote) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return r.Bucket(bucket).Delete(ctx, key, o)
}
