package tap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// Network is a set of network namespaces, one per node, connected by a software switch.
type Network struct {
	namespaces []*namespace
	netSwitch  *softSwitch
}

// maxNodes keeps node numbers within the last byte of an IPv4 address.
const maxNodes = 200

// New creates and connects one namespace for each node in table.
func New(table *link.Table) (*Network, error) {
	if table.Nodes() > maxNodes {
		return nil, fmt.Errorf("%d nodes requested, but at most %d are supported", table.Nodes(), maxNodes)
	}
	n := &Network{}
	var ports []*os.File
	for i := range table.Nodes() {
		space, err := newNamespace(nodeIP(i))
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.namespaces = append(n.namespaces, space)
		ports = append(ports, space.tap)
	}
	n.netSwitch = newSoftSwitch(table, ports)
	return n, nil
}

// Host returns the IP address of a node.
func (n *Network) Host(node int) string { return nodeIP(node).String() }

// Start starts cmd in a node's namespace.
func (n *Network) Start(node int, cmd *exec.Cmd) error {
	return n.namespaces[node].runInside(cmd.Start)
}

// Dial connects from inside a node's namespace. The node's own addresses are reached over loopback and are unaffected
// by link faults. addr must contain an IP address, because name resolution could move the dial to a thread outside the
// namespace.
func (n *Network) Dial(ctx context.Context, node int, network, addr string) (c net.Conn, err error) {
	err = n.namespaces[node].runInside(func() (err error) {
		c, err = (&net.Dialer{}).DialContext(ctx, network, addr)
		return err
	})
	return c, err
}

// Close closes the TAP devices and stops the switch. Each namespace is destroyed when its last process exits.
func (n *Network) Close() error {
	var errs []error
	for _, s := range slices.Backward(n.namespaces) {
		errs = append(errs, s.close())
	}
	if n.netSwitch != nil {
		n.netSwitch.close()
	}
	return errors.Join(errs...)
}

// nodeIP returns a node's private address, which exists only inside the namespaces.
func nodeIP(node int) net.IP { return net.IPv4(10, 99, 0, byte(node+1)) }

// firstPort is Henge's default HTTP port. Each node has its own address, so all of them can use the default ports.
const firstPort = 7420

// Address returns the host:port of one of a node's listeners.
func (n *Network) Address(node, listener int) string {
	return net.JoinHostPort(n.Host(node), strconv.Itoa(firstPort+listener))
}
