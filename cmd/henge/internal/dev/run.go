package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/page"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring/secret"
)

// logLines is how many lines of a node's log are shown when it fails.
const logLines = 8

// nodeProcess is the child process that runs a node.
type nodeProcess struct {
	*subprocess.Child
	node Node
}

// cluster is the state of a running dev cluster. nodes, procs and removed share their indexes and belong to the
// goroutine that calls Run.
type cluster struct {
	program []string // how printed commands invoke henge

	opts      Options
	emit      func(Event)
	nodes     []Node
	procs     []*nodeProcess
	removed   []bool      // the node has left the cluster
	exited    chan int    // indexes of exited children; buffered so that senders never block
	loopTasks chan func() // functions for monitorLoop to run; see runInLoop
	wg        sync.WaitGroup

	secret      *secret.Secret // nil unless the cluster is secure
	http        *http.Client
	client      *client.Client
	page        *page.Page
	proxy       http.Handler  // forwards the web console's reads to a node
	proxyTarget atomic.Uint32 // index of the node that proxy uses; advanced when it fails to respond
}

// Run starts a cluster, prints its events, and stops it when ctx is done. It returns nil after a clean shutdown. The
// caller may exit without waiting for Run, because the nodes exit with their parent.
func Run(ctx context.Context, o Options) error {
	previous, err := readManifest(o.manifestPath())
	if err != nil {
		return err
	}

	// A directory from an earlier run determines the number of nodes.
	if o.Nodes == 0 {
		o.Nodes = cmp.Or(previous.Nodes, 3) // the smallest cluster that tolerates a failure
	}
	if err := o.Validate(); err != nil {
		return exit.With(exit.Usage, err)
	}
	if previous.Nodes != 0 && previous.Nodes != o.Nodes {
		return exit.With(exit.Usage, fmt.Errorf("%s contains a cluster of %d nodes: omit --nodes or use another directory", o.Dir, previous.Nodes))
	}
	if _, err := os.Stat(o.secretPath()); err == nil {
		o.Secure = true // an earlier run created a secure cluster
	}

	printer := &eventPrinter{out: o.Out, json: o.JSON}
	build, _ := debug.ReadBuildInfo()
	c := &cluster{
		program: invocation(o.Executable, o.DisplayName, build),
		opts:    o, emit: printer.print, nodes: planCluster(o), exited: make(chan int, 2*MaxNodes), loopTasks: make(chan func()),
	}

	var remaining []Node // the ports of removed nodes need not be free
	for _, n := range c.nodes {
		removed := slices.Contains(previous.Removed, n.Name)
		c.removed = append(c.removed, removed)
		if !removed {
			remaining = append(remaining, n)
		}
	}
	if err := checkPorts(ctx, remaining); err != nil {
		return err
	}

	listener, err := c.listenControl(ctx)
	if err != nil {
		return err
	}
	defer listener.Close() //nolint:errcheck // serveControl may already have closed it
	if err := c.createDirs(); err != nil {
		return err
	}
	if err := c.createClients(); err != nil {
		return err
	}
	defer c.client.Close() //nolint:errcheck // no requests are in flight by then
	defer c.serveControl(ctx, listener)()

	c.emit(Event{Event: Starting, Detail: fmt.Sprintf("starting %s in %s", humanize.Count(o.Nodes, "node"), c.describeDir())})
	err = c.startAll(ctx)
	if err == nil && c.secret != nil {
		err = c.ensureToken(ctx)
	}
	var token string
	if err == nil && c.secret != nil && o.IsTerminal {
		token, err = readToken(o.tokenPath())
	}
	if err == nil {
		c.emit(Event{Event: Ready, Nodes: c.nodeInfos(), Base: o.BasePort, consoleToken: token})
		c.monitorLoop(ctx)
	}
	return errors.Join(err, c.stopAll(context.WithoutCancel(ctx), err))
}

func (c *cluster) describeDir() string {
	if c.opts.Temporary {
		return c.opts.Dir + " (deleted on exit; use --dir to keep the data)"
	}
	return c.opts.Dir
}

