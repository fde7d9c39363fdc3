package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/bench"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/internal/loadgen"
)

type benchFlags struct {
	bucketTarget
	requestFlags
	opts         bench.Options
	mix          string
	workload     string
	distribution string
	targetKind   string
	embedded     bool
	catalogue    bool
	noFill       bool
	dir          string
	html         string
	pids         []int
}

// Values of --target.
const (
	targetClient = "client"
	targetHTTP   = "http"
)

func (a *app) benchCommand() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster",
		Long: `Generates load and reports latency, throughput, failures by kind, and the CPU and memory use
of the nodes on this machine.

The load is a mix of gets and puts (--mix), a YCSB workload (--workload a, b, c, d or f;
load writes each key once), or a product catalogue (--catalogue: 10 KiB values, 95% reads
and a few hot keys). --keys-by sets the key distribution: uniform, zipfian or latest.

By default each client waits for a response before it sends its next request (closed loop).
With --rate, requests are sent at a fixed rate (open loop), and latency is measured from
each request's scheduled time.

--target client uses the Go client, which routes each request to a replica of its key.
--target http sends plain HTTP to the URLs, round-robin. --embedded starts a new three-node
cluster with one node embedded in this process.

Workloads that read first write every key once. The exit code is 1 if any request failed.`,
		Example: `  henge bench --workload b --clients 64
  henge bench --mix put --rate 5000 --duration 30s
  henge bench --embedded --catalogue --html catalogue.html`,
		Args: f.validateArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runBench(cmd, &f) },
	}
	f.addBenchFlags(cmd)
	return cmd
}

func (f *benchFlags) addBenchFlags(cmd *cobra.Command) {
	f.addFlags(cmd, "bucket to use")
	cmd.Flags().Lookup("bucket").DefValue = "bench"
	f.bucket = "bench"
	f.addWrite(cmd)
	f.addReadQuorum(cmd)

	flags := cmd.Flags()
	flags.IntVarP(&f.opts.Clients, "clients", "c", 16, "number of concurrent clients; with --rate, the maximum")
	durationVar(flags, &f.opts.Duration, "duration", 10*time.Second, "how long to measure; workload load runs until all keys are written, unless this is set")
	durationVar(flags, &f.opts.WarmUp, "warm-up", 0, "how long to send requests before measuring")
	flags.Float64Var(&f.opts.Rate, "rate", 0, "requests per second (open loop)")
	flags.IntVar(&f.opts.Size, "size", 1024, "value size in bytes")
	flags.IntVar(&f.opts.Keys, "keys", 10_000, "number of keys")
	flags.StringVar(&f.mix, "mix", "mixed", "put, get or mixed (half of each)")
	flags.StringVar(&f.workload, "workload", "", "YCSB workload, instead of --mix: a, b, c, d, f or load")
	flags.StringVar(&f.distribution, "keys-by", "", "key distribution: uniform, zipfian or latest (default: the workload's; uniform for --mix)")
	flags.BoolVar(&f.catalogue, "catalogue", false, "product catalogue workload: 10 KiB values, 95% reads, zipfian keys")
	flags.StringVar(&f.targetKind, "target", targetClient, "client (the Go client) or http (plain HTTP to the URLs, round-robin)")
	flags.BoolVar(&f.embedded, "embedded", false, "start a new three-node cluster and measure a node embedded in this process")
	flags.StringVar(&f.dir, "dir", "", "directory for the data and logs of --embedded (default: temporary)")
	flags.IntSliceVar(&f.pids, "pid", nil, "process ID of a local node whose CPU and memory to measure (default: found by port)")
	flags.Uint64Var(&f.opts.Seed, "seed", 0, "seed for keys and values; 0 picks a random seed")
	flags.BoolVar(&f.noFill, "no-fill", false, "do not write the keys before measuring")
	flags.StringVar(&f.html, "html", "", "also write an HTML report with charts to this file")

	completeFlag(cmd, "mix", loadgen.Mixes.Names()...)
	completeFlag(cmd, "workload", loadgen.Known.Names()...)
	completeFlag(cmd, "keys-by", loadgen.Distributions()...)
	completeFlag(cmd, "target", targetClient, targetHTTP)
}

