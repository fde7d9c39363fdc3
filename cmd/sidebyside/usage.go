package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// A cluster is idle once it uses less than maxIdleCores for an interval. One that is still busy after idleTimeout
	// competes with the next load.
	maxIdleCores = 0.1
	idleInterval = 500 * time.Millisecond
	idleTimeout  = time.Minute
)

// waitIdle waits until the given processes have been idle for an interval, and returns their usage at its start.
func waitIdle(ctx context.Context, pids []int, interval time.Duration) (usage, error) {
	deadline := time.Now().Add(idleTimeout)
	previous, err := readUsage(pids)
	for err == nil && time.Now().Before(deadline) {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return previous, context.Cause(ctx)
		}

		var current usage
		current, err = readUsage(pids)
		if current.cpuSeconds-previous.cpuSeconds < maxIdleCores*interval.Seconds() {
			break
		}
		previous = current
	}
	return previous, err
}

// nodePIDs returns the node processes that can be measured, which are none except on Linux.
func (c *cluster) nodePIDs() (pids []int) {
	for _, p := range c.processes() {
		if p.Name != loadName && p.Err == nil {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// usage is what a set of processes has used since they started.
type usage struct {
	cpuSeconds   float64
	writtenBytes uint64
}

func readUsage(pids []int) (total usage, err error) {
	for _, pid := range pids {
		p, err := procfs.NewProc(pid)
		if err != nil {
			return total, err
		}
		stat, statErr := p.Stat()
		io, ioErr := p.IO()
		if err := errors.Join(statErr, ioErr); err != nil {
			return total, fmt.Errorf("read the usage of process %d: %w", pid, err)
		}

		total.cpuSeconds += stat.CPUTime()
		total.writtenBytes += io.WriteBytes
	}
	return total, nil
}