// startAll starts every node and waits until all are ready.
func (c *cluster) startAll(ctx context.Context) error {
	for i := range c.nodes {
		if err := c.appendProcess(i); err != nil {
			return err
		}
	}

	// Wait only after all nodes have been started, because none is ready until the cluster has formed.
	timeout := fmt.Errorf("the cluster was not ready within %s", startTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, timeout)
	defer cancel()
	for i, n := range c.nodes {
		if c.removed[i] {
			continue
		}
		err := c.awaitReady(ctx, n)
		if errors.Is(err, request.ErrLeft) { // the node left through henge layout or an interrupted henge dev remove
			_, err = c.removeNode(n.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendProcess adds the entry of c.procs for node i and starts the node, unless it has been removed.
func (c *cluster) appendProcess(i int) error {
	c.procs = append(c.procs, nil)
	if c.removed[i] {
		return nil
	}
	return c.startProcess(i)
}

func (c *cluster) startProcess(i int) error {
	n := c.nodes[i]
	args := append(slices.Clone(n.args), "--stop-at-eof", "--expect-crashes") // only the user kills and restarts these nodes
	p, err := subprocess.Start(subprocess.Options{Path: c.opts.Executable, Args: args, Environ: c.opts.Environ, Log: n.Log()})
	if err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	c.procs[i] = &nodeProcess{p, n}
	c.wg.Go(func() {
		<-p.Done()
		c.exited <- i
	})
	return nil
}

// awaitReady polls n until it is ready. If any node exits in the meantime, the error carries that node's log tail and
// exit code.
func (c *cluster) awaitReady(ctx context.Context, n Node) error {
	ticker := time.NewTicker(probeInterval / 5)
	defer ticker.Stop()

	for {
		err := probeReady(ctx, c.http, n.URL())
		if err == nil || errors.Is(err, request.ErrLeft) {
			return err
		}
		select {
		case i := <-c.exited:
			if !c.removed[i] { // removed nodes are expected to exit
				return c.startupError(c.procs[i])
			}
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.Is(cause, exit.ErrInterrupted) {
				return cause
			}
			return fmt.Errorf("%w: %s: %w\n%s", context.Cause(ctx), n.Name, err, subprocess.LastLines(n.Log(), logLines))
		case <-ticker.C:
		}
	}
}

// startupError returns the error for a node that exited before it became ready.
func (c *cluster) startupError(p *nodeProcess) error {
	ended := p.Err()
	err := fmt.Errorf("%s %s\n%s", p.node.Name, describeExit(ended), subprocess.LastLines(p.node.Log(), logLines))
	if failed, ok := errors.AsType[*exec.ExitError](ended); ok && failed.Exited() {
		return exit.With(exit.Code(failed.ExitCode()), err)
	}
	return err
}

func describeExit(ended error) string {
	if ended == nil {
		return "stopped"
	}
	return ended.Error()
}

// nodeInfos describes all nodes that have not been removed, including dead ones.
func (c *cluster) nodeInfos() []NodeInfo {
	var rows []NodeInfo
	for i, p := range c.procs {
		if p != nil && !c.removed[i] {
			rows = append(rows, c.nodeInfo(p))
		}
	}
	return rows
}

func (c *cluster) nodeInfo(p *nodeProcess) NodeInfo {
	n := p.node
	return NodeInfo{Name: n.Name, PID: p.PID(), URL: n.URL(), Data: n.Data(), Log: n.Log(), Serve: n.ServeLine(c.program...), SecretFile: n.secretFile, CA: n.ca, TokenFile: n.tokenFile}
}

// monitorLoop reports crashes and recoveries, and executes control requests, until ctx is done.
func (c *cluster) monitorLoop(ctx context.Context) {
	var states []nodeHealth
	for range c.nodes {
		states = append(states, nodeHealth{health: up})
	}

	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case i := <-c.exited:
			if !c.removed[i] && c.procs[i].Exited() { // ignore the exit if the node was removed or has already been restarted
				c.reportExit(c.procs[i])
				states[i].markDead(time.Now())
			}
		case change := <-c.loopTasks:
			change()

			// The control request may have added or restarted nodes.
			for len(states) < len(c.nodes) {
				states = append(states, nodeHealth{})
			}
			for i := range states {
				if p := c.procs[i]; states[i].health == dead && p != nil && !p.Exited() {
					states[i] = nodeHealth{} // the dead node has been restarted
				}
			}
		case <-ticker.C:
			c.probeAll(ctx, states)
		}
	}
}

// reportExit reports that a node process exited although we did not stop it.
func (c *cluster) reportExit(p *nodeProcess) {
	ended := p.Err()
	event := Event{Event: Died, Node: p.node.Name, PID: p.PID(), Detail: describeExit(ended), Serve: p.node.ServeLine(c.program...), Base: c.opts.BasePort}
	// Show the node's log only if the process exited by itself, because the log does not say why a process was killed
	// by a signal.
	if failed, ok := errors.AsType[*exec.ExitError](ended); ok && failed.Exited() {
		event.Log = strings.Split(subprocess.LastLines(p.node.Log(), logLines), "\n")
	}
	c.emit(event)
}

// probeAll probes all nodes concurrently and reports state changes.
func (c *cluster) probeAll(ctx context.Context, states []nodeHealth) {
	results := make([]error, len(c.nodes))
	var wg sync.WaitGroup

	// A hung node takes the whole probe timeout, which must not delay the others.
	for i, n := range c.nodes {
		if !c.removed[i] {
			wg.Go(func() { results[i] = probeReady(ctx, c.http, n.URL()) })
		}
	}
	wg.Wait()
	if ctx.Err() != nil {
		return // the probes failed because we canceled them
	}

	for i, n := range c.nodes {
		if c.removed[i] {
			continue
		}
		kind, detail := states[i].recordProbe(results[i], time.Now())
		if kind == "" {
			continue
		}
		event := Event{Event: kind, Node: n.Name, Detail: detail}
		if p := c.procs[i]; !p.Exited() {
			event.PID = p.PID()
		}
		c.emit(event)
	}
}

// stopAll stops the nodes in reverse order, so that the seed node stops last. cause is the error that triggered the
// shutdown, or nil if the user requested it.
func (c *cluster) stopAll(ctx context.Context, cause error) error {
	c.emit(Event{Event: Stopping, Detail: "\nstopping"})
	var problems []error
	keep := !c.opts.Temporary

	for i, p := range slices.Backward(c.procs) {
		if p == nil || c.removed[i] {
			continue
		}
		if p.Exited() {
			keep = c.reportUnmanaged(ctx, p) || keep
			continue
		}

		// After a failed start, errors in stopping would only distract from its cause.
		err := p.Stop(stopTimeout)
		if err != nil && cause == nil {
			problems = append(problems, fmt.Errorf("%s (pid %d) %w", p.node.Name, p.PID(), err))
		}
		c.emit(Event{Event: Stopped, Node: p.node.Name, PID: p.PID(), Detail: describeExit(err)})
	}

	c.wg.Wait()
	c.http.CloseIdleConnections()
	return errors.Join(append(problems, c.cleanUpDir(keep))...)
}

// reportUnmanaged checks whether a node whose child process has exited was restarted by hand and is still running. If
// so, it asks the user to stop it and returns true.
func (c *cluster) reportUnmanaged(ctx context.Context, p *nodeProcess) bool {
	if probeReady(ctx, c.http, p.node.URL()) != nil {
		return false
	}
	c.emit(Event{Event: Stopped, Node: p.node.Name, Detail: "was started by hand and is still running: stop it yourself"})
	return true
}

// cleanUpDir deletes the cluster directory unless keep is set, and emits the final event.
func (c *cluster) cleanUpDir(keep bool) error {
	if keep {
		c.emit(Event{Event: Ended, Detail: "stopped; the data stays in " + c.opts.Dir})
		return nil
	}
	if err := os.RemoveAll(c.opts.Dir); err != nil {
		return fmt.Errorf("remove the temporary directory: %w", err)
	}
	c.emit(Event{Event: Ended, Detail: "stopped; " + c.opts.Dir + " was deleted"})
	return nil
}
