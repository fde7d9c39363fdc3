package gossip

import (
	"net"
	"net/netip"
	"slices"

	"github.com/hengedb/henge/ring"
)

// At reports whether this process listens at addr, and whether another known process does. The address may contain a
// host name. If it matches no known gossip address, At pings it to see whether this process responds, and may block
// until the ping times out.
func (g *Gossip) At(addr string) (self, other bool) {
	skip := g.skippedAddrs()
	for _, at := range g.resolveSeed(g.ctx, addr) {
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

// CanResolve reports whether the host of a gossip address is an IP address, or a name that has one.
func (g *Gossip) CanResolve(addr string) bool {
	return slices.ContainsFunc(g.resolveSeed(g.ctx, addr), func(at string) bool { return ipOf(at).IsValid() })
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
