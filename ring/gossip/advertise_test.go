package gossip

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// testHost is a machine whose first network has the default route.
type testHost struct {
	networks []string // its addresses, with the length of their prefix
	running  string   // the address that accepts connections
}

func (h testHost) localAddrs() (local []netip.Addr, err error) {
	for _, network := range h.networks {
		local = append(local, netip.MustParsePrefix(network).Addr())
	}
	return local, nil
}

func (h testHost) sourceAddr(_ context.Context, protocol, addr string) netip.Addr {
	ip := ipOf(addr)
	i := slices.IndexFunc(h.networks, func(network string) bool { return netip.MustParsePrefix(network).Contains(ip) })
	source := netip.MustParsePrefix(h.networks[max(0, i)]).Addr()
	if !ip.IsGlobalUnicast() || ip == source || protocol == "tcp" && addr != h.running {
		return netip.Addr{}
	}
	return source
}

// The node h1 advertises the address that it shares with its peers, and waits only if it has no evidence yet.
func TestAdvertiseAddr_SeveralNetworks(t *testing.T) {
	const proxy, shared, shared6 = "172.20.0.2", "10.1.0.1", "fd00::1"
	const both, peer, obsolete = proxy + " " + shared, "10.1.0.2:7422", "10.9.0.2:7422"
	for name, tc := range map[string]struct {
		networks       []string      // by default, one for each of the three addresses above
		h1, h2         string        // the addresses of the two seeds
		h2Delay        time.Duration // until h2 is in DNS
		lookupDelay    time.Duration
		known, running string
		want           string
		wantWait       time.Duration
	}{
		"starts last":                {h1: both, h2: "10.1.0.2", want: shared},
		"starts first":               {h1: both, h2: "10.1.0.2", h2Delay: 3 * time.Second, want: shared, wantWait: 3 * time.Second},
		"first name server is down":  {h2: "10.1.0.2", lookupDelay: 6 * time.Second, want: shared, wantWait: 6 * time.Second},
		"new subnets, starts last":   {h2: "10.1.0.2", known: obsolete, want: shared},
		"new subnets, starts first":  {h2: "10.1.0.2", h2Delay: time.Second, known: obsolete, want: shared, wantWait: time.Second},
		"own name has one address":   {h1: shared, want: shared},
		"own name is dual-stack":     {h1: shared6 + " " + shared, want: shared},
		"only address is public":     {networks: []string{"203.0.113.1/24"}, want: "203.0.113.1"},
		"no DNS, a peer is running":  {h1: proxy, known: peer, running: peer, want: shared},
		"no DNS, no peer is running": {known: peer, want: shared, wantWait: advertiseTimeout},
		"no evidence":                {h1: both, wantWait: advertiseTimeout},
		"seeds on this machine":      {h1: both, h2: "127.0.0.1"},
		"most seeds decide":          {h2: "172.20.0.3 10.1.0.2 10.1.0.3", want: shared},
		"IPv4 wins over more IPv6":   {h2: "fd00::2 fd00::3 10.1.0.2", want: shared},
		"only IPv6":                  {h2: "fd00::2", want: shared6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := testHost{networks: tc.networks, running: tc.running}
				if host.networks == nil {
					host.networks = []string{proxy + "/16", shared + "/24", shared6 + "/64"}
				}
				dns := &testDNS{delay: tc.lookupDelay}
				dns.set("h1", strings.Fields(tc.h1)...)
				time.AfterFunc(tc.h2Delay, func() { dns.set("h2", strings.Fields(tc.h2)...) })
				time.Sleep(time.Nanosecond) // so that no lookup coincides with that change

				o := Options{Seeds: []string{"h1:7422", "h2:7422"}, Known: func() []string { return strings.Fields(tc.known) }, lookup: dns.lookup}
				o.EnsureDefaults()
				g := &Gossip{opts: o, log: o.Logger, resolver: newResolver(o.lookup)}
				defer g.resolver.close()

				began := time.Now()
				want, _ := netip.ParseAddr(tc.want) // zero leaves the choice to memberlist
				if got := g.advertiseAddr(t.Context(), host); got != want || time.Since(began) != tc.wantWait {
					t.Errorf("chose %v after %v, want %v after %v", got, time.Since(began), want, tc.wantWait)
				}
			})
		})
	}
}

func TestAdvertiseAddr_IgnoresLoopbackAndNames(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:1", "[::1]:1", "n1.example:1"} {
		if own := (systemNetwork{}).sourceAddr(t.Context(), "udp", addr); own.IsGlobalUnicast() {
			t.Errorf("source address for %s is %v", addr, own)
		}
	}
}

// The caller's context ends a start that waits for DNS.
func TestOpen_Canceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		dns := &testDNS{delay: time.Hour}

		began := time.Now()
		_, err := Open(ctx, Options{Self: testPeer(1), Bind: "h1:7422", lookup: dns.lookup})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}
