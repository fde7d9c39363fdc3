package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// This file compares two versions of Henge. Each is driven by its own "henge bench", because a client of this source tree
// need not speak the fastest protocol of another version's nodes. README.md states the method.

// comparisonDefaults replace the defaults of other flags when -before is set.
var comparisonDefaults = []string{
	"-systems", hengeCommand, "-clients", "64", "-keys", "10000", "-seconds", "0.5", "-warm-up", "0.25", "-rounds", "30", "-rates", "put:500:2,get:1500:1",
}

// turnIdleInterval is how long a cluster must be idle after its turn, so that its compactions do not slow down the next
// one. It is shorter than idleInterval, which would halve the number of rounds.
const turnIdleInterval = 100 * time.Millisecond

// plainCase is the case in which the systems other than Henge take part.
const plainCase = "plain"

// comparedLoad is one load of a comparison.
type comparedLoad struct {
	loadgen.Load
	caseName string // its name in -cases
	bucket   string
	kind     clientKind
}

// clientKind is the way in which "henge bench" reaches the nodes.
type clientKind int

const (
	goClient     clientKind = iota
	plainHTTP               // net/http
	embeddedNode            // one node of a new cluster, in the load generator's process
)

const linearizableBucket = "linearizable"

func (l comparedLoad) String() string {
	if l.Rate > 0 {
		return fmt.Sprintf("%s: %s %ss/s", l.caseName, formatFigure(l.Rate), l.Workload.Name)
	}
	return l.caseName + ": " + l.Workload.Name
}

// comparedLoads returns the loads of all cases. Values of each size have a bucket of their own.
func (b *benchmark) comparedLoads() (all []comparedLoad) {
	plain := func(caseName string, w loadgen.Workload) comparedLoad {
		return comparedLoad{Load: b.newLoad(w, b.maxClients()), caseName: caseName, bucket: bucketName}
	}
	for _, w := range loads {
		all = append(all, plain(plainCase, w))
	}

	for _, variant := range []struct {
		name  string
		apply func(*comparedLoad)
	}{
		{"small", func(l *comparedLoad) { l.resize("small", 100, l.Keys) }},
		{"large", func(l *comparedLoad) { l.resize("large", 100<<10, max(l.Keys/100, 1)) }},
		{"one-client", func(l *comparedLoad) { l.Clients = 1 }},
		{"512-clients", func(l *comparedLoad) { l.Clients = 512 }},
		{"linearizable", func(l *comparedLoad) { l.bucket = linearizableBucket }},
		{"http", func(l *comparedLoad) { l.kind = plainHTTP }},
		{"embedded", func(l *comparedLoad) {
			l.kind = embeddedNode
			l.Keys = max(l.Keys/10, 1) // every turn stores them again
		}},
	} {
		for _, w := range []loadgen.Workload{puts, reads} {
			l := plain(variant.name, w)
			variant.apply(&l)
			all = append(all, l)
		}
	}

	for _, loop := range b.comparedRates {
		l := plain("latency", loop.workload)
		l.Clients *= spareClients
		l.Rate = loop.rate
		l.Duration = time.Duration(loop.seconds * float64(time.Second))
		all = append(all, l)
	}
	return all
}

func (l *comparedLoad) resize(bucket string, size, keys int) {
	l.bucket = bucket
	l.Size = size
	l.Keys = keys
}

// chosenLoads returns the loads of the cases that -cases names.
func (b *benchmark) chosenLoads() []comparedLoad {
	return slices.DeleteFunc(b.comparedLoads(), func(l comparedLoad) bool { return !slices.Contains(b.cases, l.caseName) })
}

// validateComparison rejects the options that -before cannot follow.
func (o options) validateComparison() error {
	known := slices.Compact(mapSlices((&benchmark{options: o}).comparedLoads(), func(l comparedLoad) string { return l.caseName }))
	for _, name := range o.cases {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown case %q: want one of %s", name, strings.Join(known, ", "))
		}
	}

	if !slices.Contains(o.systems, hengeCommand) {
		return errors.New("-before needs henge in -systems")
	}
	return nil
}

// isVersion reports whether the system is one of the clusters that its own "henge bench" drives.
func (s system) isVersion() bool {
	return s.name == hengeCommand || s.name == hengeBefore || s.name == hengeControl
}

// measureComparison runs the chosen loads in rounds. In a round, the clusters take turns at each load in random order, so
// that the turns that are compared lie within seconds of each other.
func (b *benchmark) measureComparison(ctx context.Context, chosen []system) (err error) {
	running := clusterSet{}
	defer func() { err = errors.Join(err, running.stop()) }()
	for _, sys := range chosen {
		c, err := startCluster(ctx, sys, filepath.Join(b.dir, "compare-"+sys.name))
		if err != nil {
			return err
		}
		running[sys.name] = c

		if err := b.fillCompared(ctx, c); err != nil {
			return fmt.Errorf("store the keys of %s: %w", sys.name, err)
		}
	}

	random := rand.New(rand.NewPCG(b.seed, 0))
	for round := range b.rounds {
		for _, l := range b.chosenLoads() {
			l.Seed += uint64(round) + 1
			for _, i := range random.Perm(len(chosen)) {
				if err := b.takeTurn(ctx, running[chosen[i].name], l, round); err != nil {
					return fmt.Errorf("round %d, %s, %s: %w", round+1, chosen[i].name, l, err)
				}
			}
		}
	}
	return nil
}

