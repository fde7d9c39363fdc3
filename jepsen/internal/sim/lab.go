package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/ring"
)

// Options configures a Lab. The zero value is five nodes with a replication factor of three.
type Options struct {
	Nodes    int           // default 5
	Replicas int           // default 3
	Spares   int           // extra nodes, which stay off until a layout change adds them
	Seed     uint64        // determines all random choices
	Detect   time.Duration // minimum time to detect a failed node; default 5 s
	GC       GCOptions     // pace of tombstone garbage collection and anti-entropy
	Skew     time.Duration // maximum clock offset, chosen at random at each node start
	Logger   *slog.Logger  // receives the nodes' logs; nil discards them

	// HoldLevel is the initial value of the setting hold_level. The cluster stays at that format level, as during a
	// rolling upgrade, until the setting is changed.
	HoldLevel int

	// CrashIngestions, if positive, lets nodes crash while they ingest an sstable. They do so in the first 28 seconds,
	// in which the cluster forms, and for this long afterwards.
	CrashIngestions time.Duration

	Partitions int // default: the minimum for all nodes, including the spares
	Zones      int // number of zones, which are assigned to the nodes in turn; 0 leaves them without a zone
	// DiskBytes is the size that each disk reports, which FaultFull requires. If it is 0, disks report no size, and
	// nodes do not monitor their free space.
	DiskBytes uint64

	// AutoManage opens the nodes with henge.Options.AutoManage, and a RemoveAfter of one minute. A spare joins when you
	// start it, and a node that has stopped is restarted with its applications. InjectFaults then sometimes loses a machine
	// with its disk, and with it the writes that no other node has stored.
	AutoManage bool
	// InterruptWrites makes InjectFaults also pause the application before some of its writes, and kill its process just
	// before or after others. Faults at random times rarely hit the few milliseconds between two writes. It applies to
	// the buckets of the nodes, not to those of an HTTP client.
	InterruptWrites bool
	// KeepGoing makes TestSeeds continue after a seed has failed, and report how many did.
	KeepGoing bool
}

