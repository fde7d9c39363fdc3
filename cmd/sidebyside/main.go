package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/hengedb/henge/cmd/internal/timerslack"
)

func main() {
	timerslack.Relax() // the node processes inherit the timer slack
	if len(os.Args) == 3 && os.Args[1] == nodeArgument {
		// Nodes exit when their standard input is closed; the parent handles Ctrl-C.
		signal.Ignore(os.Interrupt)
		exit(runNode(os.Args[2]))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	exit(run(ctx, os.Args[1:]))
}

func exit(err error) {
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "sidebyside:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

type options struct {
	systems     []string
	clients     []int
	rounds      int
	peerRounds  int // rounds of the systems other than Henge; 0 means the same as rounds
	primaryOnly bool
	putsOnly    bool
	goodput     bool
	embedded    bool
	catalogue   bool
	void        bool // whether noisy blocks are void
	seconds     float64
	warmUp      float64
	keys        int
	size        int
	seed        uint64
	datasets    []datasetSize // sizes for -growth
	openLoops   []openLoop    // loads for -latency
	port        int           // first port for -latency
	dir         string        // for data and logs
	out         string        // for the results
	henge       string
	before      string

	loadGroups    []string   // the open loops of -catalogue
	searchSteps   int        // the loads of each search of -catalogue
	cases         []string   // the loads of -before
	comparedRates []openLoop // the loads of its case "latency"
}

// latencyDefaults replace the defaults of other flags when -latency is set. README.md gives the reasons.
var latencyDefaults = []string{"-systems", "henge,etcd,nats-sync,floor", "-seconds", "60", "-keys", "50000", "-rounds", "10", "-warm-up", "0.25"}

func (o *options) defineFlags(flags *flag.FlagSet) {
	flags.IntVar(&o.rounds, "rounds", 3, "number of rounds over all systems, whose medians the table shows; with -latency, of valid blocks")
	flags.IntVar(&o.peerRounds, "peer-rounds", 0, "measure the systems other than Henge only in this many rounds (default, and always with -latency: in all)")
	flags.BoolVar(&o.void, "void", false, "with -latency, probe the machine between slices, and repeat the blocks in which it was noisy")
	flags.BoolVar(&o.primaryOnly, "primary-only", false, "measure each system only through its first client and consistency level")
	flags.BoolVar(&o.goodput, "goodput", false, "measure successful puts at 2 and 4 times each system's capacity instead")
	flags.BoolVar(&o.putsOnly, "puts-only", false, "leave out the workloads with reads, and failover")
	flags.BoolVar(&o.embedded, "embedded", false, "measure one embedded node beside bbolt, Badger and Pebble instead, with the defaults "+strings.Join(embeddedDefaults, " "))
	flags.BoolVar(&o.catalogue, "catalogue", false, "measure Henge with more data than memory instead, with the defaults "+strings.Join(catalogueDefaults, " "))
	flags.Float64Var(&o.seconds, "seconds", 10, "duration of each workload")
	flags.Float64Var(&o.warmUp, "warm-up", 2, "seconds of warm-up before each workload")
	flags.IntVar(&o.keys, "keys", 100_000, "number of keys, loaded first and then accessed uniformly")
	flags.IntVar(&o.size, "size", 1024, "value size in bytes")
	flags.Uint64Var(&o.seed, "seed", 1, "random seed for keys and values")
	flags.IntVar(&o.port, "port", 23000, "first of 100 loopback ports for -latency")
	flags.StringVar(&o.dir, "dir", "", "directory for data and logs; -latency reuses the keys that it stored there (default: a temporary directory, removed at the end)")
	flags.StringVar(&o.out, "out", "results", "directory for tables, charts and raw results")
	flags.StringVar(&o.henge, "henge", "", "henge binary to measure (default: built from this source tree)")
	flags.StringVar(&o.before, "before", "", "compare with this henge binary of another version instead, with the defaults "+strings.Join(comparisonDefaults, " "))
	flags.IntVar(&o.searchSteps, "steps", 4, "with -catalogue, the number of open loops of each mix in the search for the highest rate")
}

func parseFlags(args []string) (o options, err error) {
	var all []string
	for _, s := range allSystems() {
		if s.name != hengeBefore && s.name != hengeControl && s.name != floorName {
			all = append(all, s.name)
		}
	}

	flags := flag.NewFlagSet("sidebyside", flag.ContinueOnError)
	o.defineFlags(flags)
	growth := flags.String("growth", "", "measure scaling at these numbers of keys instead, such as 10000,1000000,10000000x100 (x100: values of 100 bytes)")
	latency := flags.Bool("latency", false, "measure latency at fixed rates instead, with the defaults "+strings.Join(latencyDefaults, " "))
	rates := flags.String("rates", "put:500:4,get:3500:1", "comma-separated loads of -latency and of -cases latency, each OPERATION:RATE or OPERATION:RATE:SECONDS")
	multiple := flags.Float64("multiple", 5, "with -catalogue and without -keys, the size of a node's data as a multiple of its memory")
	loadGroups := flags.String("loads", "search,ttl", "comma-separated open loops of -catalogue: the search for the highest rate, and a load in a bucket with a TTL")
	cases := flags.String("cases", plainCase, "comma-separated cases of -before: plain, small, large, one-client, 512-clients, linearizable, http, embedded and latency")
	chosen := flags.String("systems", strings.Join(all, ","), "comma-separated systems to measure")
	clients := flags.String("clients", "16,64", "comma-separated numbers of concurrent clients")

	if err := flags.Parse(args); err != nil {
		return o, err
	}

	// Parse again behind the defaults of the chosen mode, because the last value of a flag applies.
	var defaults []string
	switch {
	case *latency:
		defaults = latencyDefaults
	case o.embedded:
		defaults = embeddedDefaults
	case o.catalogue:
		defaults = catalogueDefaults
	case o.before != "":
		defaults = comparisonDefaults
	}
	if err := flags.Parse(slices.Concat(defaults, args)); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected arguments %q: only flags are accepted", flags.Args())
	}

	if o.catalogue && o.keys == 0 {
		o.keys = int(*multiple * (catalogueMemoryMiB << 20) / float64(max(o.size, 1)))
	}

	o.loadGroups = strings.Split(*loadGroups, ",")
	o.cases = strings.Split(*cases, ",")
	o.systems = strings.Split(*chosen, ",")
	if o.before != "" {
		o.systems = append(o.systems, hengeBefore, hengeControl)
	}
	for word := range strings.SplitSeq(*clients, ",") {
		n, err := strconv.Atoi(word)
		if err != nil {
			return o, fmt.Errorf("-clients: %w", err)
		}
		o.clients = append(o.clients, n)
	}

	if *growth != "" {
		o.datasets, err = parseDatasetSizes(*growth, o.size)
		if err != nil {
			return o, fmt.Errorf("-growth: %w", err)
		}
	}
	if *latency {
		o.openLoops, err = parseOpenLoops(*rates, o.seconds)
	} else if o.before != "" {
		o.comparedRates, err = parseOpenLoops(*rates, o.seconds)
	}
	if err != nil {
		return o, fmt.Errorf("-rates: %w", err)
	}
	return o, o.validate()
}

// validate rejects unknown systems and invalid workload settings.
func (o options) validate() error {
	modes := 0
	for _, isSet := range []bool{len(o.datasets) > 0, len(o.openLoops) > 0, o.goodput, o.putsOnly, o.embedded, o.catalogue, o.before != ""} {
		if isSet {
			modes++
		}
	}

	switch {
	case o.rounds < 1:
		return fmt.Errorf("-rounds %d: want at least 1", o.rounds)
	case o.peerRounds < 0 || o.peerRounds > o.rounds:
		return fmt.Errorf("-peer-rounds %d: want 0 to -rounds, which is %d", o.peerRounds, o.rounds)
	case modes > 1:
		return errors.New("-growth, -latency, -goodput, -puts-only, -embedded, -catalogue and -before cannot be combined")
	}
	if o.catalogue {
		if err := o.validateCatalogue(); err != nil {
			return err
		}
	}
	if o.before != "" {
		if err := o.validateComparison(); err != nil {
			return err
		}
	}

	for _, name := range o.systems {
		if _, err := findSystem(name); err != nil {
			return err
		}
	}
	b := benchmark{options: o}
	for _, n := range o.clients {
		if err := b.newLoad(puts, n).Validate(); err != nil {
			return err
		}
	}
	return nil
}

func run(ctx context.Context, args []string) (err error) {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	// After a failure the directory is kept, because it has the nodes' logs.
	if o.dir == "" {
		o.dir, err = os.MkdirTemp("", "sidebyside-")
		if err != nil {
			return err
		}
		defer func() {
			if err == nil || ctx.Err() != nil {
				err = errors.Join(err, os.RemoveAll(o.dir))
			}
		}()
	}

	b := &benchmark{options: o, log: os.Stderr}
	if b.embedded {
		failed := b.measureEmbedded(ctx)
		return errors.Join(failed, b.writeEmbeddedResults())
	}

	chosen, err := b.selectSystems(ctx)
	if err != nil {
		return err
	}

	if b.catalogue {
		return b.measureCatalogue(ctx, chosen[0])
	}
	if b.before != "" {
		failed := b.measureComparison(ctx, chosen)
		return errors.Join(failed, b.writeComparison(chosen))
	}
	if len(b.datasets) > 0 {
		failed := b.measureGrowth(ctx, chosen)
		return errors.Join(failed, b.writeGrowthResults())
	}
	if len(b.openLoops) > 0 {
		failed := b.measureLatency(ctx, chosen)
		return errors.Join(failed, b.writeLatencyResults())
	}
	failed := b.runRounds(chosen, func(sys system, round int) error { return b.measureSystem(ctx, sys, round) })
	// Write the partial results even after a failure.
	return errors.Join(failed, b.writeResults())
}

// selectSystems returns the requested systems with their binaries resolved.
func (b *benchmark) selectSystems(ctx context.Context) (chosen []system, err error) {
	for _, sys := range allSystems() {
		if !slices.Contains(b.systems, sys.name) {
			continue
		}
		if b.primaryOnly {
			sys.accessPaths = sys.accessPaths[:1]
		}

		sys.path, err = b.findBinary(ctx, sys.name)
		if err != nil {
			return nil, fmt.Errorf("find the binary of %s: %w", sys.name, err)
		}
		chosen = append(chosen, sys)
	}
	return chosen, nil
}

// findBinary returns the path of a system's binary, or "" for a system that runs as a library. Henge is built from
// source unless -henge is set.
func (b *benchmark) findBinary(ctx context.Context, name string) (string, error) {
	given := map[string]string{hengeCommand: b.henge, hengeLinearizable: b.henge, hengeHTTP: b.henge, hengeBefore: b.before, hengeControl: b.before}[name]
	switch {
	case given != "":
		return exec.LookPath(given)
	case name == hengeCommand, name == hengeLinearizable, name == hengeHTTP:
		return b.buildHenge(ctx)
	}
	return "", nil
}

// buildHenge builds cmd/henge in the enclosing source tree. Like a release, it uses no cgo, which changes where Pebble
// allocates its block cache.
func (b *benchmark) buildHenge(ctx context.Context) (string, error) {
	found, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/hengedb/henge").Output()
	if err != nil {
		return "", fmt.Errorf("find the henge source tree (run this in cmd/sidebyside, or set -henge): %w", err)
	}
	path := filepath.Join(b.dir, hengeCommand)
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "./cmd/henge")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	build.Dir = strings.TrimSpace(string(found))
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build henge: %w\n%s", err, out)
	}
	return path, nil
}
