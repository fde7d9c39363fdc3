package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/internal/syserr"
	"github.com/hengedb/henge/ring"
)

// Options configure a Gossip. Self and Bind are required.
type Options struct {
	Self   ring.Peer                                  // this process's metadata; the gossip address is filled in
	Bind   string                                     // host:port to listen on
	Seeds  []string                                   // host:port of nodes to join; a host name expands to all its addresses
	Known  func() []string                            // returns peer addresses that were persisted before a restart; may be nil
	Rejoin time.Duration                              // interval between attempts to reach missing nodes; 0 means 5 s
	Local  bool                                       // tune for a single machine: failures are detected in about 2 s instead of 10
	Sleep  func(context.Context, time.Duration) error // nil uses the system clock
	Rand   func() uint64                              // must be safe for concurrent use; nil uses math/rand
	Logger *slog.Logger                               // nil discards logs

	Guard     Guard                // nil if the cluster has no secret
	Transport memberlist.Transport // nil uses UDP and TCP on Bind
	// Routes maps a peer's address to the address to dial instead, so that tests can put a proxy between nodes. It is
	// ignored if Transport is set.
	Routes map[string]string

	lookup lookupFunc // nil uses net.DefaultResolver
}

// defaultRejoinInterval is short enough for the cluster to merge within seconds after a partition heals, and long
// enough that 1,000 nodes do not flood an address that is no longer in use.
const defaultRejoinInterval = 5 * time.Second

// EnsureDefaults sets the optional fields that are zero to their defaults.
func (o *Options) EnsureDefaults() {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Rejoin = cmp.Or(o.Rejoin, defaultRejoinInterval)
	if o.Known == nil {
		o.Known = func() []string { return nil }
	}
	if o.Sleep == nil {
		o.Sleep = sleep
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	if o.lookup == nil {
		o.lookup = net.DefaultResolver.LookupIPAddr
	}
}

// Validate reports every field that is missing or out of range.
func (o *Options) Validate() error {
	var errs []error
	if o.Self.ID == 0 {
		errs = append(errs, errors.New("gossip.Options: Self has no id"))
	}
	if o.Bind == "" {
		errs = append(errs, errors.New("gossip.Options: Bind is not set"))
	}
	if o.Rejoin < time.Millisecond {
		errs = append(errs, fmt.Errorf("gossip.Options: Rejoin is %v, want a millisecond or more", o.Rejoin))
	}
	return errors.Join(errs...)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx) // nil unless ctx is done
}

const (
	// leaveTimeout limits how long Close waits for the leave broadcast.
	leaveTimeout = 500 * time.Millisecond
	// dialTimeout limits the time spent on one unresponsive address.
	dialTimeout = 2 * time.Second
	// updateTimeout limits how long we wait for memberlist to broadcast this process's new metadata. Memberlist keeps
	// gossiping the update after the timeout.
	updateTimeout = time.Second
	// maxNotifyDelay limits the pause between two notifications of subscribers, which is otherwise 2 ms per member.
	maxNotifyDelay = 250 * time.Millisecond
	// gossipLabel makes memberlist ignore other applications that use the same ports.
	gossipLabel = "henge"
)

// ErrClosed is returned by Close if the Gossip is already closed.
var ErrClosed = errors.New("gossip is closed")

