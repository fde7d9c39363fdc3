package gossip

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/hengedb/henge/ring"
)

// advertiseAddr chooses the address to advertise when listening on all interfaces: the source address of this machine's
// route to its seeds and known peers. It returns the zero Addr if there is no such route.
//
// Memberlist's own choice considers only the interfaces. Without a default route it picks the largest network, which
// may be a container bridge that other machines cannot reach.
func (g *Gossip) advertiseAddr() netip.Addr {
	sourceFor := func(addr string) netip.Addr { return sourceAddrFor(g.ctx, addr) }
	if local := mostCommonSourceAddr(sourceFor, slices.Concat(g.opts.Seeds, g.opts.Known())); local.IsValid() {
		return local // seeds and peers given as IP addresses sufficed to find our source address, so skip DNS lookups
	}
	return mostCommonSourceAddr(sourceFor, g.resolveSeeds(g.opts.Seeds))
}

// mostCommonSourceAddr returns the local IP address through which most of the given peer addresses are routed. Like
// memberlist, it prefers IPv4, because some nodes may lack IPv6.
func mostCommonSourceAddr(sourceFor func(addr string) netip.Addr, others []string) netip.Addr {
	votes := make(map[netip.Addr]int)
	for _, addr := range others {
		if local := sourceFor(addr); local.IsGlobalUnicast() {
			votes[local]++
		}
	}
	if len(votes) == 0 {
		return netip.Addr{}
	}
	return slices.MaxFunc(slices.Collect(maps.Keys(votes)), func(a, b netip.Addr) int {
		return cmp.Or(cmp.Compare(b.BitLen(), a.BitLen()), cmp.Compare(votes[a], votes[b]), a.Compare(b))
	})
}

// sourceAddrFor returns the local address that the kernel would use to reach addr, or the zero Addr. Connecting a UDP
// socket sends no packets.
func sourceAddrFor(ctx context.Context, addr string) netip.Addr {
	there, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.Addr{} // addr has a host name instead of an IP address
	}
	c, err := new(net.Dialer).DialContext(ctx, "udp", addr)
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close() //nolint:errcheck // nothing was sent
	here, err := netip.ParseAddrPort(c.LocalAddr().String())
	if err != nil || here.Addr() == there.Addr() {
		return netip.Addr{} // a peer on this machine does not reveal which of our addresses other machines can reach
	}
	return here.Addr()
}

// At reports whether this process listens at addr, and whether another known process does. The address may contain a
// host name. If it matches no known gossip address, At pings it to see whether this process responds, and may block
// until the ping times out.
func (g *Gossip) At(addr string) (self, other bool) {
	skip := g.skippedAddrs()
	for _, at := range g.resolveSeed(addr) {
		switch {
		case at == g.addr || isLoopbackAlias(at, g.addr):
			self = true
		case skip[at]:
			other = true
		default:
			self = self || g.pingSelf(at)
		}
	}
	return self, other
}

// isLoopbackAlias reports whether the first address is a loopback address with the same port as the second, which is
// this process's own gossip address and must not be loopback. Such an address probably refers to this process, because
// many systems resolve their own host name to loopback.
func isLoopbackAlias(at, self string) bool {
	a, err := netip.ParseAddrPort(at)
	if err != nil {
		return false // the address has a host name instead of an IP address
	}
	o, err := netip.ParseAddrPort(self)
	return err == nil && a.Addr().IsLoopback() && !o.Addr().IsLoopback() && a.Port() == o.Port()
}

// Ping reports whether a peer's process responds to a gossip ping over UDP. It may block until the ping times out.
func (g *Gossip) Ping(p ring.Peer) bool { return g.ping(memberNameOf(p), p.Gossip) }

// pingSelf reports whether an address leads to this process, which may have several interfaces or be behind NAT. A
// memberlist ping names its target, and only that process responds.
func (g *Gossip) pingSelf(at string) bool { return g.ping(g.memberName(), at) }

func (g *Gossip) ping(name, at string) bool {
	to, err := netip.ParseAddrPort(at)
	if err != nil {
		return false
	}
	_, err = g.list.Ping(name, net.UDPAddrFromAddrPort(to))
	return err == nil
}
