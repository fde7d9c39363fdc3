package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// The faults of the failover measurement, named as in the results table. A killed process closes its connections, so its
// peers notice at once. A frozen one, like an unreachable host, is noticed only by timeouts.
const (
	nodeKilled = "killed"
	nodeFrozen = "frozen"
)

// The load is the same for all systems, and low enough that the result is not a measure of overload.
const (
	failoverRate     = 500 // requests per second
	failoverDeadline = 10 * time.Second
	secondsBefore    = 1
	// secondsAfter covers only the start of requests. Each may still last until its deadline.
	secondsAfter = 5
)

// measureFailovers freezes a node, and kills one after the cluster has recovered.
func (b *benchmark) measureFailovers(ctx context.Context, c *cluster, round int) error {
	for _, fault := range []string{nodeFrozen, nodeKilled} {
		if _, err := waitIdle(ctx, c.nodePIDs(), idleInterval); err != nil {
			return err
		}
		if err := b.measureFailover(ctx, c, fault, round); err != nil {
			return fmt.Errorf("measure the failover from a %s node: %w", fault, err)
		}
	}
	return nil
}

// measureFailover injects a fault under load, and records the slowest request and the failures. It resumes a frozen node
// afterwards, but does not restart a killed one.
func (b *benchmark) measureFailover(ctx context.Context, c *cluster, fault string, round int) error {
	if c.sys.pickVictim == nil {
		return nil
	}
	if _, err := loadgen.ListenerPID(c.config.port(0, clientPort)); errors.Is(err, loadgen.ErrUsageUnsupported) {
		b.logf("skipping failover: node processes can be identified only on Linux")
		return nil
	}

	victim, err := c.sys.pickVictim(ctx, c.config)
	if err != nil {
		return fmt.Errorf("choose the node: %w", err)
	}
	t, err := openRetrying(ctx, c)
	if err != nil {
		return err
	}

	// Progress is called once per second, which times the fault.
	l := b.newOpenLoad(mixed, failoverRate, failoverDeadline)
	l.Duration = (secondsBefore + secondsAfter) * time.Second
	var faultErr error
	seconds := 0
	l.Progress = func(loadgen.Sample) {
		seconds++
		if seconds == secondsBefore && fault == nodeKilled {
			faultErr = c.killNode(victim)
		} else if seconds == secondsBefore {
			faultErr = c.signalNode(victim, freezeSignal)
		}
	}

	r, err := loadgen.Run(ctx, timeoutTarget{t, failoverDeadline}, l)
	if fault == nodeFrozen {
		err = errors.Join(err, c.signalNode(victim, resumeSignal))
	}
	if err := errors.Join(err, faultErr, context.Cause(ctx), t.Close()); err != nil {
		return err
	}

	p := newMeasurement(r)
	p.System = c.sys.accessPaths[0].name
	p.Load = fault
	p.Round = round + 1
	b.failovers = append(b.failovers, p)
	b.logf("round %d, %s, a node %s: slowest request %.0f ms, %d failed %s", p.Round, p.System, fault, p.Slowest/1e3, p.Failed, p.Failure)
	return nil
}

// killNode kills the process of node i, simulating a crash.
func (c *cluster) killNode(i int) error {
	c.nodes[i].killed = true
	return c.signalNode(i, os.Kill)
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

// formatFailovers returns a table with the result of every round, because a median would hide the worst one.
func formatFailovers(all []measurement) string {
	var rows [][]string
	for _, row := range medianRows(all, []string{nodeKilled, nodeFrozen}, []int{0}) {
		var slowest, failed []string
		for _, p := range all {
			if p.System == row.System && p.Load == row.Load {
				slowest = append(slowest, fmt.Sprintf("%.0f", p.Slowest/1e3))
				failed = append(failed, fmt.Sprint(p.Failed))
			}
		}
		rows = append(rows, []string{row.System, row.Load, strings.Join(slowest, "; "), strings.Join(failed, "; ")})
	}

	caption := fmt.Sprintf("\nFailover: one node (the leader, if there is one) fails during an open-loop 50/50 load of %d requests/s. "+
		"Every request is retried for up to %s, with attempts of at most %s:\n\n", failoverRate, failoverDeadline, attemptTimeout)
	return caption + formatTable([]string{"system", "node", "slowest request per round, ms", "failed per round"}, rows, slices.Clone)
}
