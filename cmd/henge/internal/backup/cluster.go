package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// Keys gives access to the keys and the change feed of one bucket.
type Keys interface {
	kv.Bucket
	Policy(ctx context.Context) (string, error)
	MergeWith(ctx context.Context, key string, o request.WriteOptions, edits ...request.Edit) (request.Receipt, error)
	Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult
	Changes(ctx context.Context, o request.ChangeOptions) iter.Seq2[request.Event, error]
}

// Node is a client connection to a node, through which a backup reads the members' status and the buckets' keys.
type Node interface {
	View(ctx context.Context) (request.View, error)
	Keys(bucket string) Keys
}

// Cluster is the source of a backup or the target of a restore. Most methods are those of client.Client.
type Cluster interface {
	Node
	Settings(ctx context.Context) (wire.Settings, error)
	Buckets(ctx context.Context) ([]wire.Bucket, error)
	BucketProperties(ctx context.Context, name string) (wire.Bucket, error)
	CreateBucket(ctx context.Context, name string, change wire.BucketChange) (wire.Bucket, error)
	SetBucket(ctx context.Context, name string, change wire.BucketChange) (wire.Bucket, error)
	Indexes(ctx context.Context, bucket string) ([]request.Index, error)
	CreateIndexAtLevel(ctx context.Context, bucket, name string, level int, fields ...string) (request.Index, error)
	ExportTokens(ctx context.Context) ([]wire.TokenRecord, error)
	ImportToken(ctx context.Context, record wire.TokenRecord) (wire.ImportedToken, error)
	RecordBackup(ctx context.Context, began time.Time) error
	// WithMember calls the given function with a direct connection to member m. It fails if a direct connection is
	// impossible, for example because the cluster is behind a proxy.
	WithMember(m request.MemberStatus, use func(Node) error) error
}

const (
	// viewCacheAge is how long a node caches its view (the status of all members), and so how stale the view's
	// timestamp can be.
	viewCacheAge = time.Second
	// maxClockSamples limits the number of members whose clocks are read. A clock is read by requesting the member's
	// view of the cluster, which fans out to all nodes.
	maxClockSamples = 5
	// clockSampleTimeout bounds reading the members' clocks. It allows for a member that, before it responds, waits for
	// the status of an unresponsive peer.
	clockSampleTimeout = 3 * time.Second
	// catchUpTimeout bounds each wait of a backup for nodes that are behind, with their cluster state or with writes.
	catchUpTimeout = 30 * time.Second
)

// clusterView is the status of all members, as one node reported it when a backup or restore began.
type clusterView struct {
	request.View
	offset time.Duration // the responding node's clock minus ours
}

func fetchView(ctx context.Context, n Node) (clusterView, error) {
	sent := time.Now()
	view, err := n.View(ctx)
	if err != nil {
		return clusterView{}, err
	}
	if len(view.Nodes) == 0 || view.Nodes[0].Status == nil {
		return clusterView{}, errors.New("the node returned a cluster view without its own status")
	}
	v := clusterView{View: view, offset: time.Until(view.At.Round(0))}
	if v.offset <= 0 && view.At.Round(0).Sub(sent) >= -viewCacheAge {
		v.offset = 0 // the node's clock matches the local clock within the measurement error
	}
	return v, nil
}

func (v clusterView) status() *request.Status { return v.Nodes[0].Status }

// replicas returns the number of replicas that each key has.
func (v clusterView) replicas() int {
	return max(1, min(v.status().Replicas, len(v.status().Members)))
}

func (v clusterView) majority() int { return v.replicas()/2 + 1 }

func (v clusterView) isUp(m request.MemberStatus) bool {
	return slices.ContainsFunc(v.Nodes, func(n request.NodeView) bool { return n.ID == m.ID && n.Status != nil })
}

// otherLiveMembers returns the members that are up, except the one that has reported the view.
func (v clusterView) otherLiveMembers() []request.MemberStatus {
	return slices.DeleteFunc(slices.Clone(v.status().Members), func(m request.MemberStatus) bool {
		return m.ID == v.status().Node || !v.isUp(m)
	})
}