// validateArgs rejects --embedded together with flags that select another cluster. It runs before the environment is
// applied, because a HENGE_URL that is set for other commands is not a conflict.
func (f *benchFlags) validateArgs(cmd *cobra.Command, args []string) error {
	isSet := cmd.Flags().Changed
	namesCluster := isSet("url") || isSet("target") || isSet("pid")
	if f.embedded && namesCluster {
		return usageErrorf("bench: --embedded starts its own cluster; omit --url, --target and --pid")
	}
	return noArgs(cmd, args)
}

// buildOptions converts the flags to benchmark options and rejects conflicting flags.
func (f *benchFlags) buildOptions(cmd *cobra.Command) (bench.Options, error) {
	isSet := cmd.Flags().Changed
	opts := f.opts
	opts.Read = f.readOptions()
	opts.Write = f.writeOptions()

	hasWorkload := f.workload != ""
	isAmbiguous := f.catalogue && hasWorkload || isSet("mix") && (f.catalogue || hasWorkload)
	if isAmbiguous {
		return opts, usageErrorf("bench: use only one of --mix, --workload and --catalogue")
	}
	if f.dir != "" && !f.embedded {
		return opts, usageErrorf("bench: --dir needs --embedded")
	}
	if f.targetKind != targetClient && f.targetKind != targetHTTP {
		return opts, usageErrorf("bench: --target %s: want %s or %s", f.targetKind, targetClient, targetHTTP)
	}

	name := f.workload
	if f.catalogue {
		name = loadgen.Catalogue
	}
	var err error
	if name != "" {
		opts.Workload, err = loadgen.Known.Find(name)
	} else {
		opts.Workload, err = loadgen.Mixes.Find(f.mix)
	}
	if err != nil {
		return opts, usageErrorf("bench: workload %s", err)
	}

	// Some workloads have defaults of their own, which explicit flags override.
	if f.distribution != "" {
		opts.Workload.Choice = loadgen.Distribution(f.distribution)
	}
	if name == loadgen.Catalogue && !isSet("size") {
		opts.Size = bench.CatalogueSize
	}
	if opts.Workload.Fills() && !isSet("duration") {
		opts.Duration = 0
	}

	opts.PreciseTimers = true
	if opts.Seed == 0 {
		opts.Seed = rand.Uint64()
	}
	return opts, exit.With(exit.Usage, opts.Validate())
}

func (a *app) runBench(cmd *cobra.Command, f *benchFlags) error {
	opts, err := f.buildOptions(cmd)
	if err != nil {
		return err
	}

	t, err := a.openBenchTarget(cmd.Context(), f, &opts)
	if err != nil {
		return err
	}
	report, err := a.runLoad(cmd.Context(), t.bucket, opts, f.noFill)
	if err := errors.Join(err, t.close()); err != nil {
		return err
	}

	if err := a.printer().Result(report, report.Human); err != nil {
		return err
	}
	if f.html != "" {
		if err := writeFile(f.html, report.HTML); err != nil {
			return err
		}
	}

	// The report is printed in any case, but the exit code must not claim a clean run.
	if errors.Is(context.Cause(cmd.Context()), exit.ErrInterrupted) {
		return exit.With(exit.Interrupted, errors.New("bench: interrupted; the report covers the run so far"))
	}
	if n := report.Failed(); n > 0 {
		return exit.With(exit.Failure, fmt.Errorf("bench: %d requests failed", n))
	}
	return nil
}

// writeFile atomically replaces the file at path with the output of write.
func writeFile(path string, write func(io.Writer) error) error {
	file, err := createAtomic(path, publicMode)
	if err != nil {
		return err
	}
	return file.finish(write(file))
}

