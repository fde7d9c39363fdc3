package gossip

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A machine with several addresses waits up to advertiseTimeout for the name of a seed to resolve. Containers that start
// together appear in DNS within that time.
const (
	advertiseTimeout       = 30 * time.Second
	advertiseRetryInterval = 500 * time.Millisecond
)

// hostNetwork is the part of the machine's network stack that advertiseAddr queries.
type hostNetwork interface {
	// localAddrs returns the machine's global unicast addresses, private or not.
	localAddrs() ([]netip.Addr, error)
	// sourceAddr returns the local address of a connection to another machine, or the zero Addr if there can be none. Over
	// "udp" it only consults the routing table, whereas over "tcp" the other machine must respond.
	sourceAddr(ctx context.Context, protocol, addr string) netip.Addr
}

// advertiseAddr chooses the address to advertise when listening on all interfaces. It cannot be changed later. The zero
// Addr leaves the choice to memberlist, which prefers the interface of the default route and then the largest private
// network, although other nodes may reach neither.
func (g *Gossip) advertiseAddr(ctx context.Context, host hostNetwork) netip.Addr {
	local, err := host.localAddrs()
	if err != nil { // a sandbox may deny this, and the routes usually suffice
		g.log.Debug("cannot list this machine's addresses", slog.String("error", err.Error()))
	}
	if len(local) == 1 {
		return local[0]
	}

	deadline := time.Now().Add(advertiseTimeout)
	addr, canRetry := g.findAdvertiseAddr(ctx, host, local)
	if canRetry {
		g.log.Info("waiting for a seed to resolve, to choose the address to advertise", slog.Any("seeds", g.opts.Seeds), slog.Any("addresses", local))
	}
	for canRetry && time.Now().Before(deadline) {
		if sleep(ctx, advertiseRetryInterval) != nil {
			return netip.Addr{}
		}
		addr, canRetry = g.findAdvertiseAddr(ctx, host, local)
	}
	if canRetry {
		g.log.Warn("cannot tell which address other nodes can reach, because no seed resolves to another machine",
			slog.Any("addresses", local), slog.String("hint", "if they cannot reach this node, restart it, or put the right IP address in its gossip address"))
	}

	// Silent peers are the weakest evidence, because the default route also leads to an address that no longer exists.
	return cmp.Or(addr, sourceAddrTo(ctx, host, "udp", g.opts.Known()))
}

// findAdvertiseAddr returns the local address that other nodes can reach, or the zero Addr if there is no evidence.
// canRetry reports that an unresolved seed may still supply some.
func (g *Gossip) findAdvertiseAddr(ctx context.Context, host hostNetwork, local []netip.Addr) (addr netip.Addr, canRetry bool) {
	seeds := slices.Concat(g.resolveSeeds(ctx)...)
	if source := sourceAddrTo(ctx, host, "udp", seeds); source.IsValid() {
		return source, false
	}

	// A node that restarts while DNS is down need not wait if one of its peers is running.
	if len(seeds) > 0 {
		if source := sourceAddrTo(ctx, host, "tcp", g.sampleAddrs(g.opts.Known(), nil)); source.IsValid() {
			return source, false
		}
	}

	// If this machine is a seed, the other nodes dial the address to which its name resolves.
	listed := slices.DeleteFunc(slices.Clone(local), func(ip netip.Addr) bool {
		return !slices.ContainsFunc(seeds, func(seed string) bool { return ipOf(seed) == ip })
	})
	if slices.ContainsFunc(listed, netip.Addr.Is4) {
		listed = slices.DeleteFunc(listed, netip.Addr.Is6)
	}
	if len(listed) == 1 {
		return listed[0], false
	}

	return netip.Addr{}, slices.ContainsFunc(seeds, func(seed string) bool { return !ipOf(seed).IsValid() })
}

// sourceAddrTo returns the local address from which this machine reaches most of the given addresses, or the zero Addr.
// Like memberlist, it prefers IPv4, because some nodes may lack IPv6.
func sourceAddrTo(ctx context.Context, host hostNetwork, protocol string, addrs []string) netip.Addr {
	sources := make([]netip.Addr, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { sources[i] = host.sourceAddr(ctx, protocol, addr) })
	}
	wg.Wait()

	votes := make(map[netip.Addr]int)
	for _, source := range sources {
		if source.IsGlobalUnicast() {
			votes[source]++
		}
	}
	if len(votes) == 0 {
		return netip.Addr{}
	}
	return slices.MaxFunc(slices.Collect(maps.Keys(votes)), func(a, b netip.Addr) int {
		return cmp.Or(cmp.Compare(b.BitLen(), a.BitLen()), cmp.Compare(votes[a], votes[b]), a.Compare(b))
	})
}

// systemNetwork is the hostNetwork of the operating system.
type systemNetwork struct{}

func (systemNetwork) localAddrs() (local []netip.Addr, err error) {
	addrs, err := net.InterfaceAddrs()
	for _, addr := range addrs {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			local = append(local, prefix.Addr())
		}
	}
	return local, err
}

func (systemNetwork) sourceAddr(ctx context.Context, protocol, addr string) netip.Addr {
	if !ipOf(addr).IsValid() {
		return netip.Addr{}
	}
	c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, protocol, addr)
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close() //nolint:errcheck // nothing was sent

	source := ipOf(c.LocalAddr().String())
	if source == ipOf(addr) {
		return netip.Addr{} // a peer on this machine does not reveal which of our addresses other machines can reach
	}
	return source
}