// fillCompared stores the keys of the chosen loads.
func (b *benchmark) fillCompared(ctx context.Context, c *cluster) error {
	b.logf("%s: storing the keys", c.sys.name)
	if !c.sys.isVersion() {
		t, err := c.sys.accessPaths[0].open(ctx, c.config)
		if err != nil {
			return err
		}
		return errors.Join(loadgen.Fill(ctx, t, b.newLoad(puts, fillClients)), t.Close())
	}

	isFilled := map[string]bool{}
	return withHengeClient(c.config, func(h *client.Client) error {
		for _, l := range b.chosenLoads() {
			if isFilled[l.bucket] || l.kind == embeddedNode {
				continue
			}
			isFilled[l.bucket] = true

			if l.bucket == linearizableBucket {
				if _, err := h.CreateBucket(ctx, l.bucket, client.BucketChange{Linearizable: new(true)}); err != nil {
					return err
				}
			}
			l.Clients = fillClients
			if err := loadgen.Fill(ctx, &hengeClient{c: h, keys: h.Bucket(l.bucket)}, l.Load); err != nil {
				return err
			}
		}
		return nil
	})
}

// takeTurn runs one load on one cluster, adds the result to b.points, and waits until the cluster is idle.
func (b *benchmark) takeTurn(ctx context.Context, c *cluster, l comparedLoad, round int) error {
	run := runOwnClient
	switch {
	case c.sys.isVersion():
		run = b.runBench
	case l.caseName != plainCase:
		return nil
	}
	p, err := run(ctx, c, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}
	if p.Rate == 0 {
		return fmt.Errorf("no request succeeded: %s", p.Failure)
	}

	p.System = c.sys.accessPaths[0].name
	p.Load = l.String()
	p.Clients = l.Clients
	p.Round = round + 1
	b.points = append(b.points, p)
	b.logf("round %d, %s, %s: %.0f/s, p99 %s ms, %d failed %s", p.Round, p.System, p.Load, p.Rate, formatMillis(p.P99), p.Failed, p.Failure)

	_, err = waitIdle(ctx, c.nodePIDs(), turnIdleInterval)
	return err
}

// runOwnClient runs a load from this process. It connects anew, as "henge bench" has to.
func runOwnClient(ctx context.Context, c *cluster, l comparedLoad) (measurement, error) {
	t, err := c.sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return measurement{}, err
	}
	l.Processes = c.processes()
	r, err := loadgen.Run(ctx, t, l.Load)
	return newMeasurement(r), errors.Join(err, t.Close())
}

// runBench runs a load with the "henge bench" of the cluster's binary.
func (b *benchmark) runBench(ctx context.Context, c *cluster, l comparedLoad) (measurement, error) {
	var stderr bytes.Buffer
	bench := exec.CommandContext(ctx, c.sys.path, benchArgs(c.config, l)...)
	bench.Env = append(os.Environ(), "TMPDIR="+b.dir) // for the data of an embedded node
	bench.Stderr = &stderr

	// The command also fails if a request has failed, but its report then counts those.
	out, runErr := bench.Output()
	var report benchReport
	if err := json.Unmarshal(out, &report); err != nil {
		return measurement{}, fmt.Errorf("henge bench: %w\n%s", errors.Join(runErr, err), &stderr)
	}
	p := report.toMeasurement()
	if runErr != nil && p.Failed == 0 {
		return p, fmt.Errorf("henge bench: %w\n%s", runErr, &stderr)
	}
	return p, nil
}

// benchArgs returns the arguments with which "henge bench" runs a load.
func benchArgs(s nodeConfig, l comparedLoad) []string {
	args := []string{
		"bench", "--output=json", "--bucket=" + l.bucket, "--keys-by=uniform",
		fmt.Sprint("--keys=", l.Keys), fmt.Sprint("--size=", l.Size), fmt.Sprint("--clients=", l.Clients), fmt.Sprint("--rate=", l.Rate),
		fmt.Sprint("--seed=", l.Seed), fmt.Sprint("--warm-up=", l.WarmUp), fmt.Sprint("--duration=", l.Duration),
	}
	byReadShare := map[int]string{0: "--mix=put", 50: "--mix=mixed", 95: "--workload=b", 100: "--mix=get"}
	args = append(args, byReadShare[l.Workload.Shares[loadgen.Get]])

	if l.kind == embeddedNode {
		return append(args, "--embedded")
	}
	if l.kind == plainHTTP {
		args = append(args, "--target=http")
	}
	return append(args, "--no-fill", "--url=http://"+strings.Join(s.addrs(clientPort), ",http://"))
}

// benchReport is a part of the JSON output of "henge bench".
type benchReport struct {
	Rate      float64         `json:"per_second"`
	Unsent    int64           `json:"unsent"`
	Processes []loadgen.Usage `json:"processes"` // the load generator is first
	Verbs     []struct {
		Count  int64            `json:"count"`
		P99    float64          `json:"p99_us"`
		Errors map[string]int64 `json:"errors"`
	} `json:"verbs"`
}

// toMeasurement returns the rate, the CPU, the failures, and the p99 of the most frequent operation.
func (r benchReport) toMeasurement() measurement {
	p := measurement{Rate: r.Rate, Failed: r.Unsent}
	var maxRequests int64
	maxFailures := r.Unsent
	if r.Unsent > 0 {
		p.Failure = unsentFailure
	}

	for _, verb := range r.Verbs {
		if verb.Count > maxRequests {
			maxRequests = verb.Count
			p.P99 = verb.P99
		}
		for kind, n := range verb.Errors {
			p.Failed += n
			if n > maxFailures {
				maxFailures = n
				p.Failure = kind
			}
		}
	}

	for i, u := range r.Processes {
		switch {
		case u.Error != "":
			p.Unmeasured = u.Error
		case i == 0:
			p.CPULoad = u.CPU
		default:
			p.CPUNodes += u.CPU
		}
	}
	return p
}
