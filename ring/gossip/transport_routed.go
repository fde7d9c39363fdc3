package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// routedTransport wraps memberlist's network transport to apply Options.Routes and to override the advertised address.
type routedTransport struct {
	*memberlist.NetTransport
	routes    map[string]string
	advertise netip.Addr // if zero, memberlist chooses
}

var _ memberlist.NodeAwareTransport = (*routedTransport)(nil)

// maxBindAttempts limits the attempts to listen on port 0. The system picks a free TCP port, whose UDP port may be in use.
const maxBindAttempts = 10

// newRoutedTransport listens on the address in c. It fails early if there is no address to advertise, because
// memberlist would report that error but leak the listeners.
func newRoutedTransport(c *memberlist.Config, routes map[string]string, advertise netip.Addr) (*routedTransport, error) {
	config := &memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger}
	t, err := memberlist.NewNetTransport(config)
	for attempt := 1; err != nil && c.BindPort == 0 && attempt < maxBindAttempts; attempt++ {
		t, err = memberlist.NewNetTransport(config)
	}
	if err != nil {
		return nil, err
	}

	r := &routedTransport{t, routes, advertise}
	if _, _, err := r.FinalAdvertiseAddr("", 0); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: name an address at which other nodes can reach this machine", err), t.Shutdown())
	}
	return r, nil
}

// FinalAdvertiseAddr returns the address to advertise to other nodes.
func (r *routedTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if r.advertise.IsValid() {
		return r.advertise.AsSlice(), r.GetAutoBindPort(), nil
	}
	return r.NetTransport.FinalAdvertiseAddr(ip, port)
}

func (r *routedTransport) route(addr string) string {
	if via, found := r.routes[addr]; found {
		return via
	}
	return addr
}

// WriteTo sends a packet to addr, or to the address that Options.Routes substitutes for it.
func (r *routedTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	return r.NetTransport.WriteTo(b, r.route(addr))
}

// WriteToAddress sends a packet to the given address, or to the address that Options.Routes substitutes for it.
func (r *routedTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	a.Addr = r.route(a.Addr)
	return r.NetTransport.WriteToAddress(b, a)
}

// DialTimeout connects to addr, or to the address that Options.Routes substitutes for it.
func (r *routedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return r.NetTransport.DialTimeout(r.route(addr), timeout)
}

// DialAddressTimeout connects to the given address, or to the address that Options.Routes substitutes for it.
func (r *routedTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	a.Addr = r.route(a.Addr)
	return r.NetTransport.DialAddressTimeout(a, timeout)
}