// Gossip is one process's participation in the gossip protocol. It is safe for concurrent use.
type Gossip struct {
	opts     Options
	list     *memberlist.Memberlist
	log      *slog.Logger
	addr     string
	resolver *resolver

	malformed atomic.Int64
	self      atomic.Pointer[ring.Peer]
	changed   chan struct{} // signals that the list of live peers has changed
	announce  chan struct{} // signals that this process's metadata has changed and must be gossiped

	mu          sync.Mutex // guards the fields below
	subscribers []func()
	members     map[string]member // by member name
	seenAddrs   map[string]bool   // gossip addresses of current and former members; at most maxSeenAddrs
	seedAliases map[string]bool   // see findAliases
	progress    seedProgress
	peerFilter

	closed atomic.Bool
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// member is our copy of a live process's record. Memberlist modifies its own under a lock that it does not expose.
type member struct {
	addr            string
	peer            ring.Peer // ID is 0 if the metadata could not be decoded
	awaitingCluster bool      // the peer has no cluster ID yet and was first seen before we had one, so it counts as part of our cluster
}

// Open listens on o.Bind and starts looking for other nodes in the background, retrying unreachable seeds indefinitely.
// It fails if Bind is invalid or in use, or if Self does not fit in the gossip metadata.
//
// If Bind names no host and the machine has several addresses, Open may wait half a minute for a seed's name to resolve,
// because the route to the seeds shows which address to advertise. It fails if ctx ends during that wait.
func Open(ctx context.Context, o Options) (*Gossip, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}

	g := &Gossip{
		opts: o, log: o.Logger, changed: make(chan struct{}, 1), announce: make(chan struct{}, 1),
		members: make(map[string]member), seenAddrs: make(map[string]bool),
		progress: seedProgress{responded: make(map[string]bool), untried: withoutAddr(o.Seeds, o.Bind)},
		cluster:  o.Self.Cluster, seeds: withoutAddr(o.Seeds, o.Bind),
		foreign: make(map[string]foreignAddr), deadSince: make(map[string]time.Time),
	}
	g.self.Store(&o.Self)
	if err := checkMetaSize(o.Self); err != nil {
		return nil, err
	}

	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.resolver = newResolver(o.lookup)
	if err := g.startMemberlist(ctx); err != nil {
		g.cancel()
		g.resolver.close()
		return nil, err
	}

	g.tasks.Go(func() { g.runOnSignal(g.changed, g.notifySubscribers) })
	g.tasks.Go(func() { g.runOnSignal(g.announce, g.broadcastMeta) })
	g.tasks.Go(g.rejoinLoop)
	return g, nil
}

// checkMetaSize verifies that self fits in the metadata, including the cluster ID that it will have later.
func checkMetaSize(self ring.Peer) error {
	if self.Cluster == "" {
		self.Cluster = strings.Repeat("0", 2*clusterBytes)
	}
	if _, err := encodeMeta(self); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

func (g *Gossip) startMemberlist(ctx context.Context) error {
	config, err := g.memberlistConfig(ctx)
	if err != nil {
		return err
	}
	g.list, err = memberlist.Create(config)
	if err != nil {
		err = errors.Join(err, config.Transport.Shutdown())
		return fmt.Errorf("gossip address %s: %w", g.opts.Bind, g.listenError(err))
	}
	local := g.list.LocalNode()
	g.addr = net.JoinHostPort(local.Addr.String(), strconv.Itoa(int(local.Port)))
	return nil
}

func (g *Gossip) memberlistConfig(ctx context.Context) (*memberlist.Config, error) {
	host, portText, err := net.SplitHostPort(g.opts.Bind)
	if err != nil {
		return nil, fmt.Errorf("gossip address %q: want host:port", g.opts.Bind)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("gossip address %q: %q is not a port", g.opts.Bind, portText)
	}
	ips, err := g.resolver.resolve(ctx, cmp.Or(host, net.IPv4zero.String()), lookupTimeout)
	if err != nil {
		return nil, fmt.Errorf("gossip address %q: %w", g.opts.Bind, err)
	}

	c := memberlist.DefaultLANConfig()
	if g.opts.Local {
		c.ProbeInterval = 500 * time.Millisecond
		c.ProbeTimeout = 200 * time.Millisecond
		c.SuspicionMult = 2
		c.GossipInterval = 100 * time.Millisecond
	}

	c.Name = g.memberName()
	c.Label = gossipLabel
	c.BindAddr = ips[0]
	c.BindPort = int(port)
	c.AdvertisePort = int(port)
	wildcard := net.ParseIP(ips[0]).IsUnspecified()
	if wildcard {
		c.BindAddr = net.IPv4zero.String() // memberlist picks an address to advertise only if bound to 0.0.0.0, which also accepts IPv6
	}

	c.TCPTimeout = dialTimeout
	c.DNSConfigPath = ""
	c.EnableCompression = false // packets consist of random IDs and hashes, and each compression clears a 64 KiB table
	c.Delegate = delegate{g}
	c.Events = delegate{g}
	c.Alive = delegate{g}
	c.Merge = delegate{g}
	c.Logger = log.New(&logAdapter{log: g.log}, "", 0)

	// Incoming traffic passes through the network transport, then the guard, then the checks.
	c.Transport = g.opts.Transport
	if c.Transport == nil {
		var advertise netip.Addr
		if wildcard {
			advertise = g.advertiseAddr(ctx, systemNetwork{})
			if err := context.Cause(ctx); err != nil {
				return nil, fmt.Errorf("choose the address to advertise: %w", err)
			}
		}
		c.Transport, err = newRoutedTransport(c, g.opts.Routes, advertise)
		if err != nil {
			return nil, fmt.Errorf("gossip address %s: %w", g.opts.Bind, g.listenError(err))
		}
	}
	if g.opts.Guard != nil {
		c.Transport = newSecureTransport(c.Transport, g)
		c.UDPBufferSize -= len(g.opts.Guard.Seal(nil)) // leave space for the encryption overhead
	}
	c.Transport = newCheckedTransport(c.Transport, g.log)
	return c, nil
}

// memberName returns this process's name in memberlist, which differs on every start.
func (g *Gossip) memberName() string { return memberNameOf(g.opts.Self) }

func memberNameOf(p ring.Peer) string { return fmt.Sprintf("%s-%016x", p.ID, p.Nonce) }

// listenError recovers the underlying error after memberlist failed to start, by trying to listen again. Memberlist
// does not wrap the error, so callers could not otherwise detect that the port is in use.
func (g *Gossip) listenError(err error) error {
	if g.opts.Transport != nil {
		return err
	}
	var config net.ListenConfig
	tcp, lerr := config.Listen(g.ctx, "tcp", g.opts.Bind)
	if lerr != nil {
		return syserr.Normalize(lerr)
	}
	udp, lerr := config.ListenPacket(g.ctx, "udp", g.opts.Bind)
	if lerr != nil {
		return errors.Join(syserr.Normalize(lerr), tcp.Close())
	}
	return errors.Join(err, udp.Close(), tcp.Close())
}

// Addr returns the advertised gossip address as host:port.
func (g *Gossip) Addr() string { return g.addr }

// Peers returns the live processes of this cluster, including this one, sorted by ID and nonce. Two processes with the
// same ID are both listed. A joining node is omitted until it has this cluster's state, because its seeds may belong to
// another cluster.
func (g *Gossip) Peers() []ring.Peer {
	g.mu.Lock()
	peers := make([]ring.Peer, 0, len(g.members))
	for _, m := range g.members {
		if m.peer.ID != 0 && g.inClusterLocked(m) {
			peers = append(peers, m.peer)
		}
	}
	g.mu.Unlock()
	slices.SortFunc(peers, func(a, b ring.Peer) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Nonce, b.Nonce))
	})
	return peers
}

