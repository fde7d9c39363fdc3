package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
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
	systems         []string
	cases           []string
	openLoops       []openLoop // the loads of the case "latency"
	clients         int
	rounds          int
	faultRounds     int // rounds of the disruptive loads
	seconds         float64
	warmUp          float64
	overloadSeconds float64
	keys            int
	size            int
	seed            uint64
	dir             string // for data and logs
	out             string // for the results
	henge           string
	before          string

	embedded    bool
	catalogue   bool
	loadGroups  []string // the open loops of -catalogue
	searchSteps int      // the loads of each search of -catalogue
}

func (o *options) defineFlags(flags *flag.FlagSet) {
	flags.IntVar(&o.clients, "clients", 64, "number of concurrent clients of a closed loop")
	flags.IntVar(&o.rounds, "rounds", 7, "number of rounds, in each of which every cluster has one turn at each load")
	flags.IntVar(&o.faultRounds, "fault-rounds", 3, "number of rounds of the cases of goodput and failover, which follow the others")
	flags.Float64Var(&o.seconds, "seconds", 0.5, "duration of a turn")
	flags.Float64Var(&o.warmUp, "warm-up", 0.25, "seconds of warm-up before each turn")
	flags.Float64Var(&o.overloadSeconds, "overload", 7, "seconds of overload in a turn of the cases of goodput")
	flags.IntVar(&o.keys, "keys", 10_000, "number of keys, loaded first and then accessed uniformly")
	flags.IntVar(&o.size, "size", 1024, "value size in bytes")
	flags.Uint64Var(&o.seed, "seed", 1, "random seed for the order of turns, and for the keys and values of gets and puts")
	flags.StringVar(&o.dir, "dir", "", "directory for data and logs (default: a temporary directory, removed at the end)")
	flags.StringVar(&o.out, "out", "results", "directory for tables and raw results")
	flags.StringVar(&o.henge, "henge", "", "henge binary to measure (default: built from this source tree)")
	flags.StringVar(&o.before, "before", "", "henge binary of another version to compare with, which the control then runs too")
	flags.BoolVar(&o.embedded, "embedded", false, "measure one embedded node beside bbolt, Badger and Pebble instead, with the defaults "+strings.Join(embeddedDefaults, " "))
	flags.BoolVar(&o.catalogue, "catalogue", false, "measure Henge with more data than memory instead, with the defaults "+strings.Join(catalogueDefaults, " "))
	flags.IntVar(&o.searchSteps, "steps", 4, "with -catalogue, the number of open loops of each mix in the search for the highest rate")
}

func parseFlags(args []string) (o options, err error) {
	flags := flag.NewFlagSet("sidebyside", flag.ContinueOnError)
	o.defineFlags(flags)
	systemNames := mapSlices(allSystems(), func(s system) string { return s.name })
	systems := flags.String("systems", "henge,linearizable,etcd,nats-sync", "comma-separated systems: "+strings.Join(systemNames, ", "))
	cases := flags.String("cases", "latency,plain,swap,update,kill", "comma-separated cases: "+strings.Join(new(benchmark).caseNames(), ", "))
	rates := flags.String("rates", "put:500:1,get:1500:0.5", "comma-separated loads of the case latency, each OPERATION:RATE or OPERATION:RATE:SECONDS")
	multiple := flags.Float64("multiple", 5, "with -catalogue and without -keys, the size of a node's data as a multiple of its memory")
	loadGroups := flags.String("loads", "search,ttl", "comma-separated open loops of -catalogue: the search for the highest rate, and a load in a bucket with a TTL")

	if err := flags.Parse(args); err != nil {
		return o, err
	}

	// Parse again behind the defaults of the chosen mode, because the last value of a flag applies.
	var defaults []string
	switch {
	case o.embedded:
		defaults = embeddedDefaults
	case o.catalogue:
		defaults = catalogueDefaults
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
	o.systems = strings.Split(*systems, ",")
	o.openLoops, err = parseOpenLoops(*rates, o.seconds)
	if err != nil {
		return o, fmt.Errorf("-rates: %w", err)
	}
	return o, o.validate()
}

// validate rejects unknown systems and cases, and invalid workload settings.
func (o options) validate() error {
	switch {
	case o.rounds < 1:
		return fmt.Errorf("-rounds %d: want at least 1", o.rounds)
	case o.faultRounds < 1:
		return fmt.Errorf("-fault-rounds %d: want at least 1", o.faultRounds)
	case !(o.overloadSeconds >= 1):
		return fmt.Errorf("-overload %g: want at least 1, because goodput is sampled once a second", o.overloadSeconds)
	case o.embedded && o.catalogue, o.before != "" && (o.embedded || o.catalogue):
		return errors.New("-embedded, -catalogue and -before cannot be combined")
	}
	if o.catalogue {
		if err := o.validateCatalogue(); err != nil {
			return err
		}
	}

	if !slices.Contains(o.systems, hengeCommand) && !slices.Contains(o.systems, hengeLinearizable) {
		return errors.New("-systems needs henge or linearizable")
	}
	for _, name := range o.systems {
		if _, err := findSystem(name); err != nil {
			return err
		}
	}
	b := benchmark{options: o}
	for _, name := range o.cases {
		if !slices.Contains(b.caseNames(), name) {
			return fmt.Errorf("unknown case %q: want one of %s", name, strings.Join(b.caseNames(), ", "))
		}
	}
	return b.newLoad(puts, o.clients).Validate()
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

	// Write the partial results even after a failure.
	failed := b.measureComparison(ctx, chosen)
	return errors.Join(failed, b.writeComparison(chosen))
}

// selectSystems returns a system for each cluster to start. Each of Henge's is followed by the other version, if there is
// one, and by its control.
func (b *benchmark) selectSystems(ctx context.Context) (chosen []system, err error) {
	measured, err := b.findHenge(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the binary of Henge: %w", err)
	}
	control, err := exec.LookPath(cmp.Or(b.before, measured))
	if err != nil {
		return nil, fmt.Errorf("find the binary of the control: %w", err)
	}

	for _, sys := range allSystems() {
		add := func(r role, path string) {
			sys.role = r
			sys.path = path
			chosen = append(chosen, sys)
		}

		switch {
		case !slices.Contains(b.systems, sys.name):
		case !sys.isHenge():
			add(measuredRole, "")
		default:
			add(measuredRole, measured)
			if b.before != "" {
				add(beforeRole, control)
			}
			add(controlRole, control)
		}
	}
	return chosen, nil
}

// findHenge returns the path of the binary to measure, which is built from source unless -henge is set.
func (b *benchmark) findHenge(ctx context.Context) (string, error) {
	if b.henge != "" {
		return exec.LookPath(b.henge)
	}
	return b.buildHenge(ctx)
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
