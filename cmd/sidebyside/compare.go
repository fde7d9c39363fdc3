package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// This file schedules the turns of the clusters. README.md states the method.

// turnIdleInterval is how long a cluster must be idle after its turn, so that its compactions do not slow down the next
// one. It is shorter than idleInterval, which would halve the number of rounds.
const turnIdleInterval = 100 * time.Millisecond

// measureComparison starts and fills a cluster for each system, and runs the chosen loads on them.
func (b *benchmark) measureComparison(ctx context.Context, chosen []system) (err error) {
	var running []*cluster
	defer func() {
		for _, c := range running {
			err = errors.Join(err, c.stop())
		}
	}()

	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	for _, sys := range chosen {
		// The directory is new, because nodes store the ports of their peers, which differ between runs.
		dir, err := os.MkdirTemp(b.dir, sys.name+"-")
		if err != nil {
			return err
		}
		b.logf("%s: starting in %s", sys.label(), dir)
		c, err := startCluster(ctx, sys, dir)
		if err != nil {
			return err
		}
		running = append(running, c)

		if err := fillCluster(ctx, c, b.chosenLoads()); err != nil {
			return fmt.Errorf("store the keys of %s: %w", sys.label(), err)
		}
	}
	return b.runRounds(ctx, running, b.chosenLoads())
}

// fillCluster stores the keys of the given loads, and waits until the cluster is idle.
func fillCluster(ctx context.Context, c *cluster, loads []load) error {
	isFilled := map[string]bool{}
	for _, l := range loads {
		if isFilled[l.bucket] || l.kind == embeddedNode || !l.accepts(c.sys) {
			continue
		}
		isFilled[l.bucket] = true

		t, err := c.open(ctx)
		if err != nil {
			return err
		}
		if h, ok := t.(*hengeClient); ok {
			h.keys = h.c.Bucket(l.bucket)
		}
		l.Clients = fillClients
		if err := errors.Join(loadgen.Fill(ctx, t, l.Load), t.Close()); err != nil {
			return err
		}
	}

	_, err := waitIdle(ctx, c.nodePIDs(), turnIdleInterval)
	return err
}

// runRounds runs the loads in rounds, the disruptive ones last. In a round, the clusters take turns at each load in random
// order, so that the turns that are compared lie within seconds of each other.
func (b *benchmark) runRounds(ctx context.Context, running []*cluster, loads []load) error {
	random := rand.New(rand.NewPCG(b.seed, 0))
	for _, stage := range []struct {
		isDisruptive bool
		rounds       int
	}{{false, b.rounds}, {true, b.faultRounds}} {
		due := slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return l.isDisruptive != stage.isDisruptive })
		for round := 1; round <= stage.rounds; round++ {
			for _, l := range due {
				l.Seed += uint64(round)
				for _, i := range random.Perm(len(running)) {
					if err := b.takeTurn(ctx, running[i], l, round); err != nil {
						return fmt.Errorf("round %d, %s, %s: %w", round, running[i].sys.label(), l.title, err)
					}
				}
			}
		}
	}
	return nil
}

// takeTurn runs one load on one cluster, adds the result to b.points, and waits until the cluster is idle.
func (b *benchmark) takeTurn(ctx context.Context, c *cluster, l load, round int) error {
	if !l.accepts(c.sys) {
		return nil
	}
	p, err := l.run(ctx, c, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}
	if p.Rate == 0 && !l.isDisruptive {
		return fmt.Errorf("no request succeeded: %s", p.Failure)
	}

	p.System = c.sys.label()
	p.Load = l.title
	p.Clients = l.Clients
	p.Round = round
	b.points = append(b.points, p)
	b.logf("round %d, %s, %s: %s, %d failed %s", p.Round, p.System, p.Load, l.metric.format([]measurement{p}), p.Failed, p.Failure)

	_, err = waitIdle(ctx, c.nodePIDs(), turnIdleInterval)
	return err
}

// runPlain runs a load of gets and puts.
func runPlain(ctx context.Context, c *cluster, l load) (measurement, error) {
	if c.sys.isHenge() {
		return runBench(ctx, c, l)
	}
	return runOwnClient(ctx, c, l)
}

// runOwnClient runs a load from this process. It connects anew, as "henge bench" has to.
func runOwnClient(ctx context.Context, c *cluster, l load) (measurement, error) {
	t, err := l.openClient(ctx, c)
	if err != nil {
		return measurement{}, err
	}
	r, err := c.runLoad(ctx, t, l.Load)
	return newMeasurement(r), errors.Join(err, t.Close())
}

func (l *load) openClient(ctx context.Context, c *cluster) (target, error) {
	if l.kind == plainHTTP {
		return newHTTPClient(c.config), nil
	}
	return c.open(ctx)
}
