package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/cmd/henge/internal/dev"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

type devFlags struct {
	nodes    int
	secure   bool
	dir      string
	basePort int
	level    logLevel
	webHosts []string
}

func (a *app) devCommand() *cobra.Command {
	var f devFlags
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development",
		Long: `Runs a cluster on this machine, with one process per node, and prints each node's address
and process ID and some commands to try. If you kill a node, dev reports it and prints the
command that restarts it. A web console shows the cluster and can kill and restart nodes.
Ctrl-C stops the cluster.

Node n1 uses the base port for HTTP and the next two ports for RPC and gossip. Each further
node adds 10. The base port plus 3 serves the web console and the subcommands below. Data is
temporary unless you pass --dir, in which case the next run reuses it.

With --secure, the cluster has a secret and uses TLS. The output shows how to connect.`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runDev(cmd, &f) },
	}
	cmd.AddCommand(a.devAdd(), a.devStart(), a.devRemove())
	flags := cmd.Flags()
	flags.IntVarP(&f.nodes, "nodes", "n", 0, "number of nodes (default: as many as --dir contains, or 3)")
	flags.BoolVar(&f.secure, "secure", false, "create a cluster secret and use TLS")
	flags.StringVar(&f.dir, "dir", "", "directory for the nodes' data and logs")
	flags.IntVar(&f.basePort, "base-port", dev.DefaultBasePort, "HTTP port of the first node")
	flags.StringSliceVar(&f.webHosts, "web-host", nil, "host besides localhost whose web pages may access the nodes, on any port; may be repeated")
	flags.Var(&f.level, "log-level", "log level of the nodes: debug, info, warn or error")
	completeFlag(cmd, "log-level", "debug", "info", "warn", "error")
	return cmd
}

func (a *app) runDev(cmd *cobra.Command, f *devFlags) error {
	if f.nodes == 0 && cmd.Flags().Changed("nodes") {
		return usageErrorf("--nodes is 0: want 1 to %d", dev.MaxNodes)
	}

	nodeArgs := []string{"--log-level", f.level.String(), "--local-gossip", "--web-host", "localhost"}
	for _, host := range f.webHosts {
		if err := api.CheckWebHost(host); err != nil {
			return exit.With(exit.Usage, err)
		}
		nodeArgs = append(nodeArgs, "--web-host", host)
	}

	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot find the henge executable to start the nodes: %w", err)
	}
	opts := dev.Options{
		Executable: executable, DisplayName: displayName(executable), Nodes: f.nodes, BasePort: f.basePort, Secure: f.secure,
		ExtraArgs: nodeArgs, Environ: withoutHengeVars(a.environ), Out: a.std.out, JSON: a.format == output.JSON,
		IsTerminal: isTerminal(a.std.out),
	}
	opts.Dir, opts.Temporary, err = resolveDevDir(f.dir)
	if err != nil {
		return err
	}
	err = dev.Run(cmd.Context(), opts)
	if opts.Temporary && err != nil {
		// dev.Run removes the temporary directory at shutdown, but leaves it behind if it fails before using it.
		err = errors.Join(err, removeIfEmpty(opts.Dir))
	}
	return err
}

func removeIfEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) || len(entries) > 0 {
		return nil
	}
	return errors.Join(err, os.Remove(dir))
}

// resolveDevDir returns the cluster's directory, creating a temporary one if dir is empty. The path is absolute so that
// the printed commands work from any directory.
func resolveDevDir(dir string) (path string, temporary bool, err error) {
	if dir == "" {
		path, err = os.MkdirTemp("", "henge-dev-")
		return path, true, err
	}
	path, err = filepath.Abs(dir)
	return path, false, err
}

// displayName returns "henge" if PATH resolves that name to this executable, and the full path otherwise.
func displayName(executable string) string {
	found, err := exec.LookPath("henge")
	if err != nil {
		return executable
	}
	ours, err := os.Stat(executable)
	if err != nil {
		return executable
	}
	if theirs, err := os.Stat(found); err != nil || !os.SameFile(ours, theirs) {
		return executable
	}
	return "henge"
}

// withoutHengeVars removes the HENGE_ variables, so that a child node is configured only by its command line.
func withoutHengeVars(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(entry string) bool {
		return strings.HasPrefix(entry, config.Prefix)
	})
}

func (a *app) devAdd() *cobra.Command {
	var basePort int
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Add a node to the running local cluster",
		Long: `Starts another node in the running "henge dev" cluster. The node joins automatically; follow
the rebalance with henge layout show.`,
		Example: `  henge dev add`,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			n, err := dev.AddNode(cmd.Context(), basePort)
			if err != nil {
				return fmt.Errorf("dev add: %w", err)
			}
			return a.printer().Result(n, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s (pid %d) is serving at %s, with its data in %s\nto follow the rebalance: henge layout show --url %s%s\n",
					n.Name, n.PID, n.URL, n.Data, n.URL, secretFlag(n))
				return err
			})
		},
	}
	cmd.Flags().IntVar(&basePort, "base-port", dev.DefaultBasePort, "base port of the running cluster")
	return cmd
}

// secretFlag returns the --secret-file argument that a command needs to reach n, if any.
func secretFlag(n dev.NodeInfo) string {
	if n.SecretFile == "" {
		return ""
	}
	return " " + humanize.ShellCommand("--secret-file", n.SecretFile)
}

