package features

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/storage/clock"
)

// Workload is the clients of one run. Call CreateBuckets and Start, inject the faults, and call AwaitLoad. Once the
// faults have ended call Stop, once the replicas have converged call Finish, and in any case call Close.
type Workload struct {
	Config
	*model.Recorder
	cluster       Cluster
	directClient  *client.Client
	proxiedClient *client.Client
	transport     *http.Transport // of the clients that set Options.HTTP
	plainClients  map[Node]*client.Client
	log           *slog.Logger

	ctx                   context.Context // ends with the run
	load                  context.Context // ends when clients stop sending requests
	recovered             context.Context // ends when all faults have ended
	cancel, markRecovered context.CancelFunc
	isClosed              bool

	features     []Feature
	startsAt     time.Duration // of the load
	quietPeriods []quietPeriod
	lastSession  atomic.Int64
	lastID       atomic.Int64
	actions      sync.WaitGroup // the clients' actions in flight
	tasks        sync.WaitGroup // the long-running clients, and the requests that the proxy holds

	// The state of single features.
	consumers     []*consumer
	indexTimes    indexTimes
	restorePoints []restorePoint
	nearMu        sync.Mutex // guards nearCaches during the load
	nearCaches    map[nearCacheKey]NearCache
	hasNewQuorums atomic.Bool // the defaults in Config.quorums no longer apply to the shared buckets

	hasRegisterBucket atomic.Bool // some node has acknowledged its creation
	expiryConsumers   []*expiryConsumer
}

const (
	// actionInterval is the average time between two client actions, or between two races.
	actionInterval = 120 * time.Millisecond
	// BurstLead is how long before a fault its victim receives a burst of requests. They are then in different phases
	// when the fault strikes, which would otherwise be rare, because a request takes about as long as this.
	BurstLead = 6 * time.Millisecond
	// RepairTimeout limits the time that the cluster may take to converge, or a client to finish, without faults.
	RepairTimeout = 6 * time.Minute
	// finalReadTimeout lets a read wait for all replicas.
	finalReadTimeout = 10 * time.Second
)

// New returns a workload that records its operations in r.
func New(ctx context.Context, c Config, cluster Cluster, r *model.Recorder, log *slog.Logger) (*Workload, error) {
	w := &Workload{Config: c, Recorder: r, cluster: cluster, log: log, nearCaches: make(map[nearCacheKey]NearCache)}
	if err := w.createClients(); err != nil {
		return nil, fmt.Errorf("create the HTTP clients: %w", err)
	}

	w.ctx, w.cancel = context.WithCancel(ctx)
	w.recovered, w.markRecovered = context.WithCancel(w.ctx)
	w.quietPeriods = c.drawQuietPeriods()
	w.features = slices.DeleteFunc(All(), func(f Feature) bool { return !c.Enabled[f.Name] })
	return w, nil
}

// CreateBuckets creates the buckets of the enabled features, and waits until every node has them.
func (w *Workload) CreateBuckets() error {
	first := w.cluster.Nodes()[0].Process()

	// A put would recreate a dropped bucket with another policy.
	createsBuckets := w.Enabled[WithAutoBuckets] && !w.Enabled["bucket drops"]
	err := first.ChangeSettings(w.ctx, wire.SettingsChange{AutoBuckets: &createsBuckets})
	for _, name := range []string{model.SiblingsBucket, model.LWWBucket, model.DocumentBucket, model.BasketBucket, model.CounterBucket, model.LockBucket, model.QuotaBucket} {
		if settings, isUsed := w.bucketSettings(name); isUsed && err == nil {
			_, err = first.CreateBucket(w.ctx, name, settings)
		}
	}

	w.pause(3 * time.Second)
	return err
}

// Start starts the clients, which send requests for Config.Length.
func (w *Workload) Start() {
	var stopLoad context.CancelFunc
	w.startsAt = w.Now()
	w.load, stopLoad = context.WithTimeout(w.ctx, w.Length)

	for _, f := range w.features {
		if f.run != nil {
			w.tasks.Go(func() { f.run(w, draw.NewRand(w.Seed, "run "+f.Name)) })
		}
	}
	if w.Enabled[WithBusyKeys] {
		w.actions.Go(w.keepKeysBusy)
	}
	w.actions.Go(func() {
		defer stopLoad()
		w.generateLoad()
	})
}

// AwaitLoad waits until the load has ended and its requests have completed.
func (w *Workload) AwaitLoad() { w.actions.Wait() }

// Stop tells the long-running clients that the faults have ended, and waits for them.
func (w *Workload) Stop() {
	w.markRecovered()
	w.tasks.Wait()
}

// Finish reads the final state of every key, from the cluster and from each feature's copy.
func (w *Workload) Finish() {
	r := draw.NewRand(w.Seed, "finish")
	for _, bucket := range w.CheckedBuckets() {
		w.readFinally(r, bucket, bucket, func(*model.Operation) {})
	}
	for _, f := range w.features {
		if f.finish != nil {
			f.finish(w, r)
		}
	}
}

// Close cancels the clients that are left, waits for them, and closes their connections. It may be called again.
func (w *Workload) Close() error {
	if w.isClosed {
		return nil
	}
	w.isClosed = true

	w.cancel()
	w.actions.Wait()
	w.tasks.Wait()

	for _, cache := range w.nearCaches {
		cache.Close()
	}

	err := errors.Join(w.directClient.Close(), w.proxiedClient.Close())
	for _, c := range w.plainClients {
		err = errors.Join(err, c.Close())
	}
	w.transport.CloseIdleConnections()
	return err
}

// CheckedBuckets returns the buckets whose final state the model checks.
func (w *Workload) CheckedBuckets() []string {
	buckets := slices.Clone(model.SharedBuckets)
	if w.Enabled["documents"] {
		buckets = append(buckets, model.DocumentBucket)
	}
	if w.Enabled["counters"] {
		buckets = append(buckets, model.CounterBucket)
	}
	if w.hasRegisterBucket.Load() {
		buckets = append(buckets, model.RegisterBucket)
	}
	return buckets
}

// readFinally reads every key of the bucket original from all replicas of the bucket source. It passes each operation
// to adjust.
func (w *Workload) readFinally(r *rand.Rand, source, original string, adjust func(*model.Operation)) {
	for _, key := range w.UsedKeys(original) {
		c := w.newSession(r, model.FinalRead, w.DrawNode(r), source, key)
		c.quorums = model.Quorums{R: henge.All, Strict: henge.On}
		if _, err := c.Get(w.ctx, key, henge.ReadOptions{Timeout: finalReadTimeout}); err != nil && !errors.Is(err, henge.ErrNotFound) {
			w.AddAnomaly("recovers", c.last, "the final read failed: %v", err)
		}

		c.last.Bucket, c.last.IsFinal = original, true
		adjust(c.last)
	}
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}

// pause waits for d, or until the run is canceled.
func (w *Workload) pause(d time.Duration) { sleep(w.ctx, d) }
