package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// openLoop is a load at a fixed rate, with one kind of operation.
type openLoop struct {
	workload loadgen.Workload
	rate     float64 // requests per second
	seconds  float64
}

func (l openLoop) String() string {
	return fmt.Sprintf("%s %ss/s", formatFigure(l.rate), l.workload.Name)
}

// parseOpenLoops parses a list such as put:500,get:5000:10, whose entries are OPERATION:RATE[:SECONDS].
func parseOpenLoops(list string, defaultSeconds float64) (all []openLoop, err error) {
	for word := range strings.SplitSeq(list, ",") {
		op, rest, _ := strings.Cut(word, ":")
		rate, seconds, hasSeconds := strings.Cut(rest, ":")
		l := openLoop{seconds: defaultSeconds}
		l.workload, err = loadgen.Mixes[:2].Find(op)
		if err != nil {
			return nil, err
		}
		l.rate, err = strconv.ParseFloat(rate, 64)
		if err == nil && hasSeconds {
			l.seconds, err = strconv.ParseFloat(seconds, 64)
		}
		if err != nil || !(l.rate > 0 && l.seconds > 0) {
			return nil, fmt.Errorf("%q: want OPERATION:RATE or OPERATION:RATE:SECONDS, with positive numbers", word)
		}
		all = append(all, l)
	}
	return all, nil
}

// measureLatency runs the open loops against the chosen systems in interleaved blocks. All clusters keep running
// throughout, because a restart would empty their memtables and caches, and a short slice would then end before the
// first flush.
func (b *benchmark) measureLatency(ctx context.Context, chosen []system) (err error) {
	// Preload all systems before any is started, so that they do not compete with a bulk load.
	for _, sys := range chosen {
		if err := b.preload(ctx, sys); err != nil {
			return fmt.Errorf("preload %s: %w", sys.name, err)
		}
	}

	running := clusterSet{}
	defer func() { err = errors.Join(err, running.stop()) }()
	for _, sys := range append([]system{floorSystem()}, chosen...) { // the probes need the floor, whether or not it was chosen
		if running[sys.name] != nil {
			continue
		}
		c := b.latencyCluster(sys)
		if err := c.start(ctx); err != nil {
			return err
		}
		running[sys.name] = c

		if err := b.warmCaches(ctx, c); err != nil {
			return fmt.Errorf("warm the caches of %s: %w", sys.name, err)
		}
		if _, err := waitIdle(ctx, c.nodePIDs(), idleInterval); err != nil {
			return err
		}
	}

	return b.runBlocks(chosen, func(order []system) (block, error) { return b.measureBlock(ctx, order, running) })
}

// warmCaches reads every key once, because all slices of a run together read too few keys to fill the caches.
func (b *benchmark) warmCaches(ctx context.Context, c *cluster) error {
	if c.sys.name == floorName {
		return nil
	}

	b.logf("%s: reading %d keys", c.sys.name, b.keys)
	t, err := c.sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return err
	}
	return errors.Join(loadgen.Fill(ctx, readOnlyTarget{t}, b.newLoad(puts, fillClients)), t.Close())
}

// readOnlyTarget reads the key of each put instead of writing it.
type readOnlyTarget struct{ target }

func (t readOnlyTarget) Put(ctx context.Context, key string, _ []byte) error { return t.Get(ctx, key) }

// fillPageCache reads every file under dir, because the kernel may have evicted them while other systems had their
// turn.
func fillPageCache(dir string) error {
	return walkFiles(dir, func(f *os.File) error {
		_, err := io.Copy(io.Discard, f)
		return err
	})
}

// walkFiles opens every file under dir and passes it to visit. The nodes are running, so files may disappear.
func walkFiles(dir string, visit func(*os.File) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(path); err == nil {
				err = errors.Join(visit(f), f.Close())
			}
		}
		return ignoreNotExist(err)
	})
}

// latencyCluster returns a stopped cluster of sys. Its directory and ports are the same in every invocation, because
// nodes store the addresses of their peers.
func (b *benchmark) latencyCluster(sys system) *cluster {
	ports := make([]int, nodes*portsPerNode)
	first := b.port + len(ports)*slices.IndexFunc(allSystems(), func(s system) bool { return s.name == sys.name })
	for i := range ports {
		ports[i] = first + i
	}
	return &cluster{sys: sys, dir: filepath.Join(b.dir, "latency-"+sys.name), config: nodeConfig{System: sys.name, Ports: ports, Path: sys.path}}
}

// preload stores the keys, unless an earlier invocation with the same -dir has. After a bulk load it overwrites a
// quarter of them with ordinary puts, so that the store has stale versions to compact, as one in service does.
func (b *benchmark) preload(ctx context.Context, sys system) error {
	if sys.name == floorName {
		return nil
	}

	// The marker is written last, and records the settings that the stored data depends on.
	c := b.latencyCluster(sys)
	marker := filepath.Join(c.dir, "preloaded")
	contents := fmt.Sprintln(b.keys, b.size, c.config.Ports[0])
	if found, err := os.ReadFile(marker); err == nil && string(found) == contents {
		return nil
	}
	if err := os.RemoveAll(c.dir); err != nil {
		return err
	}

	b.logf("%s: storing %d keys", sys.name, b.keys)
	if err := c.start(ctx); err != nil {
		return err
	}
	if err := errors.Join(b.fillCluster(ctx, c), c.stop()); err != nil {
		return err
	}
	return os.WriteFile(marker, []byte(contents), 0o600)
}

func (b *benchmark) fillCluster(ctx context.Context, c *cluster) error {
	l := b.newLoad(puts, fillClients)
	if c.sys.growth != nil {
		if err := c.sys.growth.fill(ctx, c, l, b.logf); err != nil {
			return err
		}
		l.Keys = max(l.Keys/4, 1)
	}
	t, err := c.sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return err
	}
	return errors.Join(loadgen.Fill(ctx, t, l), t.Close())
}