func (a *app) devStart() *cobra.Command {
	var basePort int
	cmd := &cobra.Command{
		Use:   "start NAME",
		Short: "Restart a stopped node of the running local cluster",
		Long: `Restarts a node whose process has exited, with its existing data, and waits until it is
ready.`,
		Example: `  henge dev start n3`,
		Args:    exactArgs("a node name"), ValidArgsFunction: completeDevNode(&basePort),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := dev.RestartNode(cmd.Context(), basePort, args[0])
			if err != nil {
				return fmt.Errorf("dev start: %w", err)
			}
			return a.printer().Result(n, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s (pid %d) is serving at %s again\n", n.Name, n.PID, n.URL)
				return err
			})
		},
	}
	cmd.Flags().IntVar(&basePort, "base-port", dev.DefaultBasePort, "base port of the running cluster")
	return cmd
}

func completeDevNode(basePort *int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		var names []string
		if nodes, err := dev.List(cmd.Context(), *basePort); err == nil && len(args) == 0 {
			for _, n := range nodes {
				names = append(names, n.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func (a *app) devRemove() *cobra.Command {
	var basePort int
	var auth tokenFlags
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a node from the running local cluster",
		Long: `Decommissions the node: waits until it has handed off its data, and then stops it. Its
directory can be deleted afterwards.`,
		Example: `  henge dev remove n4`,
		Args:    exactArgs("a node name"), ValidArgsFunction: completeDevNode(&basePort),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.removeDevNode(cmd.Context(), basePort, auth, args[0])
		},
	}
	auth.addFlags(cmd)
	cmd.Flags().IntVar(&basePort, "base-port", dev.DefaultBasePort, "base port of the running cluster")
	return cmd
}

// removeDevNode decommissions a node and then stops its process.
func (a *app) removeDevNode(ctx context.Context, basePort int, auth tokenFlags, name string) error {
	nodes, err := dev.List(ctx, basePort)
	if err != nil {
		return fmt.Errorf("dev remove: %w", err)
	}

	// Use only the other nodes, because the departing one stops serving before the change is complete.
	t := clusterFlags{tokenFlags: auth}
	if len(nodes) > 0 {
		t.tls.secretFile = nodes[0].SecretFile
	}
	var leaving *dev.NodeInfo
	for _, n := range nodes {
		if n.Name == name {
			leaving = &n
			continue
		}
		t.urls = append(t.urls, n.URL)
	}
	switch {
	case leaving == nil:
		return usageErrorf("dev remove: there is no node %q in this cluster", name)
	case t.urls == nil:
		return usageErrorf("dev remove: cannot remove %s: it is the only node", name)
	}

	c, err := t.connect()
	if err != nil {
		return err
	}
	if err := a.decommission(ctx, c, name); err != nil {
		return fmt.Errorf("dev remove %s: %w", name, err)
	}
	if _, err := dev.RemoveNode(ctx, basePort, name); err != nil {
		return fmt.Errorf("dev remove %s: the node has left the cluster, but could not be stopped: %w", name, err)
	}
	return a.printDecision(fmt.Sprintf("%s has left the cluster and was stopped; you can delete its directory %s", name, strings.TrimSuffix(leaving.Data, "data")))
}

// decommission removes a node from the layout and waits for the rebalance. If another layout change is in progress, it
// waits for that one first.
func (a *app) decommission(ctx context.Context, c *client.Client, name string) error {
	layout, err := c.Layout(ctx)
	if err == nil && layout.Change != nil {
		a.notef("waiting for the current layout change to finish")
		layout, err = a.waitUntilSettled(ctx, c, previousState(layout.Document), layout.Change.Steps)
	}
	if err != nil {
		return err
	}

	hasName := func(n request.LayoutNode) bool { return n.Name == name }
	if !slices.ContainsFunc(layout.Nodes, hasName) {
		return nil // the node has already left the layout; only its process remains to be stopped
	}

	// Applying the removal would also apply the steps that somebody else has staged.
	if len(layout.Staged) > 0 {
		return exit.With(exit.Conflict, errors.New("other steps are staged: run henge layout apply or henge layout unstage first"))
	}

	plan, err := a.applyRemoval(ctx, c, name)
	if err != nil {
		return err
	}
	layout, err = a.waitUntilSettled(ctx, c, plan.Document, plan.Steps)
	if err == nil && slices.ContainsFunc(layout.Nodes, hasName) {
		return exit.With(exit.Conflict, errors.New("the node is still a member: the change was reverted"))
	}
	return err
}

// waitUntilSettled waits for a layout change (rebalance) to end. A change that an operator reverted is not an error.
func (a *app) waitUntilSettled(ctx context.Context, c *client.Client, from ring.Name, steps []request.LayoutStep) (request.Layout, error) {
	layout, done, err := a.waitForChange(ctx, c, from, steps)
	if done != "" {
		err = nil
	}
	return layout, err
}

// applyRemoval stages a layout change (rebalance) that removes a node, and applies it. On failure it unstages the
// removal, which would otherwise block a retry.
func (a *app) applyRemoval(ctx context.Context, c *client.Client, name string) (request.Plan, error) {
	if err := c.Stage(ctx, []request.LayoutStep{{Verb: ring.VerbRemove, Node: name}}); err != nil {
		return request.Plan{}, err
	}
	plan, err := c.Plan(ctx)
	if err == nil && a.format != output.JSON {
		err = output.Plan(a.std.out, plan)
	}
	if err == nil {
		err = c.Apply(ctx, plan.Hash)
	}
	if err == nil {
		return plan, nil
	}
	if unstageErr := c.Unstage(context.WithoutCancel(ctx)); unstageErr != nil {
		err = fmt.Errorf("%w; the step is still staged (run henge layout unstage): %w", err, unstageErr)
	}
	return plan, err
}