// runLoad preloads the keys if the workload reads them, and then runs the benchmark.
func (a *app) runLoad(ctx context.Context, bucket bench.Bucket, opts bench.Options, noFill bool) (bench.Report, error) {
	if opts.Workload.Reads() && !noFill {
		a.notef("preloading %d keys of %d bytes", opts.Keys, opts.Size)
		if err := bench.Fill(ctx, bucket, opts); err != nil {
			return bench.Report{}, err
		}
	}
	if opts.Duration > 0 {
		a.notef("measuring for %s", opts.Duration)
	} else {
		a.notef("measuring until all %d keys are written", opts.Keys)
	}
	stop := a.showSamples(&opts)
	defer stop()
	return bench.Run(ctx, bucket, opts)
}

// benchTarget is the bucket under test and the function that releases it.
type benchTarget struct {
	bucket bench.Bucket
	close  func() error
}

// openBenchTarget opens the bucket to benchmark, as selected by the flags, and records in opts the processes whose CPU
// and memory use is measured.
func (a *app) openBenchTarget(ctx context.Context, f *benchFlags, opts *bench.Options) (benchTarget, error) {
	if f.embedded {
		return a.startEmbedded(ctx, f, opts)
	}
	c, err := f.newClient(client.Options{URLs: f.seeds(), Pinned: f.pinned, MaxConns: max(client.DefaultMaxConns, opts.Clients)})
	if err != nil {
		return benchTarget{}, err
	}
	opts.Processes, opts.Local = findProcesses(ctx, c, f)

	if f.targetKind == targetClient {
		opts.Target = "Go client"
		return benchTarget{c.Bucket(f.bucket), c.Close}, nil
	}

	// The Go client was needed only to find the node processes.
	httpOpts := client.Options{URLs: f.seedURLs(), MaxConns: opts.Clients}
	credentialsErr := f.applyCredentials(&httpOpts)
	httpBucket, err := bench.NewHTTPBucket(httpOpts, f.bucket)
	if err := errors.Join(credentialsErr, exit.With(exit.Usage, err), c.Close()); err != nil {
		return benchTarget{}, err
	}
	opts.Target = fmt.Sprintf("plain HTTP to %d URLs", len(f.urls))
	return benchTarget{httpBucket, httpBucket.Close}, nil
}

// startEmbedded starts a three-node cluster with one node in this process.
func (a *app) startEmbedded(ctx context.Context, f *benchFlags, opts *bench.Options) (benchTarget, error) {
	executable, err := os.Executable()
	if err != nil {
		return benchTarget{}, fmt.Errorf("cannot find the henge executable to start the other nodes: %w", err)
	}

	dir := f.dir
	remove := func() error { return nil }
	if dir == "" {
		if dir, err = os.MkdirTemp("", "henge-bench-"); err != nil {
			return benchTarget{}, err
		}
		remove = func() error { return os.RemoveAll(dir) }
	} else if err := os.MkdirAll(dir, 0o700); err != nil {
		return benchTarget{}, exit.With(exit.Data, err)
	}

	a.notef("starting three nodes in %s, one of them embedded in this process", filepath.Clean(dir))
	e, err := bench.Embed(ctx, bench.EmbedOptions{Executable: executable, Environ: withoutHengeVars(a.environ), Dir: dir})
	if err != nil {
		return benchTarget{}, errors.Join(err, remove())
	}
	opts.Processes = e.Processes()
	opts.Local = true
	opts.Target = "embedded in one of three nodes"
	return benchTarget{e.Bucket(f.bucket), func() error { return errors.Join(e.Close(), remove()) }}, nil
}

