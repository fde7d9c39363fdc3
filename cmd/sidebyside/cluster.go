package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/subprocess"
)

// cluster is a running three-node cluster of one system.
type cluster struct {
	config nodeConfig // configuration of node 0, and the template for the others
	sys    system
	dir    string
	subdir string // if set, a node's data is below its directory, which may be a mount point that other clusters share
	procs  int    // if set, the GOMAXPROCS of each node
	nodes  []*nodeProcess

	records []*record // the keys of the conditional writes; created by their first turn
}

type nodeProcess struct {
	*subprocess.Child
	killed bool // killed on purpose, so its exit is not an error
}

func (p *nodeProcess) stop() error {
	err := p.Stop(stopTimeout + pollInterval)
	if p.killed {
		return nil
	}
	return err
}

// startTimeout bounds the wait for a cluster to become ready.
const startTimeout = 3 * time.Minute

// startCluster starts the nodes of sys in dir and waits until they accept writes.
func startCluster(ctx context.Context, sys system, dir string, flags ...string) (*cluster, error) {
	c := &cluster{sys: sys, dir: dir}
	return c, c.startOnFreePorts(ctx, flags...)
}

// startOnFreePorts starts a new cluster, and passes the given flags to its binary.
func (c *cluster) startOnFreePorts(ctx context.Context, flags ...string) error {
	ports, err := freePorts(ctx, nodes*portsPerNode)
	if err != nil {
		return err
	}
	c.config = nodeConfig{System: c.sys.name, Ports: ports, Path: c.sys.path, Flags: flags, Procs: c.procs}
	return c.start(ctx)
}

// start starts the nodes and waits until they accept writes. It also restarts a stopped cluster.
func (c *cluster) start(ctx context.Context) error {
	c.nodes = nil
	for i := range nodes {
		p, err := c.startNode(i)
		if err != nil {
			return errors.Join(err, c.stop())
		}
		c.nodes = append(c.nodes, p)
	}
	if err := c.waitReady(ctx); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w; its logs are in %s", c.sys.name, err, c.dir), c.stop())
	}
	return nil
}

func (c *cluster) nodeDir(i int) string { return filepath.Join(c.dir, c.config.name(i), c.subdir) }

// startNode runs this program again as node i.
func (c *cluster) startNode(i int) (*nodeProcess, error) {
	s := c.config
	s.Index = i
	s.Dir = c.nodeDir(i)
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p, err := subprocess.Start(subprocess.Options{Path: program, Args: []string{nodeArgument, string(encoded)}, Log: s.Dir + ".log"})
	return &nodeProcess{Child: p}, err
}

const pollInterval = 200 * time.Millisecond

// waitReady polls checkReady until it succeeds, a node exits, or startTimeout has passed.
func (c *cluster) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	for {
		err := c.checkReady(ctx)
		if err == nil {
			return nil
		}
		for i, p := range c.nodes {
			if p.Exited() {
				return fmt.Errorf("node %d exited: %w", i, errors.Join(p.Err(), err))
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// probeTimeout bounds one call of checkReady.
const probeTimeout = 5 * time.Second

// checkReady verifies that a put and a get succeed.
func (c *cluster) checkReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if c.sys.ready != nil {
		if err := c.sys.ready(ctx, c.config); err != nil {
			return err
		}
	}

	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	return errors.Join(t.Put(ctx, loadgen.Key(0), []byte("first")), t.Get(ctx, loadgen.Key(0)), t.Close())
}

// open returns a new client of the cluster.
func (c *cluster) open(ctx context.Context) (target, error) { return c.sys.open(ctx, c.config) }

// runLoad runs a load from this process, and measures the CPU of the nodes.
func (c *cluster) runLoad(ctx context.Context, t loadgen.Target, l loadgen.Load) (loadgen.Result, error) {
	l.Processes = c.processes()
	r, err := loadgen.Run(ctx, t, l)
	return r, errors.Join(err, context.Cause(ctx))
}

// processes returns the load generator and the node processes to measure. Nodes are found by their client port, because
// an external binary runs as a grandchild.
func (c *cluster) processes() []loadgen.Process {
	all := []loadgen.Process{{Name: loadName, PID: os.Getpid()}}
	for i := range c.nodes {
		p := loadgen.Process{Name: c.config.name(i)}
		p.PID, p.Err = loadgen.ListenerPID(c.config.port(i, clientPort))
		all = append(all, p)
	}
	return all
}

// loadName is the name of the load generator among the measured processes.
const loadName = "load"

// stop stops all nodes concurrently. It does nothing if they have been stopped already.
func (c *cluster) stop() error {
	problems := make([]error, len(c.nodes))
	var stopping sync.WaitGroup
	for i, p := range c.nodes {
		stopping.Go(func() {
			if err := p.stop(); err != nil {
				problems[i] = fmt.Errorf("%s, node %d: %w", c.sys.name, i, err)
			}
		})
	}
	stopping.Wait()
	c.nodes = nil
	return errors.Join(problems...)
}

// The ports of nodes lie below the ephemeral range, where an outgoing connection could take one before its node listens.
const (
	lowestPort = 20_000
	portCount  = 10_000
)

// portsTried advances through the range, so that clusters that start concurrently get different ports.
var portsTried atomic.Int64

// freePorts returns n loopback ports that are currently unused.
func freePorts(ctx context.Context, n int) ([]int, error) {
	start := 100 * os.Getpid() // keeps concurrent runs apart

	var ports []int
	for range portCount {
		port := lowestPort + (start+int(portsTried.Add(1)))%portCount
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			continue // in use
		}

		ports = append(ports, port)
		if err := listener.Close(); err != nil || len(ports) == n {
			return ports, err
		}
	}
	return nil, fmt.Errorf("cannot listen on %d of the loopback ports %d to %d", n, lowestPort, lowestPort+portCount-1)
}

// nodeArgument is the hidden subcommand that runs a node. A JSON-encoded nodeConfig follows it.
const nodeArgument = "node"

// runNode runs a node until standard input is closed.
func runNode(encoded string) error {
	var s nodeConfig
	if err := json.Unmarshal([]byte(encoded), &s); err != nil {
		return fmt.Errorf("decode node configuration: %w", err)
	}
	sys, err := findSystem(s.System)
	if err != nil {
		return err
	}
	stop, err := sys.serve(s)
	if err != nil {
		return fmt.Errorf("%s, node %d: %w", s.System, s.Index, err)
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, stop())
}

// stopTimeout is how long a node may take to shut down before it is killed.
const stopTimeout = 20 * time.Second

// runBinary starts the system's binary. The returned stop function also sends SIGINT, because the binary may ignore its
// standard input.
func runBinary(s nodeConfig, args ...string) (func() error, error) {
	environ := os.Environ()
	if s.Procs > 0 {
		environ = append(environ, fmt.Sprint("GOMAXPROCS=", s.Procs))
	}

	c, err := subprocess.Start(subprocess.Options{Path: s.Path, Args: args, Environ: environ})
	if err != nil {
		return nil, err
	}
	return func() error { return errors.Join(c.Signal(os.Interrupt), c.Stop(stopTimeout)) }, nil
}