// EnsureDefaults sets unset fields to their defaults.
func (o *Options) EnsureDefaults() {
	o.Nodes, o.Replicas = cmp.Or(o.Nodes, 5), cmp.Or(o.Replicas, 3)
	o.Partitions = cmp.Or(o.Partitions, minPartitions(o.Nodes+o.Spares))
	o.Detect = cmp.Or(o.Detect, 5*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Validate returns an error that lists all invalid options.
func (o *Options) Validate() error {
	var errs []error
	if o.Nodes < 1 || o.Spares < 0 || o.Nodes+o.Spares > 128 {
		errs = append(errs, fmt.Errorf("%d nodes and %d spares: want at least 1 node and at most 128 in total", o.Nodes, o.Spares))
	}
	if o.HoldLevel != 0 && (o.HoldLevel < ring.MinLevel || o.HoldLevel > ring.Level) {
		errs = append(errs, fmt.Errorf("hold level %d: want 0, or %d to %d", o.HoldLevel, ring.MinLevel, ring.Level))
	}
	if o.Replicas < 1 {
		errs = append(errs, fmt.Errorf("replicas %d: want at least 1", o.Replicas))
	}
	if o.Detect < 0 || o.Skew < 0 {
		errs = append(errs, fmt.Errorf("detect %v, skew %v: neither may be negative", o.Detect, o.Skew))
	}
	return errors.Join(errs...)
}

// Lab is a running simulated cluster with fault injection. It must be used inside a testing/synctest bubble, and closed
// before the bubble ends.
type Lab struct {
	Net       *Network
	Table     *Table
	History   *history.Recorder
	Sometimes *Sometimes

	opts      Options
	openedAt  time.Time
	nodes     []*Node
	changeSem chan struct{} // semaphore that serializes layout changes
	replicas  atomic.Int64  // see ReplicationFactor; 0 until the first layout change
	ctx       context.Context
	cancel    context.CancelFunc // stops applications, and layout changes in progress

	writeFaults writeFaults

	mu            sync.Mutex // guards the next six fields
	linksDegraded bool       // a link is lossy or too slow, so availability is not checked
	degradedUntil time.Time  // when linksDegraded was last cleared
	followed      ring.Name  // the cluster state from which followLayout took the members
	steps         []executedStep
	voted         map[string]bool   // the members that have been seen to vote
	hintSeries    []evidence.Series // pending hints over time, by node
	background    sync.WaitGroup    // background goroutines, including shutdowns of killed processes
	apps          sync.WaitGroup    // the goroutines of StartApp
	errMu         sync.Mutex        // guards asyncErrs
	asyncErrs     []error

	changesMu   sync.Mutex
	changesDone []chan struct{} // one for each requested layout change, closed when it has ended
}

// bootstrapTimeout limits the virtual time that a cluster may take to form.
const bootstrapTimeout = 15 * time.Second

// Open starts the nodes, beginning with n1, and returns when all of them are serving.
func Open(ctx context.Context, o Options) (*Lab, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("lab options: %w", err)
	}
	l := &Lab{Net: NewNetwork(o.Seed), History: &history.Recorder{}, Sometimes: &Sometimes{}, opts: o, openedAt: time.Now(), changeSem: make(chan struct{}, 1)}
	l.ctx, l.cancel = context.WithCancel(ctx)
	l.voted = make(map[string]bool)
	l.Table = NewTable(l.Net, o.Seed, o.Detect)
	l.Table.setMaxLevel(o.HoldLevel)
	for i := range o.Nodes + o.Spares {
		l.nodes = append(l.nodes, newNode(l, i))
	}
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	for _, n := range l.nodes[:o.Nodes] {
		if err := n.Start(ctx); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	for _, n := range l.nodes[:o.Nodes] {
		if err := n.AwaitReady(ctx); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	if err := l.holdFormatLevel(ctx); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Nodes returns all nodes in the order n1, n2, and so on, including stopped nodes and those that have not joined the
// cluster yet.
func (l *Lab) Nodes() []*Node { return l.nodes }

// Members returns the nodes that currently belong to the cluster, including stopped ones.
func (l *Lab) Members() []*Node {
	if l.opts.AutoManage {
		l.followLayout()
	}
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n *Node) bool { return !n.isMember() })
}

// Node returns the node with the given name, or nil if there is none.
func (l *Lab) Node(name string) *Node {
	for _, n := range l.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

// Names returns the names of all nodes.
func (l *Lab) Names() []string {
	list := make([]string, len(l.nodes))
	for i, n := range l.nodes {
		list[i] = n.name
	}
	return list
}

// Now returns the virtual time since the lab was opened.
func (l *Lab) Now() time.Duration { return time.Since(l.openedAt) }

// Close stops the applications and all nodes, and waits for background work. It returns any errors that occurred in the
// background, and one for each network fault that named an unknown host or cut no link.
func (l *Lab) Close() error {
	l.cancel()
	appErr := l.awaitApps()
	for _, n := range l.nodes {
		n.stop()
	}
	l.background.Wait()

	l.errMu.Lock()
	defer l.errMu.Unlock()
	return errors.Join(append(l.asyncErrs, appErr, l.Net.checkFaults(l.Names()))...)
}

// settleTime is how long two nodes must have been connected before a run expects them to cooperate. Stalled data may
// take maxRetransmitDelay to flow again, and an unresponsive node is probed up to once a second.
const settleTime = maxRetransmitDelay + 3*time.Second

// Side returns the size of n's side of a network partition: the number of serving nodes, including n, that have been
// connected to n for long enough to have recovered. It returns 0 if availability cannot be expected, because those
// nodes are not fully connected, links are lossy or slower than checker.MaxLinkDelay, or n itself is impaired.
func (l *Lab) Side(n *Node) int {
	l.mu.Lock()
	degraded := l.linksDegraded || time.Since(l.degradedUntil) < settleTime
	l.mu.Unlock()
	if degraded || !n.Serving() || n.isImpaired() {
		return 0
	}
	var side []*Node
	for _, other := range l.nodes {
		if other == n || (other.hasServedFor(settleTime) && l.isLinkSettled(n, other) && !other.isImpaired()) {
			side = append(side, other)
		}
	}
	for i, a := range side {
		for _, b := range side[i+1:] {
			if !l.isLinkSettled(a, b) {
				return 0
			}
		}
	}
	return len(side)
}

func (l *Lab) isLinkSettled(a, b *Node) bool {
	since, ok := l.Net.Good(a.name, b.name)
	return ok && time.Since(since) >= settleTime
}
