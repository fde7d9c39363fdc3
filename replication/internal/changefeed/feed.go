package changefeed

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is what a Feed needs from the rest of the node.
type Cluster interface {
	background.Node
	// SendRequest calls Feed.Handle on another node, which first catches up with this node's cluster state.
	SendRequest(ctx context.Context, to ring.NodeID, body []byte) ([]byte, error)
	// WaitInstalled waits until the store has installed the current cluster state.
	WaitInstalled(ctx context.Context) error
	// Pull fetches another node's cluster state.
	Pull(ctx context.Context, from ring.NodeID) error
	// Read reads a key with the bucket's read quorum.
	Read(ctx context.Context, key storage.Key, values bool) (*causal.Object, error)
	// ReadQuorum reads a key from a majority of its replicas, whatever the bucket's read quorum is.
	ReadQuorum(ctx context.Context, key storage.Key, values bool) (*causal.Object, error)
	// Get reads a key as a client would.
	Get(ctx context.Context, key storage.Key, o request.ReadOptions) (request.Value, error)
	// ReadAt reads one node's copy of a key.
	ReadAt(ctx context.Context, at ring.NodeID, key storage.Key, values bool) (*causal.Object, error)
	// Value converts an object to the form that clients see.
	Value(key storage.Key, o *causal.Object) request.Value
	// Time returns the cluster time, in Unix milliseconds.
	Time() int64
	// Leaving reports whether this node is shutting down.
	Leaving() bool
	// ToleratesUnresponsive reports whether every acknowledged write to a bucket is still on a responsive member when
	// the given number of members is unresponsive.
	ToleratesUnresponsive(bucket string, unresponsive int) bool
	// Scan lists a bucket. It may omit values larger than MaxSharedValueBytes.
	Scan(ctx context.Context, bucket string, o request.ScanOptions) iter.Seq2[request.Entry, error]
}

// Options configure a Feed. All fields are required.
type Options struct {
	Self      ring.NodeID
	Store     *storage.Store
	Cluster   Cluster
	Lifecycle *background.Lifecycle // owns the goroutines that tail the logs
	Clock     clock.Clock
	Logger    *slog.Logger
}

const (
	// maxConsumers bounds the consumers per node, because each may hold a connection for days.
	maxConsumers = 1000
	// truncateInterval is how often expired records are deleted from the local change logs.
	truncateInterval = time.Minute
)

// Feed serves this node's change feed consumers, and serves its change logs to other nodes.
type Feed struct {
	*background.Worker // truncates the local change logs
	opts               Options

	resets     atomic.Int64
	readBudget *admission.MemoryBudget // bounds the memory for values while changed keys are read for all consumers, or a bucket is listed

	mu        sync.Mutex // guards the fields below
	consumers int
	streams   map[streamKey]*stream
}

// streamKey identifies a stream, the set of goroutines that tail a bucket's change logs. Consumers with equal keys
// share one.
type streamKey struct {
	bucket    string
	logNumber uint64
	values    bool
	renewals  bool
	expiries  bool // logNumber identifies the bucket's expiry log
}

// New returns a Feed. Start starts its worker, and Close stops it and ends all subscriptions. The goroutines that tail
// the logs exit soon afterwards; the node's lifecycle waits for them.
func New(opts Options) *Feed {
	f := &Feed{opts: opts, readBudget: admission.NewMemoryBudget(readBudgetBytes, nil), streams: make(map[streamKey]*stream)}
	f.Worker = background.NewWorker(background.WorkerOptions{Name: "changes", Clock: opts.Clock, Logger: opts.Logger, Work: func(background.Event) (time.Duration, error) {
		return truncateInterval, opts.Store.Changes.Truncate(f.Context())
	}})
	return f
}

// Stats are the metrics of a Feed.
type Stats struct {
	Consumers int   `metric:"feed_consumers" help:"Change feed consumers connected to this node."`
	Resets    int64 `metric:"feed_resets_total" help:"Change feed resets: a consumer had to list all keys again because changes that it missed were no longer logged."`
}

// Stats returns the current metrics.
func (f *Feed) Stats() Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return Stats{Consumers: f.consumers, Resets: f.resets.Load()}
}

// Lags returns, for each bucket with consumers, how far this node is behind in reading the change logs of the
// responsive members.
func (f *Feed) Lags() map[string]time.Duration {
	now := f.opts.Clock.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	lags := make(map[string]time.Duration)
	for key, s := range f.streams {
		lags[key.bucket] = max(lags[key.bucket], s.maxLag(now))
	}
	return lags
}

func (f *Feed) isUp(id ring.NodeID) bool { return id == f.opts.Self || f.opts.Cluster.Up(id) }

// addConsumer registers a change feed consumer, and returns the shared stream that tails the members' change logs for
// it.
func (f *Feed) addConsumer(key streamKey) (*stream, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.IsClosed() {
		return nil, request.ErrClosed
	}
	if f.consumers >= maxConsumers {
		return nil, fmt.Errorf("%w: this node already has %d change feed consumers; use one feed with a prefix for many keys, or another node", request.ErrOverload, f.consumers)
	}
	f.consumers++
	return f.acquireStreamLocked(key), nil
}

// switchStream moves a consumer to another stream, the set of goroutines that tail a bucket's change logs. It is needed
// when the bucket gets a new change log.
func (f *Feed) switchStream(from *stream, key streamKey) *stream {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.releaseStreamLocked(from)
	return f.acquireStreamLocked(key)
}

func (f *Feed) removeConsumer(s *stream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.consumers--
	f.releaseStreamLocked(s)
}

func (f *Feed) acquireStreamLocked(key streamKey) *stream {
	s := f.streams[key]
	if s == nil {
		s = newStream(f, key)
		f.streams[key] = s
	}
	s.consumers++
	return s
}

func (f *Feed) releaseStreamLocked(s *stream) {
	s.consumers--
	if s.consumers == 0 {
		s.cancel()
		delete(f.streams, s.key)
	}
}
