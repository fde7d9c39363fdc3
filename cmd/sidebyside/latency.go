package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/chart"
)

// openLoop is a load of -latency: one operation at a fixed rate.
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

// measureLatency runs the open loops against each system in turn, for all rounds. A cluster keeps running from its
// first round to its last, because a restart would empty its memtables and caches, and a short round would then end
// before the first flush.
func (b *benchmark) measureLatency(ctx context.Context, chosen []system) (err error) {
	running := make(map[string]*cluster)
	defer func() {
		for _, c := range running {
			err = errors.Join(err, c.stop())
		}
	}()

	// Preload all systems before the first round, so that no bulk load disturbs a measurement.
	for _, sys := range chosen {
		if err := b.preload(ctx, sys); err != nil {
			return fmt.Errorf("preload %s: %w", sys.name, err)
		}
	}
	return b.runRounds(chosen, func(sys system, round int) error {
		if round == 0 {
			c := b.latencyCluster(sys)
			if err := c.start(ctx); err != nil {
				return err
			}
			running[sys.name] = c
		}

		c := running[sys.name]
		if err := fillPageCache(c.dir); err != nil {
			return err
		}
		if err := b.measureOpenLoops(ctx, c, round); err != nil || round < b.roundsOf(sys)-1 {
			return err
		}
		delete(running, sys.name)
		return c.stop()
	})
}

// fillPageCache reads every file under dir, because the kernel may have evicted them while other systems had their
// turn. The nodes are running, so files may disappear.
func fillPageCache(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(path); err == nil {
				_, err = io.Copy(io.Discard, f)
				err = errors.Join(err, f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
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
	contents := fmt.Sprintln(b.keys, b.size, b.port)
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

// measureOpenLoops runs one round of all open loops through the system's primary client.
func (b *benchmark) measureOpenLoops(ctx context.Context, c *cluster, round int) (err error) {
	d := c.sys.accessPaths[0]
	t, err := d.open(ctx, c.config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()

	for i, loop := range b.openLoops {
		l := b.newLoad(loop.workload, spareClients*b.maxClients())
		l.Workload.Name = loop.String()
		l.Rate = loop.rate
		l.Duration = time.Duration(loop.seconds * float64(time.Second))
		// Each loop of each round gets its own seed, or it would find the previous one's keys in the caches.
		l.Seed += uint64(round*len(b.openLoops) + i)
		if err := b.measureLoad(ctx, c, d.name, t, l, round); err != nil {
			return err
		}
	}
	return nil
}

func (b *benchmark) writeLatencyResults(skipped []string) error {
	var names, durations []string
	for _, l := range b.openLoops {
		names = append(names, l.String())
		durations = append(durations, fmt.Sprintf("%s for %g s", l, l.seconds))
	}
	all := medianRows(b.points, names, []int{spareClients * b.maxClients()})
	if len(all) == 0 {
		return errors.New("nothing was measured")
	}

	setup := fmt.Sprintf("Three nodes and the load generator on one machine with %d cores (%s/%s), %d uniformly chosen keys, values of %d bytes, "+
		"open loop: %s, each after %g s of warm-up. Latency counts from the time that a request was due. Medians of %s.",
		runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, b.keys, b.size, strings.Join(durations, ", "), b.warmUp, b.describeRounds())
	raw, err := json.MarshalIndent(map[string]any{"conditions": setup, "medians": all, "rounds": b.points}, "", "  ")
	if err != nil {
		return err
	}

	files := map[string][]byte{"latency.json": raw}
	for _, l := range b.openLoops {
		files["latency-"+l.workload.Name+".svg"] = []byte(b.latencyChart(all, l.workload.Name).SVG())
	}
	return b.writeFiles(b.formatMarkdown(setup, all, skipped), files, "latency.md")
}

// latencyChart plots each system's p99 latency of one operation against the offered load.
func (b *benchmark) latencyChart(all []medianRow, op string) chart.Chart {
	c := chart.Chart{Title: "p99 latency of " + op + "s", XLabel: "offered load, " + op + "s per second", X: chart.Amount, Y: chart.Duration}
	loops := slices.SortedFunc(slices.Values(b.openLoops), func(a, b openLoop) int { return cmp.Compare(a.rate, b.rate) })
	for _, d := range allAccessPaths() {
		s := chart.Series{Name: d.name}
		for _, l := range loops {
			if i := slices.IndexFunc(all, func(r medianRow) bool { return r.System == d.name && r.Load == l.String() }); i >= 0 && l.workload.Name == op {
				s.Points = append(s.Points, chart.Point{X: l.rate, Y: all[i].P99 / 1e6})
			}
		}

		if len(s.Points) == 1 { // a line needs two points
			s.Mark = len(c.Series) + 1
		}
		if len(s.Points) > 0 {
			c.Series = append(c.Series, s)
		}
	}
	return c
}
