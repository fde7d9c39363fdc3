package lab

import (
	"context"
	"net"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// Network is an in-memory network with TCP-like connections. Each direction between two hosts is a separate link with
// its own faults. It blocks only on timers and condition variables, so it works under the virtual time of a
// testing/synctest bubble.
//
// Data written to a connection at one instant arrives together, after a delay that is a hash of the connection and the
// time of the write. The probability that two deliveries coincide is about one in a million, so each is fully processed
// before the next, and a seed reproduces the same run.
//
// It is safe for concurrent use.
type Network sim.Network

// NewNetwork returns an empty network.
func NewNetwork(seed uint64) *Network { return (*Network)(sim.NewNetwork(seed)) }

// Split partitions the network: it cuts all links between groups in both directions, and restores all links within each
// group. Hosts that are in no group keep their links. If it neither cuts nor restores a link, Lab.Close returns an error.
func (n *Network) Split(groups ...[]string) { (*sim.Network)(n).Split(groups...) }

// Heal restores all links and removes all added delay and loss.
func (n *Network) Heal() { (*sim.Network)(n).Heal() }

// Cut blocks the link from one host to another. Data sent over it is delayed until Mend. The opposite direction is not
// affected.
//
// If to has a port, as in "n1:7421", Cut acts like a firewall rule: it blocks only the connections that from opens to that
// port, in both directions. Gossip and all other connections between the two hosts keep working.
func (n *Network) Cut(from, to string) { (*sim.Network)(n).Cut(from, to) }

// Mend restores a link after Cut. Stalled data resumes after a retransmission delay, as in TCP.
func (n *Network) Mend(from, to string) { (*sim.Network)(n).Mend(from, to) }

// Slow adds delay to a link and sets its packet loss probability. Lost packets are retransmitted, so loss appears as
// additional delay. Zero values remove both faults.
func (n *Network) Slow(from, to string, delay time.Duration, loss float64) {
	(*sim.Network)(n).Slow(from, to, delay, loss)
}

// Reset immediately resets both ends of every connection between two hosts.
func (n *Network) Reset(a, b string) { (*sim.Network)(n).Reset(a, b) }

// SetDistance adds the given time to each round trip between two hosts. Unlike the delay of Slow, it outlasts Heal.
func (n *Network) SetDistance(a, b string, roundTrip time.Duration) {
	(*sim.Network)(n).SetDistance(a, b, roundTrip)
}

// SetBandwidth limits each direction between two hosts to the given bits per second, which their connections share.
// Zero removes the limit. Like the distance, it outlasts Heal.
func (n *Network) SetBandwidth(a, b string, bitsPerSecond int64) {
	(*sim.Network)(n).SetBandwidth(a, b, bitsPerSecond)
}

// Host creates the endpoint for a new process. Any earlier Host with that name must be dead.
func (n *Network) Host(name string) *Host { return (*Host)((*sim.Network)(n).Host(name)) }

// Host is the network endpoint of one process. A killed Host stays dead; a restarted process gets a new Host with the
// same name.
type Host sim.Host

// Dial connects to host:port, which takes one round trip. It blocks while either direction of the link is cut or the
// target machine is off, until ctx is done.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	return (*sim.Host)(h).Dial(ctx, address)
}

// NewClient returns a Go client that runs on h, and connects to URLs such as [Node.URL]. Like a client in production, it
// sends small requests as binary calls, which a client with its own HTTP transport never does. o.HTTP must be nil. Close
// the client before the test ends.
func (h *Host) NewClient(o client.Options) (*client.Client, error) {
	return (*sim.Host)(h).NewClient(o, func(wire.Frame) {})
}

// Listen opens a port. The host part of address must be the name of h.
func (h *Host) Listen(address string) (net.Listener, error) { return (*sim.Host)(h).Listen(address) }

// Kill simulates a process crash: connections are reset and listeners are closed. The machine stays up and refuses new
// connections.
func (h *Host) Kill() { (*sim.Host)(h).Kill() }

// PowerOff simulates a machine failure: peers receive no reset, and their packets get no response.
func (h *Host) PowerOff() { (*sim.Host)(h).PowerOff() }