func (v clusterView) downNodes() (names []string) {
	for _, n := range v.Nodes {
		if n.Status == nil {
			names = append(names, n.Name)
		}
	}
	return names
}

// lacksChangeLogs reports whether so many nodes are down that the others' change logs may lack an acknowledged write. That
// depends on the members rather than on each partition's replicas, because the records may belong to an earlier layout. A
// full backup needs only a majority of each partition.
func (v clusterView) lacksChangeLogs() bool { return len(v.downNodes()) > v.replicas()-v.majority() }

// hasFallbacks reports whether a write can be acknowledged by members that are not its key's primaries.
func (v clusterView) hasFallbacks() bool { return len(v.status().Members) > v.replicas() }

func (v clusterView) newestStateVersion() (version uint64) {
	for _, n := range v.Nodes {
		if n.Status != nil && n.Status.Document.Era == v.status().Document.Era {
			version = max(version, n.Status.Document.Version)
		}
	}
	return version
}

// awaitCurrentState returns a view once its node has the newest cluster state, because an older state could omit a recently
// created bucket.
func awaitCurrentState(ctx context.Context, c Cluster) (clusterView, error) {
	start := time.Now()
	v, err := fetchView(ctx, c)
	if err != nil {
		return v, err
	}

	// Fix the target once, or a stream of changes to the cluster state would keep the node behind.
	wantVersion := v.newestStateVersion()
	for err == nil && v.status().Document.Version < wantVersion {
		if time.Since(start) > catchUpTimeout {
			return v, exit.With(exit.Unavailable, fmt.Errorf("node %s has an outdated cluster state; choose another with --url", v.Nodes[0].Name))
		}
		v, err = fetchNextView(ctx, c)
	}
	return v, err
}

// fetchNextView returns a view that was collected after the call began.
func fetchNextView(ctx context.Context, c Cluster) (clusterView, error) {
	if err := clock.Sleep(ctx, clock.System{}, viewCacheAge); err != nil {
		return clusterView{}, err
	}
	return fetchView(ctx, c)
}

// clusterClock estimates cluster time, the median of the members' wall clocks. It is sampled once and then advances by
// the local monotonic clock.
type clusterClock struct {
	local       time.Time
	offset      time.Duration
	unconfirmed bool // only one of several members' clocks could be read
}

// start returns the cluster time at which the members' clocks were sampled.
func (c clusterClock) start() time.Time { return c.local.Add(c.offset).UTC() }

// latestStart returns the cluster time at which the members' clocks were sampled. If only one member's clock could be
// read, that clock may be slow, so it returns the local time of the sample if that is later.
func (c clusterClock) latestStart() time.Time {
	if c.unconfirmed {
		return later(c.start(), c.local.UTC())
	}
	return c.start()
}

func (c clusterClock) elapsed() time.Duration { return time.Since(c.local) }

func (c clusterClock) now() time.Time { return c.start().Add(c.elapsed()).Truncate(time.Millisecond) }

// readClusterClock takes the median of the members' wall clocks, as the nodes do for expiry, so that one wrong clock
// has no effect. Members that cannot be reached directly are left out.
func readClusterClock(ctx context.Context, c Cluster, v clusterView) clusterClock {
	ctx, cancel := context.WithTimeout(ctx, clockSampleTimeout)
	defer cancel()

	others := v.otherLiveMembers()
	offsets := []time.Duration{v.offset}
	var mu sync.Mutex // guards offsets
	var wg sync.WaitGroup
	for _, m := range others[:min(len(others), maxClockSamples-1)] {
		wg.Go(func() {
			var sample clusterView
			err := c.WithMember(m, func(n Node) (err error) {
				sample, err = fetchView(ctx, n)
				return err
			})
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				offsets = append(offsets, sample.offset)
			}
		})
	}
	wg.Wait()

	unconfirmed := len(offsets) == 1 && len(v.status().Members) > 1
	if len(offsets)%2 == 0 {
		offsets = append(offsets, 0) // the local clock breaks the tie between an even number of samples
	}
	slices.Sort(offsets)
	return clusterClock{local: time.Now(), offset: offsets[len(offsets)/2], unconfirmed: unconfirmed}
}
