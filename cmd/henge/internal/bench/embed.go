package bench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/subprocess"
)

// EmbedOptions configures Embed.
type EmbedOptions struct {
	Executable string // binary of the child nodes; must implement "serve"
	Environ    []string
	Dir        string // existing directory for data and logs
}

// Embedded is a three-node cluster in which one node runs in this process. It models an application that embeds Henge.
//
//	this process     henge serve     henge serve
//	┌────────────┐  ┌───────────┐  ┌───────────┐
//	│ load, node │──│   node    │──│   node    │
//	└────────────┘  └───────────┘  └───────────┘
type Embedded struct {
	node     *henge.Node
	children []childNode
}

// childNode is a node that runs in a child process.
type childNode struct {
	*subprocess.Child
	name, log string
}

// stopTimeout is how long a node may take to shut down before it is killed. It exceeds the time that a node needs to
// drain its requests.
const stopTimeout = 15 * time.Second

// Embed starts a cluster and waits up to a minute for it to become ready.
func Embed(ctx context.Context, o EmbedOptions) (*Embedded, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	e := &Embedded{}
	if err := e.start(ctx, o); err != nil {
		return nil, errors.Join(fmt.Errorf("start a cluster in %s: %w", o.Dir, err), e.Close())
	}
	return e, nil
}

const anyPort = "127.0.0.1:0"

// start opens the in-process node, which bootstraps the cluster, and starts the child nodes, which join it.
func (e *Embedded) start(ctx context.Context, o EmbedOptions) error {
	const others = 2
	var err error
	e.node, err = henge.Open(ctx, filepath.Join(o.Dir, "n1"), henge.Options{
		Name: "n1", RPC: anyPort, Gossip: anyPort, Init: true, Expect: others + 1, LocalGossip: true,
		Logger: slog.New(slog.DiscardHandler), // a benchmark overloads the node on purpose
	})
	if err != nil {
		return err
	}

	dead := make(chan error, others)
	for i := range others {
		name := fmt.Sprintf("n%d", i+2)
		n := childNode{name: name, log: filepath.Join(o.Dir, name+".log")}
		n.Child, err = subprocess.Start(subprocess.Options{
			Path: o.Executable, Environ: o.Environ, Log: n.log,
			Args: []string{
				"serve", "--data", filepath.Join(o.Dir, name), "--name", name, "--http", anyPort, "--rpc", anyPort, "--gossip", anyPort,
				"--join", e.node.Addrs().Gossip, "--local-gossip", "--stop-at-eof", "--log-level", "warn",
			},
		})
		if err != nil {
			return err
		}
		e.children = append(e.children, n)
		go func() { dead <- n.exitError(n.Err()) }() // the goroutine ends when the child process exits, which Close waits for
	}

	// A child that has exited would leave the cluster waiting for it forever.
	ready := make(chan error, 1)
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	go func() { ready <- e.node.Ready(waiting) }()
	select {
	case err = <-ready:
	case err = <-dead:
		stop()
		err = errors.Join(err, <-ready)
	}
	return err
}

// exitError wraps the cause of the node's exit with its name and log path.
func (n childNode) exitError(cause error) error {
	if cause == nil {
		cause = errors.New("exit status 0")
	}
	return fmt.Errorf("node %s exited: %w; see its log, %s", n.name, cause, n.log)
}

// Bucket returns a bucket of the in-process node.
func (e *Embedded) Bucket(name string) Bucket { return e.node.Bucket(name) }

// Processes returns the processes of the cluster, for CPU and memory accounting.
func (e *Embedded) Processes() []loadgen.Process {
	all := []loadgen.Process{{Name: "n1 and load generator", PID: os.Getpid()}}
	for _, n := range e.children {
		all = append(all, loadgen.Process{Name: n.name, PID: n.PID()})
	}
	return all
}

// Close stops the cluster. The child nodes stop first, so that they do not see the in-process node as failed.
func (e *Embedded) Close() error {
	var problems []error
	for _, n := range e.children {
		if err := n.Stop(stopTimeout); err != nil {
			problems = append(problems, n.exitError(err))
		}
	}
	if e.node != nil {
		problems = append(problems, e.node.Close())
	}
	return errors.Join(problems...)
}