// Subscribe registers f to be called after Peers changes. f runs on a goroutine that Close waits for, and must return
// quickly.
func (g *Gossip) Subscribe(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.subscribers = append(g.subscribers, f)
}

// Announce replaces this process's metadata, except for its gossip address, and propagates it asynchronously. Metadata
// that is too large is logged as an error and not sent.
func (g *Gossip) Announce(self ring.Peer) {
	if _, err := encodeMeta(self); err != nil {
		g.log.Error("cannot gossip this node's new metadata", slog.String("error", err.Error()))
		return
	}
	g.mu.Lock()
	g.cluster = cmp.Or(self.Cluster, g.cluster)
	g.mu.Unlock()
	g.self.Store(&self)
	trySignal(g.announce)
}

// Close broadcasts that this process is leaving, waits up to half a second for that, and shuts down. It may also wait a
// few seconds for dials in progress. Memberlist's own goroutines exit shortly after it returns. A second call returns
// ErrClosed.
func (g *Gossip) Close() error {
	if g.closed.Swap(true) {
		return ErrClosed
	}
	g.cancel()
	g.tasks.Wait()
	g.resolver.close()
	if err := g.list.Leave(leaveTimeout); err != nil {
		g.log.Info("cannot notify other nodes of shutdown", slog.String("error", err.Error()))
	}
	return g.list.Shutdown()
}

// runOnSignal calls f each time flag is signalled, until Close.
func (g *Gossip) runOnSignal(flag <-chan struct{}, f func()) {
	for {
		select {
		case <-flag:
			f()
		case <-g.ctx.Done():
			return
		}
	}
}

func (g *Gossip) notifySubscribers() {
	g.mu.Lock()
	subscribers := slices.Clone(g.subscribers)
	count := len(g.members)
	g.mu.Unlock()
	for _, f := range subscribers {
		f()
	}
	// Subscribers go through all peers, so a large cluster batches its changes. Only Close interrupts the sleep.
	_ = sleep(g.ctx, min(time.Duration(count)*2*time.Millisecond, maxNotifyDelay))
}

// broadcastMeta makes memberlist gossip this process's current metadata.
func (g *Gossip) broadcastMeta() {
	if err := g.list.UpdateNode(updateTimeout); err != nil && g.ctx.Err() == nil {
		g.log.Debug("gossip metadata broadcast is slow", slog.String("error", err.Error()))
	}
}

// trySignal sends on a channel of capacity one without blocking, so that pending signals coalesce.
func trySignal(flag chan struct{}) {
	select {
	case flag <- struct{}{}:
	default:
	}
}
