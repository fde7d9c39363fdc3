package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"
)

// lookupTimeout limits a DNS lookup. By default, the system's resolver waits five seconds for a name server before it
// tries the next one, and does so again for each search domain.
const lookupTimeout = time.Minute

// lookupFunc has the signature of net.Resolver.LookupIPAddr, which unlike LookupHost returns as soon as ctx is canceled.
type lookupFunc func(ctx context.Context, host string) ([]net.IPAddr, error)

// resolver runs DNS lookups in the background, at most one per host. A lookup outlives a caller that stops waiting,
// because a new one would begin at the first name server again, and never get past it if that one is down.
type resolver struct {
	ctx    context.Context // ends all lookups
	cancel context.CancelFunc
	lookup lookupFunc
	tasks  sync.WaitGroup

	mu    sync.Mutex // guards hosts and their fields, and orders the start of a task with close
	hosts map[string]*hostRecord
}

// hostRecord is the result of a host's latest completed lookup.
type hostRecord struct {
	ips      []net.IPAddr
	err      error
	inFlight chan struct{} // closed when the current lookup ends; nil if there is none
}

var errLookupPending = errors.New("no name server has responded yet")

func newResolver(lookup lookupFunc) *resolver {
	ctx, cancel := context.WithCancel(context.Background())
	return &resolver{ctx: ctx, cancel: cancel, lookup: lookup, hosts: make(map[string]*hostRecord)}
}

// close ends the lookups in flight, and prevents new ones.
func (r *resolver) close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.tasks.Wait()
}

// resolve returns the addresses of a host. If its lookup takes longer than maxWait, it returns the result of the previous
// one. An IP address resolves to itself.
func (r *resolver) resolve(ctx context.Context, host string, maxWait time.Duration) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}

	select {
	case <-r.startLookup(host):
	case <-time.After(maxWait):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	record := r.hosts[host]
	ips := make([]string, len(record.ips))
	for i, ip := range record.ips {
		ips[i] = ip.String()
	}
	return ips, record.err
}

// startLookup looks up a host unless a lookup is in flight, and returns hostRecord.inFlight.
func (r *resolver) startLookup(host string) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hosts[host] == nil {
		r.hosts[host] = &hostRecord{err: fmt.Errorf("lookup %s: %w", host, errLookupPending)}
	}
	record := r.hosts[host]
	if record.inFlight != nil || r.ctx.Err() != nil {
		return record.inFlight
	}

	record.inFlight = make(chan struct{})
	r.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
		defer cancel()
		ips, err := r.lookup(ctx, host)

		r.mu.Lock()
		defer r.mu.Unlock()
		close(record.inFlight)
		*record = hostRecord{ips: ips, err: err}
	})
	return record.inFlight
}

// resolveSeeds returns the result of resolveSeed for each seed. It waits for them in parallel, so that an unresponsive
// name server costs one dialTimeout in total.
func (g *Gossip) resolveSeeds(ctx context.Context) [][]string {
	addrs := make([][]string, len(g.opts.Seeds))
	var wg sync.WaitGroup
	for i, seed := range g.opts.Seeds {
		wg.Go(func() { addrs[i] = g.resolveSeed(ctx, seed) })
	}
	wg.Wait()
	return addrs
}

// resolveSeed returns a seed's IP addresses with their port, so that it can be matched against members. A seed that
// cannot be resolved is returned as it is, and joinAddr reports it.
func (g *Gossip) resolveSeed(ctx context.Context, seed string) []string {
	host, port, err := net.SplitHostPort(seed)
	if err != nil { // the seed address has no port, so use this process's gossip port
		host = strings.Trim(seed, "[]")
		_, port, _ = net.SplitHostPort(cmp.Or(g.addr, g.opts.Bind))
	}

	ips, err := g.resolver.resolve(ctx, host, dialTimeout)
	if err != nil {
		g.log.Debug("cannot resolve seed", slog.String("seed", seed), slog.String("error", err.Error()))
		return []string{seed}
	}
	for i, ip := range ips {
		ips[i] = net.JoinHostPort(ip, port)
	}
	return ips
}

// ipOf returns the IP address in host:port, or the zero Addr if the host is a name.
func ipOf(addr string) netip.Addr {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.Addr{}
	}
	return parsed.Addr().Unmap()
}