// findProcesses returns this process and the node processes, taken from --pid or found by their HTTP ports. local
// reports whether the whole cluster runs on this machine.
func findProcesses(ctx context.Context, c *client.Client, f *benchFlags) (all []loadgen.Process, local bool) {
	all = []loadgen.Process{{Name: "load generator", PID: os.Getpid()}}
	if len(f.pids) > 0 {
		for _, pid := range f.pids {
			all = append(all, loadgen.Process{Name: "node", PID: pid})
		}
		return all, true
	}

	local = true
	for _, n := range f.discoverNodes(ctx, c) {
		p := loadgen.Process{Name: n.name}
		p.PID, p.Err = listenerPID(n.addr)
		if n.foreign {
			p.PID = 0
			p.Err = errRemoteNode
		}
		local = local && p.Err == nil

		// A node in this process must not be counted twice.
		if p.PID == all[0].PID {
			all[0].Name = "load generator and " + n.name
			continue
		}
		all = append(all, p)
	}
	return all, local
}

type benchNode struct {
	name, addr string
	foreign    bool // no node of this cluster responds at addr
}

// discoverNodes returns the members listed in the cluster status. If the status is unavailable or has no HTTP
// addresses, it falls back to the configured URLs.
func (t *clusterFlags) discoverNodes(ctx context.Context, c *client.Client) (nodes []benchNode) {
	status, err := c.Status(ctx)
	for _, m := range status.Members {
		if err == nil && m.HTTP != "" {
			v := output.View{URL: t.memberURL(m)}
			t.fetchMemberStatus(ctx, &v, status.Cluster)
			addr, _, _ := strings.Cut(m.HTTP, "/") // without the prefix of a mounted node
			nodes = append(nodes, benchNode{m.Name, addr, v.Status == nil})
		}
	}
	if len(nodes) > 0 {
		return nodes
	}
	for _, at := range t.seedURLs() {
		if u, err := url.Parse(at); err == nil {
			nodes = append(nodes, benchNode{name: "node at " + u.Host, addr: u.Host})
		}
	}
	return nodes
}

// errRemoteNode means that a node's CPU and memory use cannot be measured from here.
var errRemoteNode = errors.New("not on this machine")

// listenerPID returns the process that listens on addr, or errRemoteNode if addr is not local.
func listenerPID(addr string) (pid int, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return 0, err
	}
	if !isLocalHost(host) {
		return 0, errRemoteNode
	}
	return loadgen.ListenerPID(n)
}

func isLocalHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost"
	}
	localAddrs, err := net.InterfaceAddrs()
	return ip.IsLoopback() || err == nil && slices.ContainsFunc(localAddrs, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}

// showSamples prints benchmark progress to stderr: every sample on a terminal, overwriting the previous one, and
// otherwise one line per logInterval. The caller must call stop to end the line.
func (a *app) showSamples(opts *bench.Options) (stop func()) {
	if isTerminal(a.std.err) {
		width := 0
		opts.Progress = func(s loadgen.Sample) {
			line := formatSample(s)
			width = max(width, len(line))
			fmt.Fprintf(a.std.err, "\r%s%s", line, strings.Repeat(" ", width-len(line))) //nolint:errcheck // progress is best effort
		}
		return func() {
			if width > 0 {
				a.notef("")
			}
		}
	}

	next := 0.0
	opts.Progress = func(s loadgen.Sample) {
		if s.At >= next {
			a.notef("bench: %s", formatSample(s))
			next = s.At + logInterval.Seconds()
		}
	}
	return func() {}
}

func formatSample(s loadgen.Sample) string {
	at := time.Duration(s.At * float64(time.Second)).Round(time.Second).String()
	if s.WarmUp {
		at = "warm-up"
	}
	text := fmt.Sprintf("%s: %.0f/s, p50 %s, p99 %s, max %s", at, s.Rate, roundMicros(s.P50), roundMicros(s.P99), roundMicros(s.Max))
	if s.Failed > 0 {
		text += fmt.Sprintf(", %d failed", s.Failed)
	}
	return text
}

// roundMicros converts microseconds to a duration that is rounded for display.
func roundMicros(micros float64) time.Duration {
	switch d := time.Duration(micros * float64(time.Microsecond)); {
	case d > time.Second:
		return d.Round(10 * time.Millisecond)
	case d > time.Millisecond:
		return d.Round(10 * time.Microsecond)
	default:
		return d.Round(time.Microsecond)
	}
}
