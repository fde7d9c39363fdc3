//go:build linux

package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
	"github.com/hengedb/henge/jepsen/internal/workload"
)

// testbed is a running cluster with its network and fault injector.
type testbed struct {
	cluster     *cluster.Cluster
	network     cluster.Network
	binary      string
	version     string // as the binary reports it
	field       *nemesis.Field
	remotes     []*remoteNode // indexed by node; the last is the standby node that can replace a member
	networkKind string        // description of the network, for the report
	cleanups    []func() error
}

// readVersion returns the first line of "henge version", or why it is unknown. The binary may be a wrapper that only
// knows how to start a node, so that is no error.
func readVersion(ctx context.Context, binary string) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, "version").Output()
	if err != nil {
		return fmt.Sprintf("unknown version (%v)", err)
	}

	line, _, _ := strings.Cut(string(out), "\n")
	return line
}

// newTestbed starts the cluster. On error it releases everything that it has created.
func newTestbed(ctx context.Context, o Options, host nemesis.Findings, plan nemesis.Plan) (s *testbed, err error) {
	s = &testbed{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
			s = nil
		}
	}()

	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return s, err
	}
	if o.Binary == "" {
		o.Binary, err = cluster.Build(ctx, o.Dir)
		if err != nil {
			return s, err
		}
	}

	s.version = readVersion(ctx, o.Binary)

	names := nodeNames(o.Nodes + 1)
	network, links, err := s.setUpNetwork(ctx, o.Seed, host, len(names))
	if err != nil {
		return s, err
	}
	s.network = network
	s.binary = o.Binary

	tag := strconv.FormatUint(rand.Uint64(), 36)
	equipment, err := nemesis.Equip(ctx, o.Dir, tag, names, plan)
	if err != nil {
		return s, err
	}
	s.cleanups = append(s.cleanups, equipment.Close)

	s.cluster, err = cluster.Start(ctx, cluster.Options{
		Binary: cmp.Or(o.Old, o.Binary), Nodes: o.Nodes, Room: 1, Dir: o.Dir, Network: network,
		Each: func(node int) []string {
			if o.isCombined() {
				return append(equipment.Args(node), "--redis", network.Address(node, cluster.Redis))
			}
			return equipment.Args(node)
		},
		Args: []string{"--log-level", "info"}, Secret: o.Secret,
	})
	if err != nil {
		return s, err
	}
	s.cleanups = append(s.cleanups, s.cluster.Close)

	// The spare joins late, so it runs the current version even if the others start with the previous release.
	spare, err := s.cluster.Another()
	if err != nil {
		return s, err
	}
	spare.Use(o.Binary)
	s.field = nemesis.NewField(s.cluster, links, equipment, spare)
	if o.Old != "" {
		s.field.Releases(o.Old, o.Binary)
	}

	for _, n := range append(slices.Clone(s.cluster.Nodes()), spare) {
		r, err := newRemoteNode(s.field, n)
		if err != nil {
			return s, err
		}
		s.remotes = append(s.remotes, r)
		s.cleanups = append(s.cleanups, r.close)
	}
	return s, nil
}

// setUpNetwork creates a network that supports fault injection. If the host cannot provide one, it falls back to
// loopback and returns a nil link table.
func (s *testbed) setUpNetwork(ctx context.Context, seed uint64, host nemesis.Findings, nodes int) (cluster.Network, *link.Table, error) {
	if !host.Find(nemesis.Network).Able {
		s.networkKind = "loopback, without network faults"
		n, err := cluster.Loopback(ctx, nodes)
		return n, nil, err
	}
	links := link.NewTable(seed, nodes)
	n, err := tap.New(links)
	if err != nil {
		return nil, nil, err
	}
	s.networkKind = "network namespaces connected by a software switch"
	s.cleanups = append(s.cleanups, n.Close)
	return n, links, nil
}

// close runs the cleanup functions in reverse order.
func (s *testbed) close() error {
	var errs []error
	for _, cleanup := range slices.Backward(s.cleanups) {
		errs = append(errs, cleanup())
	}
	return errors.Join(errs...)
}

func nodeNames(count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprintf("n%d", i+1)
	}
	return names
}

// clientTimeout is longer than the nodes' one-second request timeout. Five nodes and their clients share one host, so
// responses can be slower than in production, and the test does not measure latency.
const clientTimeout = 3 * time.Second

// maxIdleConns limits the idle HTTP connections kept to each node. It exceeds the number of workload clients.
const maxIdleConns = 32

// remoteNode implements workload.Node over HTTP. It never retries, so that each operation is exactly one request.
type remoteNode struct {
	field  *nemesis.Field
	node   *cluster.Node
	client *client.Client
	http   *http.Transport
}

var _ workload.Node = (*remoteNode)(nil)

func newRemoteNode(f *nemesis.Field, n *cluster.Node) (*remoteNode, error) {
	r := &remoteNode{field: f, node: n, http: n.Transport()}
	r.http.MaxIdleConnsPerHost = maxIdleConns
	var err error
	r.client, err = n.Client(client.Options{HTTP: &http.Client{Transport: r.http}, Timeout: clientTimeout, Attempts: 1})
	return r, err
}

func (r *remoteNode) close() error {
	err := r.client.Close()
	r.http.CloseIdleConnections()
	return err
}

// Name implements workload.Node.
func (r *remoteNode) Name() string { return r.node.Name }

// Serving implements workload.Node.
func (r *remoteNode) Serving() bool { return r.field.Serving(r.node) }

// Side implements workload.Node.
func (r *remoteNode) Side() int { return r.field.Side(r.node) }

// Process implements workload.Node. An HTTP client cannot distinguish incarnations, so requests go to whichever process
// listens at the node's address.
func (r *remoteNode) Process() workload.Process { return workload.Remote{Client: r.client} }
