//go:build unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Options configures a cluster. Dir is required.
type Options struct {
	Binary string   // the henge binary; built into Dir if empty
	Nodes  int      // default 3
	Room   int      // number of nodes that Cluster.Another can add later; default 1
	Dir    string   // for data and logs; must be empty except for mount points
	Args   []string // additional arguments for every node
	Secret bool     // enable the cluster secret, and with it TLS

	Network Network                 // default: loopback, on free ports
	Each    func(node int) []string // optional additional arguments for one node
}

// envPrefix is the prefix of the environment variables that set henge flags. Nodes do not inherit them, so that only
// the command line configures a node.
const envPrefix = "HENGE_"

// startStopTimeout is far longer than a start or a stop takes, even on a busy host.
const startStopTimeout = time.Minute

// Cluster is a set of nodes that run as child processes. It is safe for concurrent use as long as only one goroutine at
// a time starts, stops or signals each node.
type Cluster struct {
	opts       Options
	nodes      []*Node
	extraNodes []*Node // nodes that Cluster.Another added after the start
	secret     *clusterSecret
}

// Start starts a new cluster and waits until every node is ready.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	if o.Binary == "" {
		var err error
		o.Binary, err = Build(ctx, o.Dir)
		if err != nil {
			return nil, err
		}
	}
	c, err := newCluster(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := c.Restart(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Layout configures the nodes of a cluster and creates their directories, but does not start them.
func Layout(ctx context.Context, o Options) ([]*Node, error) {
	c, err := newCluster(ctx, o)
	if err != nil {
		return nil, err
	}
	return c.nodes, nil
}

func newCluster(ctx context.Context, o Options) (*Cluster, error) {
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.Room == 0 {
		o.Room = 1
	}

	// The network also needs addresses for the nodes that are added later.
	if o.Network == nil {
		var err error
		o.Network, err = Loopback(ctx, o.Nodes+o.Room)
		if err != nil {
			return nil, err
		}
	}

	c := &Cluster{opts: o}
	if o.Secret {
		var err error
		c.secret, err = newSecret(o.Dir)
		if err != nil {
			return nil, err
		}
	}

	for i := range o.Nodes {
		n, err := c.configureNode(i)
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	return c, nil
}

// configureNode returns node i with its complete command line. The first node bootstraps the cluster, and the others
// use the nodes before them as seeds.
func (c *Cluster) configureNode(i int) (*Node, error) {
	n, err := c.newNode(i)
	if err != nil {
		return nil, err
	}
	if i == 0 {
		n.args = append(n.args, "--init", "--expect", strconv.Itoa(c.opts.Nodes))
	}
	for _, seed := range c.nodes {
		n.args = append(n.args, "--join", seed.gossip)
	}
	n.args = append(n.args, c.opts.Args...)
	if c.opts.Each != nil {
		n.args = append(n.args, c.opts.Each(i)...)
	}
	return n, nil
}

// Another configures an additional node that joins the cluster when it is started. It can be called at most
// Options.Room times.
func (c *Cluster) Another() (*Node, error) {
	if len(c.extraNodes) == c.opts.Room {
		return nil, fmt.Errorf("cannot add more than %d nodes; increase Options.Room", c.opts.Room)
	}
	n, err := c.configureNode(c.opts.Nodes + len(c.extraNodes))
	if err == nil {
		c.extraNodes = append(c.extraNodes, n)
	}
	return n, err
}

// Nodes returns the initial nodes, without those added by Another.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Restart concurrently starts the initial nodes that are not running, and waits until they are ready.
func (c *Cluster) Restart(ctx context.Context) error {
	return c.forEachNode(func(n *Node) error {
		if n.Running() {
			return nil
		}
		return n.Start(ctx)
	})
}

// Kill kills all initial nodes concurrently.
func (c *Cluster) Kill() error { return c.forEachNode((*Node).Kill) }

// forEachNode calls f for all initial nodes concurrently and joins the errors.
func (c *Cluster) forEachNode(f func(*Node) error) error {
	errs := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { errs[i] = f(n) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Command returns a henge command that is configured with the cluster's URLs and secret.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, n.URL)
	}
	cmd := exec.CommandContext(ctx, c.opts.Binary, args...)
	cmd.Env = append(cleanEnv(), envPrefix+"URL="+strings.Join(urls, ","))
	if c.secret != nil {
		cmd.Env = append(cmd.Env, envPrefix+"SECRET_FILE="+c.secret.file)
	}
	return cmd
}

// Close kills all nodes that are still running. For a graceful shutdown, stop them first.
func (c *Cluster) Close() error {
	errs := []error{c.Kill()}
	for _, n := range c.extraNodes {
		errs = append(errs, n.Kill())
	}
	return errors.Join(errs...)
}

// cleanEnv returns this process's environment without the variables that start with envPrefix.
func cleanEnv() []string {
	var kept []string
	for _, entry := range os.Environ() {
		if !strings.HasPrefix(entry, envPrefix) {
			kept = append(kept, entry)
		}
	}
	return kept
}
