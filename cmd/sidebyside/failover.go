package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// fault is what happens to a node in a failover. A killed process closes its connections, so its peers notice at once. A
// frozen one, like an unreachable host, is noticed only by timeouts.
type fault struct {
	inject, heal func(c *cluster, node int) error
}

var (
	killFault   = fault{(*cluster).killNode, (*cluster).restartNode}
	freezeFault = fault{
		func(c *cluster, node int) error { return c.signalNode(node, freezeSignal) },
		func(c *cluster, node int) error { return c.signalNode(node, resumeSignal) },
	}
)

// The load is the same for all systems, and low enough that the result is not a measure of overload.
const (
	failoverRate     = 500 // requests per second
	failoverDeadline = 10 * time.Second
	secondsBefore    = 1
	// secondsAfter covers only the start of requests. Each may still last until its deadline.
	secondsAfter = 5
)

// canFailOver reports whether the system takes part in failovers. Node processes can be identified only on Linux.
func (s system) canFailOver() bool { return s.isStore() && runtime.GOOS == "linux" }

// run injects the fault under load. It then heals the node, and waits until the cluster is whole again.
func (f fault) run(ctx context.Context, c *cluster, l load) (measurement, error) {
	victim, err := c.sys.pickVictim(ctx, c.config)
	if err != nil {
		return measurement{}, fmt.Errorf("choose the node: %w", err)
	}
	t, err := openRetrying(ctx, c)
	if err != nil {
		return measurement{}, err
	}

	// Progress is called once per second, which times the fault.
	loop := toOpenLoop(l.Load, failoverRate, (secondsBefore+secondsAfter)*time.Second, failoverDeadline)
	var faultErr error
	seconds := 0
	loop.Progress = func(loadgen.Sample) {
		seconds++
		if seconds == secondsBefore {
			faultErr = f.inject(c, victim)
		}
	}

	r, err := c.runLoad(ctx, timeoutTarget{t, failoverDeadline}, loop)
	if err := errors.Join(err, faultErr, t.Close(), f.heal(c, victim)); err != nil {
		return measurement{}, err
	}
	return newMeasurement(r), c.waitReady(ctx)
}

// killNode kills the process of node i, simulating a crash.
func (c *cluster) killNode(i int) error {
	c.nodes[i].killed = true
	return c.signalNode(i, os.Kill)
}

// restartNode replaces the process of node i, which keeps its data.
func (c *cluster) restartNode(i int) error {
	if err := c.nodes[i].stop(); err != nil {
		return err
	}
	p, err := c.startNode(i)
	if err == nil {
		c.nodes[i] = p
	}
	return err
}

func (c *cluster) signalNode(i int, signal os.Signal) error {
	pid, err := loadgen.ListenerPID(c.config.port(i, clientPort))
	if err != nil {
		return err
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return p.Signal(signal)
}

// anyNode picks the node to fail in a leaderless system. It avoids node 0, which clients contact first.
func anyNode(context.Context, nodeConfig) (int, error) { return 1, nil }
